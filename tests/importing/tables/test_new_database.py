"""Tables arrive whole or not at all, stand alone, and equal those of the source, which is the oracle."""

import itertools
import random
from contextlib import closing, nullcontext

import pymysql
import pytest
import trio

from tests.importing.pair import running_pair
from tests.support.contents import contents
from tests.support.importing import PlainTarget, watched
from wolfscale.cluster.client.target import SESSION
from wolfscale.importing.copy.catalog import prepare
from wolfscale.importing.errors import ImportFailed
from wolfscale.importing.tables.contents import new_names, read_contents
from wolfscale.importing.tables.detached import detached
from wolfscale.importing.tables.new_database import UNFINISHED, USER_PREFIX, NewDatabase
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.errors import ConnectionLost
from wolfscale.mysql.literals import identifier, literal
from wolfscale.mysql.prepared_client import BULK_CAPABILITIES
from wolfscale.replication.mariadb.schema import schema_statements

pytestmark = pytest.mark.mariadb

NEW = "as it`was_ü"
APP = (
    "CREATE DATABASE app COLLATE latin1_german1_ci",
    "USE app",
    "CREATE SEQUENCE numbers",
    "CREATE TABLE parent (id INT AUTO_INCREMENT KEY, n BIGINT DEFAULT NEXTVAL(numbers) COMMENT 'x', "
    "m BIGINT DEFAULT (1 + LASTVAL(numbers)) CHECK (m > 0), f FLOAT DEFAULT 1.2345678, t TEXT COMPRESSED)",
    "INSERT INTO parent (id) VALUES (1), (2), (90)",
    "DELETE FROM parent WHERE id = 90",
    "CREATE TABLE child (p INT, FOREIGN KEY (p) REFERENCES parent (id) ON DELETE SET NULL) SELECT 1 AS p",
    "CREATE TABLE logged (n INT NOT NULL) ENGINE=MyISAM ROW_FORMAT=FIXED SELECT 1 AS n",
    "CREATE TABLE merged (n INT NOT NULL) ENGINE=MERGE UNION=(logged) INSERT_METHOD=LAST",
    "CREATE TABLE cache (n INT) ENGINE=MEMORY",
    "CREATE TABLE zoned (at TIMESTAMP NULL, y INT AS (YEAR(at)) STORED)",
    "INSERT INTO zoned (at) VALUES ('2020-06-01')",
    "CREATE FUNCTION twice(a INT) RETURNS INT DETERMINISTIC BEGIN /* é */ RETURN 2 * a; END",
    "CREATE VIEW z AS SELECT twice(id) AS id FROM parent",
    "CREATE VIEW a AS SELECT * FROM z",
    "CREATE TRIGGER noted AFTER INSERT ON child FOR EACH ROW INSERT INTO app.logged VALUES (2)",
    "CREATE EVENT purges ON SCHEDULE EVERY 1 DAY STARTS '2037-01-01' DO DELETE FROM app.parent",
)
PERIOD = "s TIMESTAMP(6) AS ROW START, e TIMESTAMP(6) AS ROW END, PERIOD FOR SYSTEM_TIME (s, e)"
ZONED = "at TIMESTAMP DEFAULT NOW(), y INT AS (YEAR(at)) STORED"


@pytest.fixture(scope="module")
def servers():
    with running_pair() as pair:
        pair.old.execute(*schema_statements(), *APP)
        yield pair


@pytest.fixture
def pair(servers):
    yield servers
    servers.on_both(f"DROP DATABASE IF EXISTS {identifier(NEW)}", "DROP DATABASE IF EXISTS odd")
    assert not servers.new.execute(f"SELECT User FROM mysql.user WHERE User LIKE '{USER_PREFIX}%'")


class Watched(PlainTarget):
    def __init__(self, server, after, account=None):
        self.server, self.after = server, after
        self.login = {"user": account.user, "password": account.password} if account else {}

    async def connect(self):
        connection = await self.server.connect(capabilities=BULK_CAPABILITIES, **self.login)
        await connection.query(SESSION)
        return watched(connection, self.after) if self.after else connection


def database(pair, name=NEW, after=None):
    return NewDatabase(name, Watched(pair.new, after), lambda account: Watched(pair.new, after, account))


async def bring(pair, *wanted, after=None):
    async with await pair.old.connect() as session:
        await session.query(SESSION)
        await prepare(session)
        found = await read_contents(session, [TableName(*each.partition(".")[::2]) for each in wanted])
        await database(pair, after=after).fill(
            session, found.tables, pace=trio.lowlevel.checkpoint, count=lambda *_: None
        )
    return found


def tables(pair):
    query = f"SELECT table_name FROM information_schema.tables WHERE table_schema = {literal(NEW)}"
    return {name for (name,) in pair.new.execute(query)}


