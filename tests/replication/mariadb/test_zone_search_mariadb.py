"""The search finds a write in another time zone exactly if a plain replica applies it with another result."""

import random
from collections.abc import Iterator
from contextlib import suppress
from itertools import product

import pymysql
import pytest
import trio
from hypothesis import given
from hypothesis import strategies as st

from tests.support.mariadb import ScratchMariaDB
from tests.support.proxy.pair import Pair
from wolfscale.cluster.scans.zoned_programs import zoned_programs
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.client import Connection
from wolfscale.mysql.lexer import LexerMode, tokenize
from wolfscale.mysql.mariadb_versions import COMPUTES_ALL_COLUMNS, parse_version
from wolfscale.mysql.writes import GLOBAL_ZONE, Verb, Write, WriteFinder
from wolfscale.mysql.zoned_tables import declared, zoned_table
from wolfscale.replication.mariadb.zone_search import ZoneSearch, has_zone_setters

ZONE = "+09:07"
IN_ZONE = f"SET time_zone = '{ZONE}'"
HOUR, KEY = "INT AS (HOUR(at))", ", ADD PRIMARY KEY (id)"
INDEXED, HASHED = HOUR + KEY, f"{KEY}, ADD x BLOB UNIQUE"
MOVE = "UPDATE t SET at = at + INTERVAL 5 HOUR"
WRITES = (
    "INSERT INTO t (id, n, at) VALUES (9, 1, NOW())",
    "REPLACE t (id, n, at) VALUES (1, 1, NOW())",
    "INSERT t (id, at) VALUES (1, NOW()) ON DUPLICATE KEY UPDATE at = '2020-01-01 20:00'",
    "UPDATE t SET n = 2",
    MOVE,
    "DELETE FROM t WHERE id = 1",
    "ALTER TABLE t FORCE",
)
CHILD = ", ADD FOREIGN KEY (n) REFERENCES `p-1` (id) ON UPDATE CASCADE ON DELETE"
FILLED = "CREATE OR REPLACE TABLE t (at TIMESTAMP NULL, g {}, KEY k (g)) SELECT 1 id, NOW() at"
CASES = {
    "tables": [
        *product(
            (f"{HOUR} {kind}{keys}" for kind in ("VIRTUAL", "STORED") for keys in (KEY, HASHED)), WRITES
        ),
        *product((HOUR, f"{HOUR} STORED", f"{INDEXED}, ENGINE=MyISAM"), (WRITES[0], *WRITES[3:6])),
        *((HOUR, FILLED.format(f"{HOUR} {each}")) for each in ("VIRTUAL", "STORED", "STORED, x BLOB UNIQUE")),
    ],
    "expressions": [
        (column + KEY, MOVE)
        for column in (
            "BIGINT AS (UNIX_TIMESTAMP(at) DIV 3600)",
            "BIGINT AS (UNIX_TIMESTAMP(local))",
            "INT AS (HOUR(local))",
            "INT AS (HOUR(CONVERT_TZ(local, '+00:00', '+01:00')))",
            "INT AS (HOUR(CONVERT_TZ(at, '+00:00', '+01:00')))",
            "INT AS (IF(n AND at IS NULL, 1, 0))",
            "INT AS (at > since)",
            "INT AS (TIMESTAMPDIFF(SECOND, since, at))",
            "INT AS (TIMESTAMPDIFF(SECOND, local, at))",
            "TIMESTAMP AS (COALESCE(at, since))",
            "TIMESTAMP AS (at + INTERVAL 1 DAY)",
            "DATETIME AS (at)",
        )
    ],
    "cascades": [
        *product(
            (f"{INDEXED}{CHILD} {rule}" for rule in ("CASCADE", "SET NULL", "SET NULL, ADD KEY k (g, n)")),
            ("DELETE FROM `p-1`", "UPDATE `p-1` SET id = 2", "UPDATE `p-1` SET m = 2"),
        ),
        (f"{HOUR} STORED{HASHED}{CHILD} CASCADE", "DELETE FROM `p-1`"),
    ],
    "ways": [
        (INDEXED, sql)
        for sql in (
            "UPDATE `p-1` p JOIN t ON p.id = t.id SET m = 2",
            "UPDATE `p-1` p, t AS a SET p.id = a.id + 5",
            "UPDATE IGNORE (`p-1` JOIN z.t a USING (id)) SET a.at = at + INTERVAL 5 HOUR",
            "DELETE p FROM t JOIN `p-1` p USING (id)",
            "DELETE a.* FROM `p-1` JOIN t a USING (id)",
            "DELETE FROM a USING `p-1`, t a",
            "DELETE FROM `p-1` WHERE id IN (SELECT id FROM t FOR UPDATE)",
            f"EXPLAIN {MOVE}",
            f"ANALYZE {MOVE}",
            f"SET STATEMENT time_zone = DEFAULT FOR {MOVE}",
            f"EXECUTE IMMEDIATE '{MOVE}'",
            f"BEGIN NOT ATOMIC IF 1 THEN PREPARE s FROM '{MOVE}'; EXECUTE s; END IF; END",
            "CREATE VIEW v AS SELECT * FROM t | CREATE VIEW w AS SELECT * FROM v | DELETE FROM w",
            "CREATE VIEW v AS SELECT * FROM `p-1` WHERE id IN (SELECT id FROM t) | DELETE FROM v",
            f"CREATE TRIGGER r AFTER DELETE ON `p-1` FOR EACH ROW IF 'a''' > '' THEN {MOVE}; END IF"
            " | DELETE FROM `p-1`",
            f"CREATE TRIGGER r AFTER INSERT ON `p-1` FOR EACH ROW {MOVE} | DELETE FROM `p-1`",
            f"CREATE PROCEDURE a() {MOVE}",
            f"CREATE PROCEDURE a(i INT) BEGIN SET @q = CONCAT('{MOVE} WHERE id = ', i); PREPARE s FROM @q; "
            "EXECUTE s; END | CALL a(1)",
            f"CREATE PROCEDURE a() {MOVE} | CREATE PROCEDURE b() CALL A | CALL z.b()",
            f"CREATE PROCEDURE a() BEGIN SET time_zone = @@GLOBAL.time_zone; {MOVE}; END | CALL a",
            f"CREATE FUNCTION f() RETURNS INT DETERMINISTIC BEGIN {MOVE}; RETURN 1; END | SELECT z.f()",
            f"SET sql_mode = ORACLE | CREATE PACKAGE k AS PROCEDURE a; END | CREATE PACKAGE BODY k AS "
            f"PROCEDURE a AS BEGIN {MOVE}; END; END | CALL z.k.a()",
        )
    ],
}


