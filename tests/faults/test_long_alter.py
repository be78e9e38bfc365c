"""Followers run a long ALTER beside the leader, and end up equal to it whatever happens meanwhile.

The leader's server is the oracle: it runs the client's statement as any MariaDB does.
"""

from contextlib import asynccontextmanager

import pytest
import trio

from tests.faults.fault_comparing import compared
from tests.faults.fault_rig import SERVING, running_rig
from tests.support.held_alters import (
    BESIDE_LEADER,
    COPY,
    INDEX,
    NEEDS_TWO_PHASES,
    PROCESSES,
    SCHEMA,
    held_alter,
    is_switched,
)
from tests.support.hold import Stage
from tests.support.replication.groups import client_groups
from tests.support.seeds import CHAOS, chance_from
from tests.support.waiting import until
from wolfscale.mysql.error_numbers import Errno
from wolfscale.replication.alters import alter_conflicts, follower_alters, open_alters
from wolfscale.replication.alters.alter_connection import AlterConnection
from wolfscale.replication.mariadb.lock_waits import lock_holders
from wolfscale.replication.mariadb.replica.replica_threads import BESIDE

pytestmark = [pytest.mark.faults, NEEDS_TWO_PHASES]

SEED = 51
ROUNDS = 150 if CHAOS else 16
SETTINGS = (
    "time_zone = '+05:30'",
    "sql_mode = ''",
    "sql_mode = 'ANSI_QUOTES,STRICT_ALL_TABLES,TIME_ROUND_FRACTIONAL'",
    "foreign_key_checks = 0",
    "auto_increment_increment = 7",
    "lc_time_names = 'de_DE'",
    "NAMES latin1",
    "explicit_defaults_for_timestamp = 0",
    "timestamp = 1234567890.123456",
)
LONG_CLAUSES = (
    "FORCE",
    "ADD INDEX by_n (n, a)",
    "ADD UNIQUE one_a (a)",
    "ADD FULLTEXT words (a)",
    "MODIFY n BIGINT",
    "MODIFY at DATETIME",
    "MODIFY n INT NOT NULL",
    "CONVERT TO CHARACTER SET latin2",
    "ADD twice INT AS (2 * n) PERSISTENT",
    "ADD CHECK (n < 5000)",
    "ADD made DATETIME(6) DEFAULT NOW(6), ALGORITHM = COPY",
    "ADD day VARCHAR(40) DEFAULT (DATE_FORMAT(at, '%W %T')), ALGORITHM = COPY",
    "ADD number INT AUTO_INCREMENT UNIQUE",
    "DROP PRIMARY KEY, ADD PRIMARY KEY (id, n)",
)
CLAUSES = (
    "ADD seen TIMESTAMP",
    "ADD since DATETIME DEFAULT NOW()",
    "ADD note TEXT DEFAULT 'é'",
    "COMMENT 'x'",
)
WRITES = (
    "INSERT INTO t (id, up, n, a) VALUES (1000 + {x}, 9, {x}, 'new {x}') ON DUPLICATE KEY UPDATE n = n + 1",
    "UPDATE t SET n = n + 1 WHERE id > {x}",
    "DELETE FROM t WHERE id = {x}",
    "DELETE FROM up WHERE id = {x} % 9",
    "INSERT IGNORE INTO t (id, n, a) VALUES (2000 + {x}, 1, MD5(1))",
)
WITHOUT_CASCADE = "ALTER TABLE t DROP FOREIGN KEY of_up"
INNODB_TABLES = "information_schema.innodb_sys_tables"
RUNS = (
    "SELECT SUM(variable_value) FROM information_schema.global_status "
    "WHERE variable_name IN ('Com_alter_table', 'Com_create_index')"
)


@pytest.fixture(autouse=True)
def soon_long(monkeypatch):
    monkeypatch.setattr(open_alters, "LONG_SECONDS", 0.01)
    monkeypatch.setattr(follower_alters, "RETRY_SECONDS", 0.05)