async def run_script(pair, found):
    client = ["mariadb", "--no-defaults", "--comments", "-uroot", f"--socket={pair.new.socket_path}"]
    await trio.run_process(client, stdin=found.left_out.script())


async def of_app(server):
    async def run(statements):
        return [server.execute(each) for each in statements]

    found = await contents(run)
    found.pop("checksum of `app`.`numbers`")
    shown = ("DATABASE app", "FUNCTION app.twice", "TRIGGER app.noted", "EVENT app.purges")
    programs = [server.execute(f"SHOW CREATE {each}")[0][:6] for each in shown]
    return {label: value for label, value in found.items() if "`app`" in label}, programs


async def test_database_arrives_without_what_reaches_others_and_the_script_puts_that_back(pair):
    pair.old.execute("INSERT INTO wolfscale.sequence_value VALUES ('app', 'numbers', 5000, 6000)")
    found = await bring(pair, "app", "app.cache", "app.typo")
    assert tables(pair) == {"parent", "child", "logged", "zoned"}
    assert (len(found.missing), len(found.left_out.descriptions)) == (2, 12)
    # The target has no `app`, so these would fail if they reached it.
    writes = ("INSERT INTO child VALUES (7)", "INSERT INTO parent () VALUES ()", "SELECT LAST_INSERT_ID()")
    assert pair.new.execute(f"USE {identifier(NEW)}", "BEGIN", *writes) == ((91,),)

    pair.new.execute(
        "CREATE DATABASE app", *(f"RENAME TABLE {identifier(NEW)}.{t} TO app.{t}" for t in tables(pair))
    )
    await run_script(pair, found)
    assert await of_app(pair.new) == await of_app(pair.old)
    assert pair.new.execute("SELECT NEXTVAL(app.numbers)") == ((6001,),)


@pytest.mark.parametrize(
    "body",
    [
        "(n INT) WITH SYSTEM VERSIONING",
        "(n INT KEY) WITH SYSTEM VERSIONING PARTITION BY SYSTEM_TIME INTERVAL 1 DAY AUTO",
        f"(n INT KEY, {PERIOD}) WITH SYSTEM VERSIONING",
        f"(n INT, {ZONED}) WITH SYSTEM VERSIONING",
        f"(n INT, {ZONED}, {PERIOD}) WITH SYSTEM VERSIONING",
        "(n INT, id INT AUTO_INCREMENT, PRIMARY KEY (n, id)) ENGINE=Aria TRANSACTIONAL=1 ROW_FORMAT=PAGE",
        "(n INT) ENGINE=MyISAM PARTITION BY HASH (n) (PARTITION engine, PARTITION directory)",
        "(n INT NOT NULL) ENGINE=CSV",
        "(n INT) DATA DIRECTORY='{place}'",
        "(n INT) PARTITION BY HASH (n) (PARTITION a DATA DIRECTORY='{place}', PARTITION b)",
    ],
)
async def test_table_of_any_kind_arrives_with_its_rows_and_their_history(pair, body):
    create = f"CREATE TABLE odd.t {body.format(place=pair.old.directory / 'elsewhere')}"
    pair.old.execute(
        "CREATE DATABASE odd", create, "INSERT INTO odd.t (n) VALUES (1), (2)", "UPDATE odd.t SET n = n + 5"
    )
    await bring(pair, "odd.t")
    history = (
        f"SELECT *{'' if PERIOD in body else ', row_start, row_end'} FROM t FOR SYSTEM_TIME ALL ORDER BY n"
    )
    for query in ["SELECT * FROM t ORDER BY n", *[history] * ("VERSIONING" in body)]:
        assert pair.new.execute(f"USE {identifier(NEW)}", query) == pair.old.execute("USE odd", query)
    [(_, shown)] = pair.new.execute(f"SHOW CREATE TABLE {identifier(NEW)}.t")
    assert ("ENGINE=InnoDB" in shown, "elsewhere" in shown) == (True, False)


SECOND = "n INT, id INT AUTO_INCREMENT, PRIMARY KEY (n, id)"
TUNING = "MAX_ROWS=999 AVG_ROW_LENGTH=9 PACK_KEYS=1 CHECKSUM=1 DELAY_KEY_WRITE=1 COMMENT 'ENGINE=x'"
KEYS = (
    "n INT, a VARCHAR(240), b TEXT, g POINT NOT NULL DEFAULT POINT(1, 1), KEY (a), KEY (b(200)), "
    "FULLTEXT (b), SPATIAL (g), KEY h (n) USING HASH KEY_BLOCK_SIZE=2048 COMMENT 'x'"
)
OF_ANY_ENGINE = [
    f"({SECOND}) {{}}",
    f"({SECOND}) {{}} AUTO_INCREMENT=70",
    f"({SECOND}, KEY id (n)) {{}} PARTITION BY HASH (n) PARTITIONS 2",
    f"(n INT, id INT AUTO_INCREMENT KEY) {{}} AUTO_INCREMENT=70 {TUNING}",
    "(n INT, id INT AUTO_INCREMENT, KEY (n, id)) {}",
    "(n INT) {} PARTITION BY RANGE (n) (PARTITION a VALUES LESS THAN (2), PARTITION b VALUES LESS THAN (9))",
    f"(n INT CHECK (n > 0), d DATE DEFAULT '2020-02-31', {ZONED.replace('NOW()', '20200101')}) {{}}",
    *(f"({KEYS}) {{}} {each}" for each in ("", "KEY_BLOCK_SIZE=8", "KEY_BLOCK_SIZE=4096")),
    *(f"({KEYS}) {{}} ROW_FORMAT={each}" for each in ("FIXED", "DYNAMIC", "PAGE", "COMPACT", "COMPRESSED")),
]


