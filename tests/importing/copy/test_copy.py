"""A copy equals its source, which is the oracle, or ends with an error that says why."""

import random
import re
import struct

import pytest

from tests.importing.copy.rig import Interrupted, copied
from tests.support.importing import USER, PlainTarget, source_server
from tests.support.mariadb import ScratchMariaDB
from wolfscale.importing.errors import ImportFailed
from wolfscale.importing.records import TABLE
from wolfscale.mysql.errors import ConnectionLost
from wolfscale.mysql.literals import identifier, literal

pytestmark = pytest.mark.mariadb

ODD = "-a`b. ü\n);\n'c"
DEFINITIONS = (
    "CREATE DATABASE app CHARACTER SET latin1 COLLATE latin1_german1_ci COMMENT 'it''s ours'",
    f"CREATE DATABASE {identifier(ODD)}",
    f"CREATE TABLE {identifier(ODD)}.{identifier(ODD)} ({identifier(ODD)} INT, b INT INVISIBLE)",
    f"INSERT INTO {identifier(ODD)}.{identifier(ODD)} ({identifier(ODD)}, b) VALUES (1, 2), (1, 2)",
    "USE app",
    "CREATE SEQUENCE numbers START WITH 5 INCREMENT BY 3",
    "CREATE TABLE parent (id INT AUTO_INCREMENT PRIMARY KEY, n BIGINT DEFAULT NEXTVAL(numbers), "
    "v INT AS (k + 1), s INT AS (k * 2) STORED, k INT DEFAULT 4 CHECK (k < 3))",
    "INSERT INTO parent (id) VALUES (0), (1), (7), (90)",
    "DELETE FROM parent WHERE id = 90",
    "CREATE TABLE child (p INT, FOREIGN KEY (p) REFERENCES parent (id))",
    "INSERT INTO child VALUES (1), (55)",
    "CREATE TABLE empty (a TIMESTAMP NOT NULL, b VARBINARY(2) DEFAULT x'ff27') PARTITION BY KEY (a)",
    "CREATE TABLE constants (f FLOAT NOT NULL DEFAULT 1.2345678, v CHAR(3) DEFAULT '😀''?', "
    "e ENUM('?', 'it''s', '😀') DEFAULT '😀', s SET('a', '😀') DEFAULT 'a,😀') CHARSET utf8mb4",
    "INSERT INTO constants () VALUES ()",
    "CREATE TABLE computed (a INT AS (1))",
    "INSERT INTO computed VALUES (), ()",
    "CREATE TABLE zoned (id INT AUTO_INCREMENT KEY, at TIMESTAMP NULL INVISIBLE, y INT AS (YEAR(at)) STORED, "
    "n BIGINT DEFAULT NEXTVAL(numbers) CHECK (n < y), d INT DEFAULT (id2 + 1), id2 INT)",
    "INSERT INTO zoned (id, at) VALUES (0, '2020-06-01'), (5, NULL)",
    "CREATE TABLE large (b LONGBLOB)",
    r"INSERT INTO large VALUES (REPEAT('a\0\'\n', 5000000)), ('')",
    "CREATE DEFINER=author FUNCTION twice(a INT) RETURNS INT DETERMINISTIC RETURN 2 * a",
    "CREATE DEFINER=author VIEW z AS SELECT twice(id) AS id FROM parent",
    "CREATE VIEW m AS SELECT * FROM z",
    "CREATE SQL SECURITY INVOKER VIEW a AS SELECT * FROM m",
    "CREATE TRIGGER a_second BEFORE INSERT ON child FOR EACH ROW SET NEW.p = NEW.p + 1 /* a comment */",
    "CREATE TRIGGER b_first BEFORE INSERT ON child FOR EACH ROW PRECEDES a_second SET NEW.p = 0",
    "CREATE EVENT waits ON SCHEDULE EVERY 1 DAY DO DO 1",
    "ALTER DATABASE app COLLATE utf8mb4_bin",
    "SET sql_mode='ANSI_QUOTES,NO_BACKSLASH_ESCAPES'",
    "CREATE PROCEDURE \"p q\"() BEGIN SELECT '😀;;\nDELIMITER ;\n\\'; -- x\nEND",
    "SET sql_mode=ORACLE",
    "CREATE DEFINER=author PACKAGE pack AS FUNCTION f RETURN INT; END",
    "CREATE DEFINER=author PACKAGE BODY pack AS FUNCTION f RETURN INT AS BEGIN RETURN 1; END; END",
    "SET NAMES latin1, sql_mode=''",
    b"CREATE PROCEDURE `caf\xe9`() SELECT '\xe9'",
    b"CREATE VIEW `th\xe9` AS SELECT '\xe9' AS `\xe9`",
)
ODD_TIMES = ["'0000-00-00'", "'2020-02-31 01:02:03.456789'", "'2021-00-00'", "'2021-10-31 02:30:00.5'"]