@asynccontextmanager
async def shop_rig(members=2):
    async with running_rig(members) as rig:
        await until(lambda: is_switched(rig.leader, "1"))
        await rig.on_leader(*SCHEMA)
        await rig.level()
        yield rig, rig.members[2]


async def alter_thread(member):
    """Return the id of the ALTER's thread, or None, also while the process list finds that thread busy."""
    return await member.database.value(BESIDE_LEADER) if member.lifecycle.state in SERVING else None


async def runs(member):
    """Return how many ALTER statements a server has begun."""
    return int(float(await member.database.value(RUNS)))


@asynccontextmanager
async def altering(rig, *statements):
    """Hold an ALTER on the leader, and wait until all followers run it."""
    async with held_alter(rig.leader.database.connect, *statements) as held:
        for member in rig.alive:
            if not member.is_leader:
                await until(lambda member=member: alter_thread(member))
        yield held


def copies(member):
    return list(member.database.data_directory.glob("*/#sql-alter*"))


async def assert_equal(rig, *, repaired=()):
    await rig.level()
    assert await rig.differences() == []
    for query in ("SHOW CREATE TABLE shop.t", "SELECT * FROM shop.t ORDER BY id"):
        first, *others = [(await one.database.query(query)).rows for one in rig.alive]
        assert all(other == first for other in others)
    await until(lambda: not any(map(copies, rig.alive)))
    assert [one.number for one in rig.alive if one.clone_reasons and one not in repaired] == []


async def test_generated_alter_under_writes_gives_the_leader_s_table():
    chance, once = chance_from(SEED), 0
    async with shop_rig() as (rig, follower):
        for _ in range(ROUNDS):
            await rig.on_leader(*SCHEMA, *[WITHOUT_CASCADE] * chance.randrange(2))
            settings = [f"SET {each}" for each in chance.sample(SETTINGS, chance.randrange(3))]
            clauses = [*chance.sample(CLAUSES, chance.randrange(2)), chance.choice(LONG_CLAUSES)]
            writes = [chance.choice(WRITES).format(x=chance.randrange(200)) for _ in range(4)]
            await rig.level()
            before = await runs(follower)
            async with altering(rig, *settings, f"ALTER TABLE t {', '.join(clauses)}") as held:
                for write in writes if held.writer else ():
                    await held.writer.query(write)
                errno = await held.finish()
            print(settings, clauses, writes if held.writer else (), errno)
            await assert_equal(rig)
            once += await runs(follower) == before + 1
    assert once > ROUNDS / 2


@pytest.mark.parametrize(
    "statements",
    [
        ("SET time_zone = '+05:30'", "ALTER TABLE t MODIFY at DATETIME"),
        ("ALTER TABLE t ADD made DATETIME(6) DEFAULT (NOW(6) + INTERVAL n DAY), ALGORITHM = COPY",),
    ],
    ids=["time zone", "microseconds"],
)
async def test_fact_35_setting_that_start_alter_lacks_makes_the_follower_run_the_alter_again(statements):
    async with shop_rig() as (rig, follower):
        before = await runs(follower)
        async with altering(rig, *statements) as held:
            assert await held.finish() == 0
        await assert_equal(rig)
        assert await runs(follower) - before == 2