@pytest.mark.parametrize(
    "body",
    [
        *(each.format(f"ENGINE={engine}") for each in OF_ANY_ENGINE for engine in ("MyISAM", "Aria")),
        "(n INT, b TEXT, c VARCHAR(500), UNIQUE (b), UNIQUE (c)) ENGINE=MyISAM",
        f"({SECOND}) ENGINE=Aria TRANSACTIONAL=0 PAGE_CHECKSUM=0",
        "(n INT) ENGINE=Aria TRANSACTIONAL=1 PAGE_CHECKSUM=0",
        "(n INT) ENGINE=Aria TRANSACTIONAL=0 PARTITION BY HASH (n) PARTITIONS 2",
        "(n INT) TRANSACTIONAL=1 PAGE_CHECKSUM=1",
        "(n INT NOT NULL) ENGINE=CSV",
        "(n INT, m INT DEFAULT NEXTVAL(odd.s), p INT, FOREIGN KEY (p) REFERENCES t (n), KEY (n))",
        "(n INT KEY, m INT DEFAULT NEXTVAL(odd.s), p INT, FOREIGN KEY (p) REFERENCES t (n)) "
        "WITH SYSTEM VERSIONING",
        "(n INT, m INT DEFAULT NEXTVAL(odd.s)) ENGINE=Aria",
        "(n INT KEY, a VARCHAR(99), KEY (a)) ROW_FORMAT=COMPRESSED KEY_BLOCK_SIZE=4 STATS_PERSISTENT=0",
    ],
)
async def test_table_that_is_moved_back_is_the_original_after_the_script(pair, body):
    lenient = "SET sql_mode='ALLOW_INVALID_DATES', check_constraint_checks=0, innodb_strict_mode=0"
    pair.on_both("CREATE DATABASE odd", "CREATE SEQUENCE odd.s NOCACHE")
    pair.old.execute(
        *("USE odd", lenient, f"CREATE TABLE t {body}"),
        *("INSERT INTO t (n) VALUES (0), (1), (2)", "DELETE FROM t WHERE n = 2", "DO SETVAL(s, 50)"),
    )
    found = await bring(pair, "odd.t")
    pair.new.execute(f"RENAME TABLE {identifier(NEW)}.t TO odd.t", "DO SETVAL(odd.s, 50)")
    await run_script(pair, found)
    for statements in (
        ["SHOW CREATE TABLE t"],
        ["SELECT engine, row_format FROM information_schema.tables WHERE table_schema = 'odd'"],
        [lenient, "INSERT INTO t (n) VALUES (3), (4)", "SELECT * FROM t ORDER BY n"],
    ):
        original, merged = pair.on_both("USE odd", *statements)
        assert sorted(merged) == sorted(original)


@pytest.mark.parametrize("options", ["ENGINE=Aria WITH SYSTEM VERSIONING", "DATA DIRECTORY='{}'"])
async def test_what_no_alter_table_puts_back_is_named_and_does_not_stop_the_script(pair, options):
    pair.on_both("CREATE DATABASE odd")
    pair.old.execute(f"CREATE TABLE odd.t (n INT) {options.format(pair.old.directory / 'elsewhere')}")
    found = await bring(pair, "odd.t")
    pair.new.execute(f"RENAME TABLE {identifier(NEW)}.t TO odd.t")
    await run_script(pair, found)
    [description] = found.left_out.descriptions
    assert description.endswith("which the script lacks too")