@pytest.fixture(scope="module")
def pair() -> Iterator[Pair]:
    pair = Pair()
    try:
        pair.start()
        yield pair
    finally:
        pair.primary.remove()
        pair.replica.remove()


def writes_of(sql: str) -> list[Write]:
    return list(WriteFinder("z", ZONE, LexerMode()).writes_of_client(tokenize(sql, LexerMode()).tokens))


def search_on(connection: Connection, zone: str = "SYSTEM") -> ZoneSearch:
    distances = {}

    async def query_zones(sql):
        return distances.get(sql) or distances.setdefault(sql, await connection.query(sql))

    computes = COMPUTES_ALL_COLUMNS.is_in(parse_version(connection.server_version))
    return ZoneSearch(
        query=connection.query, query_zones=query_zones, global_zone=zone, computes_all={computes}
    )


def is_applied(pair: Pair) -> bool:
    """Wait for the replica or its error, and restart it, which gives its thread the global zone again."""
    [(position,)] = pair.primary.execute("SELECT @@gtid_binlog_pos")
    while pair.replica.execute(f"SELECT MASTER_GTID_WAIT('{position}', 0.02)") != ((0,),):
        if pair.replica.execute("SHOW SLAVE STATUS")[0][18]:
            pair.replica.execute("STOP SLAVE", f"SET GLOBAL gtid_slave_pos = '{position}'", "START SLAVE")
            return False
    pair.replica.execute("STOP SLAVE SQL_THREAD", "START SLAVE")
    return True