async def test_alter_outlasts_other_ddl_comparisons_and_restarts_of_the_first_connection():
    async with shop_rig() as (rig, follower):
        await rig.on_leader("CREATE TABLE demo.aria (id INT) ENGINE = Aria", "CREATE SEQUENCE demo.numbers")
        async with altering(rig, COPY) as held:
            thread = await until(lambda: alter_thread(follower))
            await rig.on_leader(
                "INSERT INTO shop.other VALUES (1)",
                "INSERT INTO demo.aria VALUES (NEXTVAL(demo.numbers))",
                "ALTER TABLE shop.other ADD n INT",
                "CREATE USER meanwhile",
                "ANALYZE TABLE demo.aria",
            )
            assert (await compared(rig)).differences == []
            await follower.database.applier.switch(parallel=True)
            await rig.on_leader("INSERT INTO shop.other VALUES (2, 2)")
            await rig.level()
            await follower.database.applier.restart()
            assert await until(lambda: alter_thread(follower)) == thread
            before = await runs(follower)
            assert await held.finish() == 0
        await assert_equal(rig)
        assert await runs(follower) == before


async def test_fact_35_alter_gives_way_to_the_log_that_needs_the_lock_of_its_sequence():
    async with shop_rig() as (rig, _):
        await rig.on_leader(
            "CREATE SEQUENCE shop.numbers NOCACHE",
            "ALTER TABLE shop.t ALTER n SET DEFAULT NEXTVAL(shop.numbers)",
        )
        async with altering(rig, INDEX) as held:
            await rig.on_leader("DO NEXTVAL(shop.numbers)")
            await rig.level()
            assert await held.finish() == 0
        await assert_equal(rig)


async def test_alter_goes_on_while_the_log_waits_for_a_session():
    async with shop_rig() as (rig, follower), altering(rig, COPY) as held:
        before, asked = await runs(follower), []
        async with await follower.database.connect() as dump:
            await dump.query("LOCK TABLES shop.other READ")
            await rig.on_leader("INSERT INTO shop.other VALUES (1)")
            with pytest.MonkeyPatch.context() as patch:
                patch.setattr(
                    alter_conflicts, "lock_holders", lambda *args: asked.append(1) or lock_holders(*args)
                )
                await until(lambda: len(asked) > 2)
        await rig.level()
        assert await held.finish() == 0
        await assert_equal(rig)
        assert await runs(follower) == before


async def test_fact_35_follower_begins_an_alter_after_more_rollbacks_than_it_has_worker_threads():
    async with shop_rig() as (rig, follower):
        for number in range(int(await follower.database.value("SELECT @@slave_parallel_threads")) + 1):
            async with altering(rig, COPY) as held:
                thread = await until(lambda: rig.leader.database.value(f"{PROCESSES} info = '{COPY}'"))
                await rig.leader.database.query(f"KILL QUERY {thread}")
                await held.ended.wait()
                assert await held.finish() == Errno.QUERY_INTERRUPTED
            await rig.on_leader(f"UPDATE shop.t SET n = {number}")
            await rig.level()
        await assert_equal(rig)


@pytest.mark.parametrize("is_committed", [False, True], ids=["open", "committed"])
async def test_new_term_ends_an_open_alter_and_keeps_a_committed_one(is_committed):
    async with shop_rig(3) as (rig, successor):
        old, before = rig.leader, await runs(successor)
        async with await successor.database.connect() as reader, altering(rig, COPY) as held:
            # The successor cannot finish the ALTER before it is elected.
            for statement in ("BEGIN", "SELECT 1 FROM shop.t LIMIT 1"):
                await reader.query(statement)
            if is_committed:
                assert await held.finish() == 0
            old.kill()
            rig.log.depose()
            await old.wait_dead()
            rig.log.elect(successor.number)
            await rig.on_leader("UPDATE shop.t SET n = n + 1")
        old.start()
        await assert_equal(rig, repaired=[old])
        [[_, shown]] = (await successor.database.query("SHOW CREATE TABLE shop.t")).rows
        assert ("`n` bigint" in shown) is is_committed
        assert await runs(successor) - before == 1
        assert [await alter_thread(member) for member in rig.alive] == [None] * 3