def number(code):
    def generate(chance):
        [value] = struct.unpack(code, chance.randbytes(struct.calcsize(code)))
        return f"{value:.17e}" if abs(value) < float("inf") else "-1e-320 * 1e-300"

    return generate


def binary(chance):
    return literal(chance.randbytes(chance.randrange(9)))


def text(chance):
    return literal("".join(chance.choices("a '\\\0\n\r\x1aé😀", k=chance.randrange(9))))


def one_of(*values):
    return lambda chance: chance.choice(values)


def integer(chance):
    return str(chance.randrange(-(2**63), 2**64) >> chance.randrange(64))


def fraction(chance):
    return f"{chance.uniform(-1, 1) * 10 ** chance.randrange(9):.17e}"


TYPES = {
    **dict.fromkeys(
        ["TINYINT", "INT(8) ZEROFILL", "BIGINT", "BIGINT UNSIGNED", "BIT(1)", "BIT(64)"], integer
    ),
    **dict.fromkeys(["DECIMAL(65,30)", "DECIMAL(9,2) ZEROFILL", "FLOAT(9,3)", "DOUBLE(20,12)"], fraction),
    **dict.fromkeys(["BINARY(8)", "VARBINARY(8)", "BLOB", "CHAR(8) CHARSET latin1"], binary),
    **dict.fromkeys(["VARCHAR(8) CHARSET ascii", "TEXT CHARSET sjis", "TEXT CHARSET cp1250"], binary),
    **dict.fromkeys(["CHAR(8)", "TEXT COMPRESSED", "VARCHAR(8) CHARSET utf16", "CHAR(8) CHARSET gbk"], text),
    **dict.fromkeys(["DATE", "DATETIME(6)", "TIMESTAMP(6) NULL"], one_of(*ODD_TIMES)),
    **dict.fromkeys(["YEAR", "YEAR(2)"], one_of("0", "1901", "2000", "2155")),
    "FLOAT": number("f"),
    "DOUBLE": number("d"),
    "FLOAT NOT NULL": one_of("3.4028234e38", "-1e-50", "16777217", "1.1754944e-38"),
    "TIME(3)": one_of("'-838:59:59'", "'-00:00:00.001'"),
    "ENUM('2', '', '1')": one_of("1", "2", "3", "'other'"),
    "SET('2', 'é', '1')": one_of(*"01234567"),
    "JSON": one_of('\'{"a":  "😀"}\'', "'not JSON'"),
    "GEOMETRY": one_of("POINT(0.1, 1e300)", "ST_GeomFromText('LINESTRING(0 0, 1 1)', 4326)"),
    "INET4": one_of("'1.2.3.4'"),
    "INET6": one_of("'::1'", "'1234:5678:9abc::'"),
    "UUID": one_of("UUID()", "'123e4567-e89b-42d3-a456-426614174000'"),
}


@pytest.fixture(scope="module")
def servers():
    large = "--max-allowed-packet=64M"
    with (
        source_server(large, "--default-time-zone=+05:00") as source,
        ScratchMariaDB(arguments=[large, "--default-time-zone=-03:00"]) as target,
    ):
        for server in (source, target):
            server.execute("CREATE USER author")
        source.execute("GRANT SELECT, EXECUTE ON *.* TO author")
        yield source, target


@pytest.fixture
def source(servers):
    """The source with a database `app` of two tables without keys, which the target lacks."""
    for server in servers:
        server.execute("DROP DATABASE IF EXISTS app")
    servers[0].execute(
        f"DROP USER IF EXISTS {USER}",
        "CREATE DATABASE app",
        "USE app",
        "CREATE TABLE a AS SELECT seq % 100 AS n, REPEAT('x', 100) AS t FROM seq_1_to_2000",
        "CREATE TABLE b AS SELECT n + 1 AS n, t FROM a",
    )
    return servers[0]


@pytest.fixture
def target(servers):
    return servers[1]


@pytest.fixture
def hurried(monkeypatch):
    monkeypatch.setattr("wolfscale.importing.copy.rows.STATEMENT_BYTES", 20_000)


