"""A copy has each account statement and each write to an Aria table once, whenever it blocks commits."""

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
from wolfscale.replication.recovery import backup_aria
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


async def test_copy_fails_while_a_replica_has_rows_without_their_gtid(monkeypatch):
    async with servers("replica") as (leader, primary, donor), scratch_node(leader.log) as recipient:
        monkeypatch.setattr(backup_aria, "LOCK_SECONDS", 1)
        async with await donor.database.connect() as holder:
            await holder.query("LOCK TABLES mysql.gtid_slave_pos READ")
            await primary.execute("INSERT INTO app.con VALUES (1)")
            await until(partial(donor.database.value, "SELECT n FROM app.con"))
            with pytest.RaisesGroup(pytest.RaisesExc(CloneFailed, match="Aria table has not ended")):
                await clone(donor, recipient, lambda: None)
        await donor.catch_up()
        await clone(donor, recipient, lambda: None)
        assert (await recipient.boot()).gtid == leader.log.newest()
        assert await data_of(recipient) == await data_of(leader)


async def test_promotion_ends_the_lock_of_a_stalled_backup_and_so_the_backup():
    async with servers("replica") as (_, primary, donor), await donor.database.connect() as connection:
        lock = backup_aria.AriaLock(connection, donor.database.data_directory)
        await lock.acquire()
        await primary.execute("INSERT INTO app.con VALUES (1)")
        async with ending_obstacles(donor.database, has_caught_up=lambda: False):
            await donor.catch_up()
        with pytest.raises((ConnectionLost, ServerError)):
            await lock.release()


async def test_lock_neither_waits_for_readers_nor_blocks_them():
    async with (
        servers("replica") as (_, _, donor),
        await donor.database.connect() as reader,
        await donor.database.connect() as connection,
    ):
        await reader.query("LOCK TABLES app.con READ, mysql.db READ")
        await backup_aria.AriaLock(connection, donor.database.data_directory).acquire()
        assert await donor.database.value("SELECT COUNT(*) FROM app.con") == "0"


async def test_fact_15_table_with_a_backtick_in_its_name_is_copied():
    async with servers("primary") as (leader, primary, _), scratch_node(leader.log) as recipient:
        tables = {"`a``b`.`c```": "Aria", "app.```.``; d`": "MyISAM"}
        await primary.execute("CREATE DATABASE `a``b`")
        for table, engine in tables.items():
            await primary.execute(f"CREATE TABLE {table} ENGINE={engine} SELECT 7 AS n")
        await clone(leader, recipient, lambda: TERM)
        await recipient.boot()
        assert [await recipient.database.value(f"SELECT n FROM {table}") for table in tables] == ["7", "7"]