async def test_alter_whose_leader_dies_before_the_acknowledgement_of_its_commit_is_kept():
    async with shop_rig() as (rig, successor):
        old = rig.leader
        async with altering(rig, COPY) as held:
            rig.log.hold(Stage.COMMITTED)
            await held.release()

            async def has_committed():
                return "`n` bigint" in (await successor.database.query("SHOW CREATE TABLE shop.t")).rows[0][1]

            await until(has_committed)
            old.kill()
            rig.log.depose()
            await old.wait_dead()
        rig.log.release()
        rig.log.elect(successor.number)
        old.start()
        await assert_equal(rig, repaired=[old])
        assert await has_committed()


@pytest.mark.parametrize("is_killed", [False, True], ids=["stopped", "killed"])
async def test_follower_that_restarts_begins_the_alter_again(is_killed):
    async with shop_rig() as (rig, follower), altering(rig, COPY) as held:
        await rig.on_leader("INSERT INTO shop.other VALUES (1)")
        await rig.level()
        if is_killed:
            follower.kill()
        else:
            await follower.stop()
        await follower.wait_dead()
        follower.start()
        await until(lambda: alter_thread(follower))
        assert await held.finish() == 0
        await assert_equal(rig)
        assert await runs(follower) == 1
        assert not await follower.database.value(f"SELECT name FROM {INNODB_TABLES} WHERE name LIKE '%#sql%'")


@pytest.mark.parametrize(
    "statements",
    [("BACKUP STAGE START", "BACKUP STAGE BLOCK_COMMIT"), ("FLUSH TABLES WITH READ LOCK",)],
    ids=["backup", "read lock"],
)
async def test_alter_gives_way_to_a_backup_and_begins_again(statements):
    async with shop_rig() as (rig, follower), altering(rig, COPY) as held:
        async with await follower.database.connect() as backup:
            for statement in statements:
                await backup.query(statement)
        await until(lambda: alter_thread(follower))
        before = await runs(follower)
        assert await held.finish() == 0
        await assert_equal(rig)
        assert await runs(follower) == before


async def test_fact_35_kill_that_has_come_too_late_for_a_worker_thread_fails_no_alter():
    async with shop_rig() as (rig, follower):
        before = await runs(follower)
        for [thread] in (await follower.database.query(f"{PROCESSES} command = 'Slave_worker'")).rows:
            await follower.database.query(f"KILL QUERY {thread}")
        async with altering(rig, COPY) as held:
            assert await held.finish() == 0
        await assert_equal(rig)
        assert await runs(follower) - before == 1


async def test_fact_37_worker_thread_that_shows_as_killed_is_not_taken_for_a_session():
    async with shop_rig() as (rig, follower), altering(rig, COPY):
        database = follower.database
        await database.query(f"KILL QUERY {await until(lambda: alter_thread(follower))}")
        async with await database.connect() as waiter, trio.open_nursery() as nursery:
            nursery.start_soon(waiter.query, "LOCK TABLES shop.t WRITE")
            await until(lambda: database.replica.waits_for_table(waiter.connection_id))
            assert await lock_holders(database.query, waiter.connection_id, table=("shop", "t")) == []
            nursery.cancel_scope.cancel()


async def test_alter_that_a_read_lock_ends_before_its_thread_is_seen_begins_again(monkeypatch):
    unlocked, thread = trio.Event(), AlterConnection.thread

    async def late_thread(connection):
        await unlocked.wait()
        return await thread(connection)

    monkeypatch.setattr(AlterConnection, "thread", late_thread)
    async with shop_rig() as (rig, follower), altering(rig, COPY) as held:
        async with await follower.database.connect() as backup:
            await backup.query("FLUSH TABLES WITH READ LOCK")
        unlocked.set()
        await until(lambda: alter_thread(follower))
        assert await held.finish() == 0
        await assert_equal(rig)