def test_generated_definition_is_detached_to_what_it_would_be_without_its_links(pair):
    chance = random.Random(1)
    pieces = [
        *"'`\"\\(),\n#é",
        "/*",
        "-- ",
        "nextval(",
        " DEFAULT ",
        "ENGINE=x",
        "CONSTRAINT",
        " FOREIGN KEY ",
    ]
    defaults = [
        "NEXTVAL(app.numbers)",
        "(-LASTVAL(app.numbers))",
        "(2 * (1 + SETVAL(app.numbers, 1)))",
        "CAST(NEXTVAL(app.numbers) AS CHAR)",
        "(CASE WHEN ABS(1) THEN NEXT VALUE FOR app.numbers END)",
        "(NEXTVAL(app.numbers) IS NULL)",
        "(NOW() + INTERVAL NEXTVAL(app.numbers) DAY)",
    ]

    def noise():
        return "".join(chance.choices(pieces, k=4)) + str(chance.randrange(10**6))

    def shown(body):
        return pair.old.execute(f"CREATE OR REPLACE TABLE odd.t {body}", "SHOW CREATE TABLE odd.t")[0][1]

    pair.old.execute("CREATE DATABASE odd")
    for _ in range(60):
        column, other, key = (identifier(noise()) for _ in range(3))
        form = (
            f"({other} CHAR(99) DEFAULT {literal(noise())}, {column} INT {{}} COMMENT {literal(noise())}, "
            f"KEY k ({column}) {{}}, CHECK ({other} <> {literal(noise())})) COMMENT {literal(noise())}"
        )
        link = f", CONSTRAINT {key.replace('/', '')} FOREIGN KEY ({column}) REFERENCES app.parent (id)"
        linked = shown(form.format(f"DEFAULT {chance.choice(defaults)}", link))
        assert shown(detached(linked).body) == shown(form.format("", "")), linked


def test_equal_and_long_names_become_distinct():
    given = [("a", "t"), ("shop", "t"), ("shop", "a__t"), ("a", "x" * 64), ("a", "x" * 63)]
    names = new_names(itertools.starmap(TableName, given), "shop")
    assert [names[each] for each in given] == ["a__t_2", "t", "a__t", *(f"a__{'x' * 59}_{n}" for n in (3, 2))]


async def test_lost_response_to_each_statement_repeats_nothing_and_no_table_has_its_name_early(pair):
    seen = set()

    async def lose(_, sql):
        if not any(each.startswith("RENAME") for each in (*seen, sql)):
            assert all(name.startswith(UNFINISHED) for name in tables(pair))
        if sql not in seen or (sql == "COMMIT" and next(commits) % 3):
            seen.add(sql)
            raise ConnectionLost("the leader has changed")

    commits = itertools.count()
    await bring(pair, "app.parent", after=lose)
    assert tables(pair) == {"parent", "child"}
    assert pair.new.execute(f"SELECT * FROM {identifier(NEW)}.child") == ((1,),)


async def test_interrupted_copy_removes_its_database_and_never_that_of_another(pair):
    async def interrupt(_, sql):
        if "'loader-0'" in sql or "'loader-1'" in sql:
            scope.cancel()

    with trio.CancelScope() as scope:
        await bring(pair, "app.parent", after=interrupt)
    pair.new.execute(f"CREATE DATABASE {identifier(NEW)}")
    with pytest.raises(ImportFailed, match="exists: name a new one"):
        await bring(pair, "app.parent")
    assert pair.new.execute(f"SHOW TABLES FROM {identifier(NEW)}") == ()


@pytest.mark.parametrize(
    "grants",
    [
        ["SELECT ON `%`.* TO u@localhost"],
        ["SELECT ON `odd%`.* TO u@localhost"],
        ["SELECT ON odd.* TO u@localhost"],
        ["SELECT ON `odd_%`.* TO u@localhost"],
        ["SELECT ON `%old`.* TO PUBLIC"],
        ["SELECT (n) ON odd_old.t TO u@localhost"],
        ["SELECT ON `%`.* TO u@localhost", "SHOW VIEW ON odd.* TO u@localhost"],
        ["SELECT ON `%`.* TO u@'%'", "SHOW VIEW ON odd.* TO u@localhost"],
        ["SELECT ON `%old`.* TO u@localhost", r"SHOW VIEW ON `odd\_old`.* TO u@localhost"],
    ],
)
async def test_name_is_refused_exactly_if_mariadb_would_show_the_rows_to_a_further_account(pair, grants):
    def may_read(name):
        with closing(pair.new.pymysql(user="u")) as connection:
            try:
                return connection.cursor().execute(f"SELECT n FROM {name}.t") == 0
            except pymysql.OperationalError:
                return False

    for name in ("odd", "odd_old"):
        pair.new.execute(f"CREATE DATABASE {name}", f"CREATE TABLE {name}.t (n INT)")
    pair.new.execute("DELETE FROM mysql.db", "FLUSH PRIVILEGES", "CREATE OR REPLACE USER u@localhost, u@'%'")
    pair.new.execute(*(f"GRANT {each}" for each in grants))
    gains = may_read("odd_old") and not may_read("odd")
    pair.new.execute("DROP DATABASE odd_old")
    with pytest.raises(ImportFailed, match="allow more in") if gains else nullcontext():
        await database(pair, "odd_old").check(["odd"])