def index_on(server: ScratchMariaDB) -> list | None:
    with suppress(pymysql.MySQLError):
        queries = ("SELECT g FROM z.t FORCE INDEX (k) ORDER BY g", "CHECK TABLE z.t")
        return [server.execute(IN_ZONE, sql) for sql in queries]
    return None


@pytest.mark.mariadb
@pytest.mark.parametrize("kind", CASES)
async def test_write_in_another_zone_is_found_exactly_if_a_replica_diverges(pair: Pair, kind: str) -> None:
    wrong = []
    async with await pair.primary.connect() as connection:
        search = search_on(connection, "+00:00")
        for server in (pair.primary, pair.replica):
            server.execute("SET GLOBAL time_zone = '+00:00'")
        for column, statements in CASES[kind]:
            *before, sql = statements.split(" | ")
            pair.primary.execute(
                "SET time_zone = DEFAULT" if "time_zone" in statements else IN_ZONE,
                "DROP TABLE IF EXISTS z.t",
                "CREATE OR REPLACE DATABASE z",
                "USE z",
                "CREATE TABLE `p-1` (id INT KEY) SELECT 1 id, 1 m",
                "CREATE TABLE t (id INT, n INT, at TIMESTAMP NULL, since TIMESTAMP NULL, local DATETIME)",
                "INSERT t SELECT seq, 1, '2026-01-01', '2025-01-01', '2025-01-01' FROM seq_1_to_3",
                f"ALTER TABLE t ADD g {column}",
                "CREATE INDEX IF NOT EXISTS k ON t (g)",
                *before,
            )
            assert is_applied(pair)
            is_found = await search.diverging(writes_of(sql)) is not None
            pair.primary.execute(IN_ZONE, "USE z", sql.replace("NOW()", "'2026-02-01 03:00'"))
            if is_found == (is_applied(pair) and index_on(pair.primary) == index_on(pair.replica)):
                wrong.append(f"{'found' if is_found else 'missed'}: {column}: {statements}")
    assert not wrong, "\n".join(wrong)


@pytest.mark.mariadb
async def test_zones_with_equal_offsets_count_as_one(pair: Pair) -> None:
    for name in ("UTC", "Europe/London", "Asia/Shanghai", "America/New_York", "America/Toronto"):
        convert = ["mariadb-tzinfo-to-sql", f"/usr/share/zoneinfo/{name}", name]
        load = ["mariadb", "--no-defaults", "-uroot", "-S", pair.primary.socket_path, "mysql"]
        await trio.run_process(load, stdin=(await trio.run_process(convert, capture_stdout=True)).stdout)
    async with await pair.primary.connect() as connection:
        for one, other in (
            ("UTC", "+00:00"),
            ("Asia/Shanghai", "+8:00"),
            ("America/New_York", "America/Toronto"),
        ):
            assert await search_on(connection, one).is_global(other)
        for other in ("Europe/London", "+00:01", "no ' such"):
            assert not await search_on(connection, "UTC").is_global(other)


@pytest.mark.mariadb
async def test_programs_that_write_in_a_zone_of_their_own_are_reported(pair: Pair) -> None:
    event = "EVENT {} ON SCHEDULE AT NOW() + INTERVAL 1 DAY DO " + MOVE
    pair.primary.execute(
        "DROP TABLE IF EXISTS z.t",
        "CREATE OR REPLACE DATABASE z",
        "USE z",
        f"CREATE TABLE t (at TIMESTAMP, g {HOUR}, KEY (g))",
        "CREATE TABLE u (time_zone TEXT)",
        f"CREATE PROCEDURE sets() BEGIN {IN_ZONE}; {MOVE}; END",
        f"CREATE PROCEDURE assigns() BEGIN UPDATE u {IN_ZONE}; {MOVE}; END",
        f"CREATE TRIGGER fires AFTER INSERT ON u FOR EACH ROW BEGIN {IN_ZONE}; {MOVE}; END",
        "SET time_zone = '+00:00'",
        f"CREATE {event.format('near')}",
        IN_ZONE,
        f"CREATE {event.format('far')}",
    )
    async with await pair.primary.connect() as connection:
        assert set(await zoned_programs(search_on(connection, "+00:00"))) == {"z.sets", "z.fires", "z.far"}