@pytest.mark.parametrize("alter", [COPY, INDEX])
async def test_member_that_is_cloned_from_a_follower_joins_the_alter(alter):
    async with shop_rig(3) as (rig, follower), altering(rig, alter) as held:
        follower.lifecycle.repair._source.leader = lambda: None
        await follower.records.update(differs="it needs a clone")
        follower.kill_server()
        await rig.until(lambda: follower.lifecycle.statistics.clones == 1)
        await until(lambda: alter_thread(follower))
        assert await held.finish() == 0
        await assert_equal(rig, repaired=[follower])


async def test_alter_that_has_failed_on_the_follower_alone_runs_there_again():
    async with shop_rig() as (rig, follower):
        await follower.database.query("SET GLOBAL innodb_strict_mode = ON")
        server, before = follower.database.process_id, await runs(follower)
        columns = ", ".join(f"ADD c{number} CHAR(250) CHARSET latin1" for number in range(40))
        wide = ("SET innodb_strict_mode = OFF", f"ALTER TABLE t {columns}, ALGORITHM = COPY")

        async def has_failed():
            has_begun = await runs(follower) > before
            idle = await follower.database.value(f"{PROCESSES} info LIKE '{BESIDE}%' AND state = ''")
            return has_begun and idle and not copies(follower)

        async with held_alter(rig.leader.database.connect, *wide) as held:
            await until(has_failed)
            assert await held.finish() == 0
        await assert_equal(rig)
        assert follower.database.process_id == server


@pytest.mark.parametrize(
    ("table", "change", "attempts"),
    [
        ("ENGINE = MEMORY", "ADD more INT", 2),
        ("ENGINE = MyISAM", "ENGINE = HEAP", 2),
        ("ENGINE = MEMORY PARTITION BY HASH (id) PARTITIONS 2", "ADD more INT", 2),
        ("ENGINE = MEMORY", "ENGINE = MyISAM", 1),
        ("ENGINE = MyISAM PARTITION BY HASH (id) PARTITIONS 2", "ADD more INT", 1),
    ],
)
async def test_alter_that_fills_a_memory_table_is_not_committed_by_a_worker_thread(table, change, attempts):
    """The worker thread could still reach its `max_heap_table_size` after COMMIT ALTER, and then hang."""
    async with shop_rig() as (rig, follower):
        create = f"CREATE OR REPLACE TABLE t (id INT PRIMARY KEY) {table}"
        await rig.on_leader("USE shop", "DROP TABLE kid", create, "INSERT INTO t VALUES (1), (2)")
        await rig.level()
        before = await runs(follower)
        async with held_alter(rig.leader.database.connect, f"ALTER TABLE t {change}") as held:
            await until(lambda: copies(follower))
            assert await held.finish() == 0
        await assert_equal(rig)
        assert await runs(follower) - before == attempts


async def test_fact_35_alter_that_fails_on_the_follower_at_its_commit_costs_a_restart(monkeypatch):
    monkeypatch.setattr(follower_alters, "HANG_SECONDS", 1)
    async with shop_rig() as (rig, follower), altering(rig, INDEX) as held:
        server, thread = follower.database.process_id, await until(lambda: alter_thread(follower))
        async with await follower.database.connect() as reader:
            for statement in ("BEGIN", "SELECT 1 FROM shop.t LIMIT 1"):
                await reader.query(statement)
            assert await held.finish() == 0
            await until(follower.database.replica.is_blocked)
            await follower.database.query(f"KILL QUERY {thread}")
            await rig.until(lambda: follower.database.process_id != server)
        await assert_equal(rig, repaired=[follower])


async def test_one_member_without_the_key_switches_it_off_for_all():
    async with shop_rig() as (rig, follower):
        await follower.stop()
        follower.two_phase_alter = False
        follower.start()
        await until(lambda: is_switched(rig.leader, "0"))
        before = rig.log.newest_sequence()
        await rig.on_leader("USE shop", COPY)
        [group] = client_groups(rig.leader.log, after=before)
        assert group.alter is None
        assert COPY.encode() in b"".join(group.bodies)
        await assert_equal(rig)
