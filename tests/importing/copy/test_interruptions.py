"""Whatever interrupts a copy costs only the tables in progress; the source is the oracle."""

from collections import Counter
from contextlib import suppress

import pymysql
import pytest
import trio

from tests.importing.copy.rig import Interrupted, copied, follow_to_end, once, resumed
from tests.importing.pair import running_pair
from tests.support.followed import contents
from tests.support.importing import USER
from tests.support.seeds import chance_from
from tests.support.waiting import until
from wolfscale.errors import first_leaf
from wolfscale.importing.commands import copying
from wolfscale.importing.copy import rounds
from wolfscale.importing.errors import ImportFailed
from wolfscale.mysql.errors import ConnectionLost

pytestmark = pytest.mark.mariadb

TABLES = 12
CREATE = "CREATE TABLE {t} (id INT PRIMARY KEY, a INT, b INT, n INT DEFAULT 0, KEY (a), KEY (b))"
FILL = "INSERT IGNORE INTO {t} (id, a, b) SELECT seq, 1 + (seq + {n}) % 60, 61 - seq FROM seq_1_to_60"
LINK = "ALTER TABLE {t} ADD CONSTRAINT k{k} FOREIGN KEY ({c}) REFERENCES {u} (id) {rule}"
RULES = ("", "ON DELETE CASCADE ON UPDATE CASCADE", "ON DELETE SET NULL ON UPDATE SET NULL")
DML = (
    FILL,
    "DELETE FROM {t} WHERE id = {n}",
    "REPLACE INTO {t} (id) VALUES ({n})",
    "UPDATE {t} SET id = id + 100 WHERE id = {n}",
    "UPDATE {t} SET n = n + 1, {c} = {n} WHERE id % 9 = {n} % 9",
    "UPDATE {t} AS x JOIN {u} AS y USING (id) SET x.n = x.n + 1, y.n = y.n - 1 WHERE id = {n}",
)
DDL = (
    CREATE,
    LINK,
    "CREATE TABLE {t} (PRIMARY KEY (id), KEY (a), KEY (b)) SELECT * FROM {u}",
    "ALTER TABLE {t} DROP FOREIGN KEY k{k}",
    "ALTER TABLE {t} ADD added{k} INT DEFAULT {n} FIRST",
    "ALTER TABLE {t} RENAME TO {u}",
    "RENAME TABLE {t} TO swap, {u} TO {t}, swap TO {u}",
    "TRUNCATE {t}",
    "DROP TABLE {t}",
    "OPTIMIZE TABLE {t}",
    "CREATE TRIGGER g{k} BEFORE INSERT ON {t} FOR EACH ROW SET NEW.n = NEW.n + 7",
    "DROP TRIGGER g{k}",
    "FLUSH BINARY LOGS",
)


class Killed(Exception):
    """This ends a copy without its knowledge."""


def kill():
    raise Killed


@pytest.fixture(scope="module")
def servers():
    with running_pair() as pair:
        yield pair


@pytest.fixture
def pair(servers, monkeypatch):
    """The source has the tables a, b and c, in the order of their sizes, and each is a piece."""
    monkeypatch.setattr(rounds, "PIECE_BYTES", 0)
    monkeypatch.setattr(copying, "PAUSES", (0,) * 50)
    servers.old.execute(
        "DROP DATABASE IF EXISTS app",
        "CREATE DATABASE app",
        *(f"CREATE TABLE app.{name} (KEY (n)) SELECT seq AS n FROM app.seq_1_to_9" for name in "abc"),
    )
    return servers


async def assert_equal(pair):
    await follow_to_end(pair.old, pair.new)
    assert contents(pair.new.execute, "app") == contents(pair.old.execute, "app")


def counting(pair, loads, then):
    """Return a target that counts how often each table gets rows."""

    async def after(connection, sql):
        if sql.startswith("INSERT INTO `app`"):
            loads[sql.split("`")[3]] += 1
        await then(connection, sql)

    return Interrupted(pair.new, after)


