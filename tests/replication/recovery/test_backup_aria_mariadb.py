"""A copy has each account statement, XA transaction and write to Aria once, whenever it blocks commits."""

import itertools
from contextlib import asynccontextmanager
from functools import partial

import pytest
import trio

from tests.support.replication.clones import TERM, application_of, clone, replicating
from tests.support.seeds import CHAOS
from tests.support.single_server import fresh_node, scratch_node
from tests.support.waiting import until
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.replication.lifecycle.obstacles import ending_obstacles
from wolfscale.replication.mariadb.lock_waits import named_lock_holders
from wolfscale.replication.recovery import backup_aria, backup_programs, backup_replica
from wolfscale.replication.recovery.backup_replica import ReplicaHold
from wolfscale.replication.server_errors import CloneFailed

pytestmark = pytest.mark.mariadb

CLONES = 20 if CHAOS else 3
SCHEMA = (
    "CREATE DATABASE app",
    "CREATE TABLE app.`a ü` (n INT) ENGINE=Aria",
    "CREATE TABLE app.con (n INT) ENGINE=Aria PARTITION BY HASH (n) PARTITIONS 2",
    "CREATE TABLE app.watched (n INT) ENGINE=Aria",
    "CREATE SEQUENCE app.numbers ENGINE=Aria",
    "CREATE TABLE app.unsafe (n INT) ENGINE=Aria TRANSACTIONAL=0 WITH SYSTEM VERSIONING",
    "CREATE TABLE app.old (n INT) ENGINE=MyISAM",
    "CREATE TABLE app.safe (n INT PRIMARY KEY) ENGINE=InnoDB",
    "CREATE TRIGGER app.watch AFTER INSERT ON app.watched FOR EACH ROW INSERT INTO app.old VALUES (NEW.n)",
)
WRITES = {
    "accounts": (
        "CREATE USER u{n}, v{n}",
        "GRANT SELECT, DROP ON app.* TO u{n}",
        "REVOKE DROP ON app.* FROM u{n}",
        "DROP USER v{n}",
    ),
    "rows": ("INSERT INTO app.`a ü` VALUES ({n})", "INSERT INTO app.con VALUES ({n})"),
    "transactions": ("BEGIN", "INSERT INTO app.`a ü` VALUES ({n})", "COMMIT"),
    "system tables": (
        "INSERT INTO mysql.time_zone_name VALUES ('z{n}', 1)",
        "ANALYZE TABLE app.con PERSISTENT FOR ALL",
    ),
    "xa": (
        "XA START 'x{n}'",
        "INSERT INTO app.safe VALUES ({n})",
        "XA END 'x{n}'",
        "XA PREPARE 'x{n}'",
        "XA COMMIT 'x{n}'",
    ),
    "two engines": ("INSERT INTO app.watched VALUES ({n})",),
}
ACCOUNTS = (
    "SELECT User, Select_priv, Drop_priv FROM mysql.global_priv LEFT JOIN mysql.db USING (User) ORDER BY 1"
)


async def write(primary, statements, numbers, stop):
    async with await primary.client() as client:
        while not stop.is_set():
            number = next(numbers)
            for statement in statements:
                await client.query(statement.format(n=number))


async def data_of(node):
    return await application_of(node), (await node.database.query(ACCOUNTS)).rows


@asynccontextmanager
async def servers(role):
    """Yield a leader's node, its primary, and a donor with this role."""
    async with fresh_node() as leader:
        await leader.boot()
        async with leader.primary(TERM) as primary:
            await primary.execute(*SCHEMA)
            if role == "primary":
                yield leader, primary, leader
                return
            async with scratch_node(leader.log) as follower:
                await clone(leader, follower, lambda: TERM)
                await follower.boot()
                async with replicating(follower):
                    yield leader, primary, follower


@pytest.mark.parametrize("role", ["primary", "replica"])
@pytest.mark.parametrize("kind", WRITES)
async def test_fact_15_copy_has_each_write_to_aria_once(kind, role):
    async with servers(role) as (leader, primary, donor):
        numbers = itertools.count()
        for _ in range(CLONES):
            async with scratch_node(leader.log) as recipient:
                stop = trio.Event()
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(write, primary, WRITES[kind], numbers, stop)
                    await clone(donor, recipient, lambda: TERM if donor is leader else None)
                    stop.set()
                await recipient.boot()
                async with replicating(recipient):
                    await recipient.catch_up()
                    assert await data_of(recipient) == await data_of(leader)


@asynccontextmanager
async def holding(node):
    """Yield a hold that is not acquired yet, and that ends only with its session."""
    async with await node.database.connect() as connection:
        yield ReplicaHold(connection, node.database.account, node.store.path)