_NOTE = "UPDATE t SET n = n + (@@time_zone <> '+00:00')"
_STEPS = (
    *(_NOTE, _NOTE, IN_ZONE, "SET time_zone = DEFAULT", "SET time_zone = kept", "SET time_zone = given"),
    *("CALL leaves()", "CALL restores()", "DO leaving()", "CALL notes()", "DELETE FROM fires"),
    *(f"SET STATEMENT time_zone = '{ZONE}' FOR DO 1", f'EXECUTE IMMEDIATE "{IN_ZONE}"', "SET kept = given"),
)
_BLOCKS = (
    "IF chosen THEN {}; END IF",
    "IF chosen THEN {}; ELSE {}; END IF",
    "FOR i IN 1..2 DO {}; {}; END FOR",
    "BEGIN DECLARE EXIT HANDLER FOR 1644 BEGIN {}; END; {}; SIGNAL SQLSTATE '45000'; END",
)


def _body(chance: random.Random, depth: int) -> str:
    return "; ".join(
        chance.choice(_BLOCKS).format(_body(chance, depth - 1), _body(chance, depth - 1))
        if depth and chance.random() < 0.4
        else chance.choice(_STEPS)
        for _ in range(chance.randint(1, 3))
    )


@pytest.mark.mariadb
async def test_generated_program_that_writes_in_another_zone_is_found(pair: Pair) -> None:
    pair.primary.execute(
        "SET GLOBAL time_zone = '+00:00'",
        "DROP TABLE IF EXISTS z.t",
        "CREATE OR REPLACE DATABASE z",
        "USE z",
        f"CREATE TABLE t (n INT, at TIMESTAMP NULL, g {HOUR}, KEY (g)) SELECT 0 n",
        "CREATE TABLE fires (id INT)",
        f"CREATE PROCEDURE notes() {_NOTE}",
    )
    chance, harmless = random.Random(1), 0
    async with await pair.primary.connect() as connection:
        await connection.query("USE z")
        assert not await has_zone_setters(connection.query)
        for sql in (
            f"CREATE PROCEDURE leaves() {IN_ZONE}",
            f"CREATE PROCEDURE restores() BEGIN SET @z = @@time_zone; {IN_ZONE}; SET time_zone = @z; END",
            f"CREATE FUNCTION leaving() RETURNS INT DETERMINISTIC BEGIN {IN_ZONE}; RETURN 1; END",
            f"CREATE TRIGGER fired AFTER DELETE ON fires FOR EACH ROW {IN_ZONE}",
        ):
            await connection.query(sql)
        assert await has_zone_setters(connection.query)
        search, call = (
            search_on(connection, "+00:00"),
            Write(Verb.PROCEDURE, TableName("z", "p"), GLOBAL_ZONE),
        )
        safe = f"{_NOTE}; CALL restores(); {IN_ZONE}; SET time_zone = kept; {_NOTE}"
        for body in (safe, *(_body(chance, 2) for _ in range(200))):
            await connection.query(
                "CREATE OR REPLACE PROCEDURE p(chosen INT, given TEXT) "
                f"BEGIN DECLARE kept VARCHAR(64) DEFAULT @@time_zone; {body}; END"
            )
            if await search.diverging([call]) is not None:
                assert body != safe
                continue
            harmless += _NOTE in body
            for chosen in (0, 1):
                for sql in (
                    "SET time_zone = DEFAULT",
                    "INSERT fires SET id = 1",
                    f"CALL p({chosen}, '{ZONE}')",
                ):
                    await connection.query(sql)
            assert (await connection.query("SELECT n FROM t")).rows == [("0",)], body
    assert harmless > 10


