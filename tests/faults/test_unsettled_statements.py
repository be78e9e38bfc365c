"""A single member dies after many groups that no checkpoint covers, and each of them takes effect once."""

import itertools

import pytest
import trio

from tests.faults.fault_rig import running_rig
from tests.support.hold import Stage
from tests.support.seeds import CHAOS, chance_from
from tests.support.single_server import fresh_node, run_until_killed
from wolfscale.mysql.changed_tables import TableName
from wolfscale.replication.recovery.checkpointer import Checkpointer

pytestmark = pytest.mark.faults

SEED = 3
CRASHES = 40 if CHAOS else 5
SETUP = (
    "CREATE DATABASE app",
    "CREATE TABLE app.a (n INT, m INT)",
    "CREATE TABLE app.b (n INT, m INT)",
    "CREATE TABLE app.aria (n INT PRIMARY KEY) ENGINE=Aria",
    "CREATE TABLE app.copy (n INT, m INT)",
    "CREATE SEQUENCE app.s NOCACHE",
)
STATEMENTS = (
    "INSERT INTO app.a VALUES ({0}, 0)",
    "INSERT INTO app.aria VALUES ({0})",
    "INSERT INTO app.aria VALUES (-1) ON DUPLICATE KEY UPDATE n = {0}",
    "RENAME TABLE app.a TO app.c, app.b TO app.a, app.c TO app.b",
    "SET STATEMENT binlog_alter_two_phase = OFF FOR ALTER TABLE app.a CHANGE n m INT, CHANGE m n INT",
    "CREATE OR REPLACE TABLE app.copy SELECT {0} n, 1 m",
    "TRUNCATE app.b",
    "SELECT NEXTVAL(app.s)",
    "ALTER SEQUENCE app.s RESTART {0}1",
    "CREATE USER u{0}",
    "GRANT SELECT ON app.a TO u{0} IDENTIFIED BY 'secret'",
    "CREATE PROCEDURE app.p{0}() DO 1",
    "CREATE VIEW app.v{0} AS SELECT 1",
)
QUERIES = (
    *(f"SELECT n, m FROM app.{table} ORDER BY n, m" for table in ("a", "b", "copy")),
    "SELECT n FROM app.aria ORDER BY n",
    "SELECT user FROM mysql.global_priv WHERE user LIKE 'u%' ORDER BY user",
    "SELECT user FROM mysql.tables_priv WHERE db = 'app' ORDER BY user",
    "SELECT name FROM mysql.proc WHERE db = 'app' ORDER BY name",
    "SHOW TABLES FROM app",
)
NEXT_VALUE = "SELECT next_not_cached_value FROM app.s"


async def never(*_, **__):
    await trio.sleep_forever()


async def die_after(rig, monkeypatch, statements):
    """Run statements without a checkpoint, kill the member before the last one's ACK, and restart it.

    Statements that a semicolon joins share a session.
    """
    member = await rig.writable()
    with monkeypatch.context() as patch:
        patch.setattr(Checkpointer, "_round", never)
        for statement in statements[:-1]:
            await rig.on_leader(*statement.split(";"))
        session = await member.database.connect()
        *before, last = statements[-1].split(";")
        for statement in before:
            await session.query(statement)
        async with trio.open_nursery() as nursery:
            # The node's own transactions must not be the ones that wait.
            with member.lifecycle.non_transactional_captured.calling(lambda: rig.log.hold(Stage.COMMITTED)):
                captured = member.lifecycle.statistics.capture.non_transactional
                nursery.start_soon(run_until_killed, session, last)
                await rig.until(lambda: member.lifecycle.statistics.capture.non_transactional > captured)
                await rig.until(lambda: rig.log.commit_index > rig.log.acknowledged_index)
            member.kill()
            rig.log.depose()
        await member.wait_dead()
    rig.log.release()
    member.start()
    rig.log.elect(member.number)
    await rig.level()
    return member


async def test_generated_statements_of_many_sessions_end_as_on_a_plain_server(monkeypatch):
    chance = chance_from(SEED)
    async with running_rig(members=1) as rig, fresh_node() as plain:
        await plain.boot()
        await rig.on_leader(*SETUP)
        for statement in SETUP:
            await plain.database.query(statement)
        for crash in range(CRASHES):
            drawn = [*chance.choices(STATEMENTS, k=12), chance.choice(STATEMENTS[1:])]
            statements = [each.format(100 * crash + number) for number, each in enumerate(drawn)]
            member = await die_after(rig, monkeypatch, statements)
            for statement in statements:
                await plain.database.query(statement)
            for query in QUERIES:
                found, wanted = await member.database.query(query), await plain.database.query(query)
                assert found.rows == wanted.rows, (query, statements)
            # A new primary may leave a gap.
            assert int(await member.database.value(NEXT_VALUE)) >= int(await plain.database.value(NEXT_VALUE))
            assert not member.notice.last_resorts.unaccepted, statements


def xa_steps(chance):
    """Yield the steps of two XA transactions, whose names are used again, and transactions between them."""
    prepared = set()
    for number in itertools.count():
        name = chance.choice(("'x'", "'y'", None))
        if name is None:
            yield f"INSERT INTO app.t VALUES ({number})"
        elif name in prepared:
            prepared.remove(name)
            yield f"XA {chance.choice(('COMMIT', 'COMMIT', 'ROLLBACK'))} {name}"
        else:
            prepared.add(name)
            # In this mode the PREPARE hands the transaction over, as the end of its session does a bit later.
            begin = f"SET pseudo_slave_mode = 1; XA START {name}"
            yield f"{begin}; INSERT INTO app.t VALUES ({number}); XA END {name}; XA PREPARE {name}"


async def test_generated_xa_transactions_end_as_on_a_plain_server(monkeypatch):
    setup = "CREATE DATABASE app; CREATE TABLE app.t (n INT PRIMARY KEY)"
    steps = xa_steps(chance := chance_from(SEED))

    async def on_transactional(step):
        async with await plain.database.connect() as session:
            for statement in step.split(";"):
                await session.query(statement)

    async with running_rig(members=1) as rig, fresh_node() as plain:
        await plain.boot()
        await rig.on_leader(*setup.split(";"))
        await on_transactional(setup)
        for _ in range(2 * CRASHES):
            drawn = list(itertools.islice(steps, chance.randint(1, 6)))
            while "XA" not in drawn[-1]:
                drawn.append(next(steps))
            member = await die_after(rig, monkeypatch, drawn)
            for step in drawn:
                await on_transactional(step)
            for query in ("SELECT n FROM app.t", "XA RECOVER"):
                found, wanted = await member.database.query(query), await plain.database.query(query)
                assert sorted(found.rows) == sorted(wanted.rows), (query, drawn)


async def test_table_whose_rows_a_crash_may_have_taken_is_named_and_gets_none_twice(monkeypatch):
    async with running_rig(members=1) as rig:
        await rig.on_leader(*SETUP, "CREATE TABLE app.unsafe (n INT) ENGINE=MyISAM")
        member = await die_after(rig, monkeypatch, ["INSERT INTO app.unsafe VALUES (1)", "TRUNCATE app.b"])
        [choice] = await rig.until(lambda: member.notice.last_resorts.unaccepted)
        assert choice.skipped == (TableName("app", "unsafe"),)
        assert await member.database.value("SELECT COUNT(*) FROM app.unsafe") == "1"