async def test_fact_15_position_of_a_held_replica_is_exact_beside_xa():
    async with (
        servers("replica") as (leader, primary, donor),
        await donor.database.connect() as backup,
        holding(donor) as hold,
        trio.open_nursery() as nursery,
    ):
        first, stop, database = leader.log.newest().sequence, trio.Event(), donor.database
        nursery.start_soon(write, primary, WRITES["xa"], itertools.count(), stop)
        for _ in range(20 * CLONES):
            await backup.query("BACKUP STAGE START")
            await hold.acquire()
            await backup.query("BACKUP STAGE BLOCK_COMMIT")
            await hold.wait_committed()
            applied = await database.replica.applied_sequence()
            committed = int(await database.value("SELECT COUNT(*) FROM app.safe"))
            assert 2 * committed + len((await database.query("XA RECOVER")).rows) == applied - first
            await backup.query("BACKUP STAGE END")
            await hold.release()
            await database.replica.wait_applied(applied + 1)
        stop.set()


async def test_copy_of_rows_without_their_gtid_waits_and_fails_if_it_has_not(monkeypatch):
    async with servers("replica") as (leader, primary, donor), scratch_node(leader.log) as recipient:
        async with await donor.database.connect() as holder, trio.open_nursery() as nursery:
            await holder.query("LOCK TABLES mysql.gtid_slave_pos READ")
            await primary.execute("INSERT INTO app.con VALUES (1)")
            await until(partial(donor.database.value, "SELECT n FROM app.con"))
            with monkeypatch.context() as patch:
                # A node of an older release does not heed the lock.
                patch.setattr(ReplicaHold, "acquire", staticmethod(trio.lowlevel.checkpoint))
                with pytest.RaisesGroup(pytest.RaisesExc(CloneFailed, match="no exact position")):
                    await clone(donor, recipient, lambda: None)
            nursery.start_soon(clone, donor, recipient, lambda: None)
            await until(partial(named_lock_holders, donor.database.query))
            await holder.query("UNLOCK TABLES")
        assert (await recipient.boot()).gtid == leader.log.newest()
        assert await data_of(recipient) == await data_of(leader)


async def test_hold_fails_on_a_stopped_replica_and_lets_a_restarted_one_finish(monkeypatch):
    async with servers("replica") as (leader, primary, donor), holding(donor) as hold:
        await donor.database.query("STOP SLAVE SQL_THREAD")
        await primary.execute("INSERT INTO app.con VALUES (1)")
        await until(lambda: donor.store.current.unsettled)
        with monkeypatch.context() as patch:
            patch.setattr(backup_replica, "STOPPED_SECONDS", 0)
            with pytest.raises(CloneFailed, match="replica has stopped"):
                await hold.acquire()
        await donor.database.applier.restart()
        await hold.acquire()
        assert await donor.database.position() == leader.log.newest()


async def test_hold_lets_transactions_pass_and_ends_with_its_session_or_by_a_promotion():
    async with servers("replica") as (_, primary, donor):
        async with holding(donor) as hold:
            await hold.acquire()
            await primary.execute("INSERT INTO app.safe VALUES (1)")
            await donor.catch_up()
            await primary.execute("INSERT INTO app.con VALUES (1)")
            await until(donor.database.binlog_server_lock.awaited_holders)
            assert await donor.database.value("SELECT COUNT(*) FROM app.con") == "0"
        await donor.catch_up()
        async with holding(donor) as hold:
            await hold.acquire()
            await primary.execute("INSERT INTO app.con VALUES (2)")
            async with ending_obstacles(donor.database, has_caught_up=lambda: False):
                await donor.catch_up()
            with pytest.raises((ConnectionLost, ServerError)):
                await hold.release()


async def test_copy_of_a_primary_fails_if_a_statement_does_not_finish_its_commit(monkeypatch):
    # No statement can be made to stall in its commit, so one that sleeps stands for it.
    monkeypatch.setattr(backup_aria, "_ENDING", ("User sleep",))
    monkeypatch.setattr(backup_aria, "ENDING_SECONDS", 0)
    async with (
        servers("primary") as (leader, _, _),
        scratch_node(leader.log) as recipient,
        backup_programs.beside(partial(leader.database.query, "DO SLEEP(1000)")),
    ):
        with pytest.RaisesGroup(pytest.RaisesExc(CloneFailed, match="not finished its commit")):
            await clone(leader, recipient, lambda: TERM)


async def test_lock_neither_waits_for_readers_nor_blocks_them():
    async with (
        servers("primary") as (_, _, donor),
        await donor.database.connect() as reader,
        await donor.database.connect() as connection,
    ):
        await reader.query("LOCK TABLES app.con READ, mysql.db READ")
        await backup_aria.AriaLock(connection, donor.database.data_directory).acquire()
        assert await donor.database.value("SELECT COUNT(*) FROM mysql.db WHERE Db = 'app'") == "0"


async def test_fact_15_table_with_a_backtick_in_its_name_is_copied():
    async with servers("primary") as (leader, primary, _), scratch_node(leader.log) as recipient:
        tables = {"`a``b`.`c```": "Aria", "app.```.``; d`": "MyISAM"}
        await primary.execute("CREATE DATABASE `a``b`")
        for table, engine in tables.items():
            await primary.execute(f"CREATE TABLE {table} ENGINE={engine} SELECT 7 AS n")
        await clone(leader, recipient, lambda: TERM)
        await recipient.boot()
        assert [await recipient.database.value(f"SELECT n FROM {table}") for table in tables] == ["7", "7"]