async def contents(server, *databases):
    """Return all that the server shows of databases, with values as their bytes."""
    found = {}
    async with await server.connect() as connection:

        async def rows(sql):
            return (await connection.query(sql)).rows

        await rows("SET time_zone='+00:00', character_set_results=binary")
        for database in databases:
            schema, named = identifier(database), literal(database)
            found[database] = await rows(f"SHOW CREATE DATABASE {schema}")
            for table, kind in await rows(f"SHOW FULL TABLES FROM {schema}"):
                name = f"{schema}.{identifier(table)}"
                values = [
                    f"CONCAT(CAST({identifier(column)} AS DOUBLE), ' ', ATAN2({identifier(column)}, -1))"
                    if re.match("float|double", type_)
                    else f"CONCAT(MD5({identifier(column)}), ' ', {identifier(column)} + 0)"
                    if type_.startswith("enum")
                    else f"YEAR({identifier(column)})"
                    if type_ == "year(2)"
                    else f"MD5({identifier(column)})"
                    for column, type_, *_ in await rows(f"SHOW COLUMNS FROM {name}")
                ]
                found[name] = await rows(f"SHOW CREATE TABLE {name}")
                if kind != "VIEW":
                    found[name, "rows"] = sorted(
                        await rows(f"SELECT {', '.join(values)} FROM {name}"), key=str
                    )
            found[database, "routines"] = await rows(
                "SELECT name, type, param_list, returns, body, definer, sql_mode, character_set_client, "
                f"collation_connection, db_collation FROM mysql.proc WHERE db = {named} ORDER BY 1, 2"
            )
            found[database, "triggers"] = await rows(
                "SELECT trigger_name, action_order, action_statement, sql_mode, definer, database_collation "
                f"FROM information_schema.triggers WHERE trigger_schema = {named} ORDER BY 1"
            )
    return found


@pytest.mark.usefixtures("hurried")
async def test_copy_of_all_types_and_objects_equals_the_source(source, target):
    chance = random.Random(1)
    columns = ", ".join(f"c{index} {kind}" for index, kind in enumerate(TYPES))
    required = re.sub("( NOT)?( NULL)?, c", " NOT NULL, c", columns.replace("GEOMETRY", "BLOB"))
    rows = [
        ", ".join(chance.choice([make(chance)] * 9 + ["NULL"]) for make in TYPES.values()) for _ in range(300)
    ]
    source.execute(
        "DROP DATABASE app",
        "SET sql_mode='NO_AUTO_VALUE_ON_ZERO,ALLOW_INVALID_DATES'",
        "SET foreign_key_checks=0, check_constraint_checks=0",
        *DEFINITIONS,
        "SET NAMES utf8mb4, sql_mode=ALLOW_INVALID_DATES",
        f"CREATE TABLE types ({columns})",
        f"INSERT INTO types VALUES ({'), ('.join(rows)})",
        f"CREATE TABLE required ({required})",
        "INSERT INTO required SELECT * FROM types",
        f"CREATE TABLE staged ({columns}, zoned DATETIME AS (FROM_UNIXTIME(NULL)) INVISIBLE)",
        "INSERT INTO staged SELECT * FROM types",
    )
    target.execute("CREATE DATABASE app")
    await copied(source, PlainTarget(target), ("app", ODD))
    for server in (source, target):
        server.execute("INSERT INTO app.constants () VALUES ()", "GRANT SELECT, EXECUTE ON *.* TO author")
    ours, theirs = await contents(target, "app", ODD), await contents(source, "app", ODD)
    for key in {*ours, *theirs}:
        for our_row, their_row in zip(ours[key], theirs[key], strict=True):
            assert our_row == their_row, key
    assert target.execute("SELECT name, status FROM mysql.event") == (("waits", "DISABLED"),)
    assert target.execute("SELECT * FROM mysql.procs_priv") == ()


@pytest.mark.usefixtures("hurried")
async def test_copy_that_loses_responses_and_the_server_runs_each_statement_once(source, target):
    source.execute(
        "CREATE DEFINER=author PROCEDURE app.p() DO 1",
        "CREATE VIEW app.v AS SELECT 1",
        "CREATE SEQUENCE app.s",
        "CREATE TRIGGER app.t BEFORE INSERT ON app.a FOR EACH ROW SET NEW.n = 0",
    )
    seen, commits = set(), []

    async def lose(connection, sql):
        if sql == "COMMIT":
            commits.append(sql)
            if len(commits) == 10:
                target.restart(kill=True)
            if len(commits) % 3:
                return
        elif sql in seen or not sql.startswith(("CREATE", "ALTER", "GRANT", "REVOKE", "INSERT INTO `app`")):
            return
        seen.add(sql)
        await connection.aclose_forcefully()
        raise ConnectionLost("the response was lost")

    await copied(source, Interrupted(target, lose))
    assert len(commits) > 10
    assert await contents(target, "app") == await contents(source, "app")
    assert target.execute(f"SELECT name FROM {TABLE} WHERE name RLIKE 'loader|pending'") == ()


@pytest.mark.usefixtures("hurried")
@pytest.mark.parametrize(
    ("statements", "message"),
    [
        (
            ["CREATE VIEW app.v AS SELECT n FROM app.b", "DROP TABLE app.b"],
            "view `app`.`v` cannot be created",
        ),
        (["ALTER TABLE app.b ENGINE=Aria"], "`b` is not InnoDB"),
        (["ALTER TABLE app.b ADD SYSTEM VERSIONING"], "app.b is SYSTEM VERSIONED"),
    ],
)
async def test_copy_of_what_cannot_be_copied_names_it(source, target, statements, message):
    source.execute(*statements)
    with pytest.raises(ImportFailed, match=message):
        await copied(source, PlainTarget(target))