@pytest.mark.mariadb
async def test_ddl_is_found_exactly_if_a_program_would_diverge_after_it(pair: Pair) -> None:
    wrong, table = [], "CREATE TABLE t (id INT KEY, at TIMESTAMP NULL"
    async with await pair.primary.connect() as connection:
        search = search_on(connection, "+00:00")
        for before, ddl in (
            *(("DO 1", f"{table}, g {each})") for each in (HOUR, f"{HOUR} UNIQUE", "INT AS (id), KEY (g)")),
            ("DO 1", f"CREATE TABLE u (at TIMESTAMP, g {HOUR}, KEY (g))"),
            *(
                (f"{table}, n INT, H {HOUR}, s INT AS (id), KEY (s))", each)
                for each in (
                    "CREATE INDEX k ON z.t (h)",
                    "CREATE UNIQUE INDEX k ON t (n)",
                    "ALTER TABLE t NOWAIT ADD KEY k (n, H)",
                    f"ALTER TABLE IF EXISTS t ADD COLUMN IF NOT EXISTS g {HOUR}, ADD INDEX (g)",
                    f"ALTER TABLE t ADD (m INT, g {HOUR}), ADD INDEX (m)",
                    f"ALTER TABLE t MODIFY s {HOUR}",
                    f"ALTER TABLE t CHANGE s s {HOUR}",
                    "ALTER TABLE t MODIFY h INT AS (n), ADD KEY (h)",
                )
            ),
        ):
            program = f"CREATE PROCEDURE p() BEGIN {IN_ZONE}; {MOVE}; END"
            pair.primary.execute(
                "DROP TABLE IF EXISTS z.t", "CREATE OR REPLACE DATABASE z", "USE z", program, before
            )
            found = [
                each for each in writes_of(ddl) if each.definition and await search.diverging_after(each)
            ]
            pair.primary.execute("USE z", ddl)
            if bool(found) != bool(await search.diverging_programs()):
                wrong.append(ddl)
    assert not wrong


_PIECES = sorted(
    {sql for cases in CASES.values() for _, sql in cases}
    | {
        "CREATE EVENT z.e ON DO LOAD TABLE t",
        "ALTER TABLE t ADD (g INT AS (a)), CHANGE a b INT, ADD KEY (g)",
        "CREATE INDEX k ON t (g)",
        *_STEPS,
        *_BLOCKS,
    }
)


@given(st.lists(st.tuples(st.sampled_from(_PIECES), st.slices(24)), max_size=4))
def test_broken_sql_is_read_without_an_exception(pieces: list[tuple[str, slice]]) -> None:
    words = [
        sql[each.start : each.end] for sql, part in pieces for each in tokenize(sql, LexerMode()).tokens[part]
    ]
    for write in writes_of(" ".join(words)):
        zoned_table(*declared(write.definition), is_shift=True)


@pytest.mark.mariadb
async def test_cascade_has_only_the_columns_and_the_rule_of_its_own_key(pair: Pair) -> None:
    pair.primary.execute(
        "DROP TABLE IF EXISTS z.t",
        "CREATE OR REPLACE DATABASE z",
        "USE z",
        "CREATE TABLE p (id INT KEY, a INT UNIQUE, b INT UNIQUE)",
        "CREATE TABLE q (a INT KEY)",
        "CREATE TABLE `c-1` (x INT, y INT, z INT, w INT, UNIQUE same (w), KEY kx (x, w), "
        "CONSTRAINT same FOREIGN KEY (x) REFERENCES p (a) ON UPDATE CASCADE ON DELETE SET NULL, "
        "FOREIGN KEY (y) REFERENCES p (b), FOREIGN KEY (z) REFERENCES q (a) ON UPDATE CASCADE)",
    )
    parent, child = TableName("z", "p"), TableName("z", "c-1")
    async with await pair.primary.connect() as connection:
        cascades = search_on(connection)._cascades
        for write in (Write(Verb.UPDATE, parent, ZONE, ("a", "b")), Write(Verb.DELETE, parent, ZONE)):
            assert await cascades(write) == [Write(Verb.UPDATE, child, ZONE, ("x",))]
        assert await cascades(Write(Verb.UPDATE, parent, ZONE, ("b",))) == []