@pytest.mark.parametrize("seed", range(4))
async def test_generated_cascades_ddl_and_faults_leave_the_rows_of_the_source(pair, seed, monkeypatch):
    chance, done = chance_from(seed), Counter()
    monkeypatch.setattr(rounds, "PIECE_BYTES", chance.choice([0, 40_000]))

    def run(statement, table=None):
        t, u = (f"{chance.choice(['', 'app.'])}t{chance.randrange(TABLES + 1)}" for _ in range(2))
        numbers = {"n": chance.randrange(1, 60), "k": chance.randrange(14)}
        words = {"t": table or t, "u": u, "c": chance.choice("ab"), "rule": chance.choice(RULES)}
        with suppress(pymysql.DatabaseError):
            cursor.execute(statement.format(**numbers, **words))
            done["ddl" if statement in DDL else "dml"] += 1

    async def disturb(connection, sql):
        # Outside a cluster, nothing could tell whether interrupted DDL has run.
        if "'pending'," not in sql and not sql.startswith(("INSERT INTO `app`", "TRUNCATE `app`")):
            return
        for statement in [*chance.choices(DML, k=8), *chance.choices(DDL, k=done["ddl"] < 25)]:
            run(statement)
        if done["faults"] < 6 and chance.random() < 0.2:
            done["faults"] += 1
            if (fault := chance.randrange(3)) == 0:
                raise Killed
            if fault == 1:
                await connection.aclose_forcefully()
                raise ConnectionLost("the leader has changed")
            cursor.execute(f"KILL USER {USER}")

    with pair.old.pymysql(database="app") as connection, connection.cursor() as cursor:
        cursor.execute("SET lock_wait_timeout=0")
        for number in range(TABLES):
            run(CREATE, f"t{number}")
            run(FILL, f"t{number}")
        for _ in range(TABLES):
            run(LINK)
        done.clear()
        target = Interrupted(pair.new, disturb)
        work = copied(pair.old, target, jobs=2)
        while work:
            try:
                await work
                work = None
            except* Killed:
                work = resumed(target, jobs=2)
    assert done["dml"] > 40
    assert done["ddl"]
    await assert_equal(pair)


async def test_resume_after_a_kill_and_a_restart_of_the_source_loads_only_what_was_not_whole(pair):
    pair.old.execute("ALTER TABLE app.a ADD FOREIGN KEY (n) REFERENCES app.b (n) ON DELETE CASCADE")
    loads = Counter()
    target = counting(pair, loads, once("INSERT INTO `app`.`a`", kill))
    with pytest.raises(ExceptionGroup) as raised:
        await copied(pair.old, target, jobs=1)
    assert isinstance(first_leaf(raised.value), Killed)
    pair.old.execute("DELETE FROM app.b WHERE n = 1", "RENAME TABLE app.c TO app.d")
    pair.old.restart()
    assert await resumed(target) == []
    assert loads == {"a": 2, "b": 1, "c": 1}
    await assert_equal(pair)


async def test_ddl_waits_for_no_table_but_the_one_in_progress_which_gives_way(pair):
    loads = Counter()

    async def migrate(_, sql):
        if sql.startswith("INSERT INTO `app`.`b`") and loads["b"] == 1:
            ddl = "TRUNCATE app.a NOWAIT", "ALTER TABLE app.c NOWAIT ADD m INT", "ALTER TABLE app.b ADD m INT"
            await trio.to_thread.run_sync(pair.old.execute, *ddl)

    [said] = await copied(pair.old, counting(pair, loads, migrate), jobs=1)
    assert "needs `app`.`b`" in said
    assert loads == {"a": 1, "b": 2, "c": 1}
    await assert_equal(pair)


async def test_tables_are_read_side_by_side(pair):
    loads = Counter()

    async def meet(_, sql):
        if sql.startswith("INSERT INTO `app`"):
            await until(lambda: len(loads) == 3)

    assert await copied(pair.old, counting(pair, loads, meet)) == []
    await assert_equal(pair)


async def test_copy_stops_at_a_statement_that_the_operator_then_replaces(pair):
    ddl = "CREATE TABLE app.m (n INT) WITH SYSTEM VERSIONING", "DROP TABLE app.m"
    target = Interrupted(pair.new, once("INSERT INTO `app`", lambda: pair.old.execute(*ddl)))
    with pytest.raises(ImportFailed, match="system versioning"):
        await copied(pair.old, target, jobs=1)
    await resumed(target, instead="CREATE TABLE app.m (n INT)")
    await assert_equal(pair)


async def test_copy_without_its_source_stops_and_is_resumed(pair):
    lock = f"ALTER USER {USER} ACCOUNT LOCK", f"KILL USER {USER}"
    target = Interrupted(pair.new, once("INSERT INTO `app`.`b`", lambda: pair.old.execute(*lock)))
    with pytest.raises(ImportFailed, match=r"attempts in a row .* locked"):
        await copied(pair.old, target, jobs=1)
    pair.old.execute(f"ALTER USER {USER} ACCOUNT UNLOCK")
    await resumed(target)
    await assert_equal(pair)
