"""Nodes lose power while clients write: nothing acknowledged is lost, and all servers end identical."""

import itertools
import random
import threading

import pymysql
import pytest
import trio

from tests.faults import fault_backlog
from tests.faults.fault_cluster import DiskCluster, disk_cluster
from tests.faults.fault_workload import SCHEMA, Workload
from tests.support import held_alters
from tests.support.mariadb import ScratchMariaDB
from tests.support.seeds import CHAOS, chance_from
from tests.support.waiting import until
from wolfscale.demo.writers import connect
from wolfscale.mysql.error_numbers import Errno

pytestmark = [pytest.mark.faults, pytest.mark.usefixtures("needs_disks")]

CUTS = 5 if CHAOS else 2
WRITES = 10
"""Acknowledged before each cut."""
BACKLOG, BACKLOGS = 2000, 20
SEARCHED = "INSERT INTO busy.keyless SELECT 1000 + seq, 0 FROM busy.seq_1_to_10000"
"""Rows that make each search of the table take some time, so that a small backlog lasts."""
SEED = 8


async def test_power_cuts_of_leader_and_follower_under_load_lose_nothing() -> None:
    chance = chance_from(SEED)
    async with disk_cluster() as disks:
        await disks.cluster.on_writable(SCHEMA)
        async with Workload(disks.cluster, disks.client) as workload:
            for _ in range(CUTS):
                await _cut_leader(disks, workload, chance)
                await _cut_follower(disks, workload, chance)
            await _cut_everybody(disks, workload, chance)
        # Nothing but transactional groups was under way, so that recovery was exact each time.
        assert disks.clones() == []


@held_alters.NEEDS_TWO_PHASES
async def test_power_cuts_during_and_after_a_long_alter_leave_the_tables_of_a_plain_server() -> None:
    moments = list(itertools.product(("follower", "leader", "all"), (False, True)))
    alters = itertools.cycle(
        ("ADD INDEX by_{} (n)", "ADD c{} INT DEFAULT 1, ALGORITHM = COPY", "FORCE, COMMENT '{}'")
    )
    done = []
    async with disk_cluster() as disks:
        cluster = disks.cluster
        await cluster.on_writable(held_alters.SCHEMA)
        with ScratchMariaDB() as plain:
            for turn, (who, has_ended) in enumerate(moments):
                leader = await cluster.wait_writable()
                others = [number for number in cluster.numbers if number != leader]
                victims = {"follower": others[:1], "leader": [leader], "all": cluster.numbers}[who]
                alter = f"ALTER TABLE t {next(alters).format(turn)}"
                async with held_alters.altering(cluster, alter) as held:
                    if has_ended:
                        assert await held.finish() == 0
                    await disks.cut_power(*victims)
                    await disks.restore_power(*victims)
                    if who == "follower" and not has_ended:
                        assert await held.finish() == 0
                await disks.all_serve()
                write = f"DELETE FROM shop.up WHERE id = {turn}"
                await cluster.on_writable([write])
                done += [alter, write] if has_ended or who == "follower" else [write]
                await held_alters.assert_like_plain(cluster, plain, *done)


@fault_backlog.NEEDS_WORKERS
async def test_power_cuts_of_a_follower_that_applies_in_parallel_lose_nothing() -> None:
    chance = chance_from(SEED)
    async with disk_cluster() as disks:
        cluster = disks.cluster
        await cluster.on_writable([*SCHEMA, *fault_backlog.SCHEMA, SEARCHED])
        async with Workload(disks.cluster, disks.client) as workload:
            for turn in range(CUTS):
                leader = await cluster.wait_writable()
                follower = chance.choice([number for number in cluster.numbers if number != leader])
                await _while_applied_in_parallel(disks, follower, chance)
                cut = cluster.numbers if turn % 2 else (follower,)
                await disks.cut_power(*cut)
                await disks.restore_power(*cut)
                await disks.all_serve()
                await disks.check(workload)
        assert disks.clones() == []


async def test_power_cuts_of_everybody_during_ddl_need_no_hand() -> None:
    chance = chance_from(SEED)
    async with disk_cluster() as disks:
        await disks.cluster.on_writable(SCHEMA)
        async with Workload(disks.cluster, disks.client) as workload:
            for turn in range(2 if CHAOS else 1):
                leader = await disks.cluster.wait_writable()
                began, cut = threading.Event(), threading.Event()
                async with trio.open_nursery() as nursery:
                    with disks.cluster.pace.hurried():
                        nursery.start_soon(trio.to_thread.run_sync, _run_ddl, disks, leader, turn, began, cut)
                        await until(began.is_set)
                        await trio.sleep(chance.uniform(0.5, 1.0))
                        cut.set()
                        await disks.cut_power(*disks.cluster.numbers)
                await disks.restore_power(*disks.cluster.numbers)
                await disks.all_serve()
                await disks.check(workload)


def _run_ddl(
    disks: DiskCluster, number: int, turn: int, began: threading.Event, cut: threading.Event
) -> None:
    """Run through a node's proxy what is non-transactional, until the power is gone; blocks."""
    try:
        connection = connect(disks.cluster.node(number).mysql_port)
    except pymysql.MySQLError as error:
        raise AssertionError(f"the proxy of node-{number} lets nobody in: {error}") from error
    try:
        with connection.cursor() as cursor:
            for name in itertools.count():
                for statement in (
                    f"CREATE TABLE made_{turn}_{name} (id INT PRIMARY KEY)",
                    f"ALTER TABLE made_{turn}_{name} ADD COLUMN more INT DEFAULT 7",
                    f"CREATE TABLE copied_{turn}_{name} ENGINE=Aria SELECT * FROM moved",
                    f"INSERT INTO copied_{turn}_{name} SELECT * FROM moved",
                    f"CREATE SEQUENCE counted_{turn}_{name}",
                    f"CREATE USER made_{turn}_{name}@localhost",
                    f"DROP TABLE made_{turn}_{name}",
                ):
                    while _is_deadlocked(cursor, statement) and not cut.is_set():
                        pass
                    began.set()
    except pymysql.MySQLError as error:
        if not cut.is_set():
            raise AssertionError(f"the DDL has ended before the power did: {error}") from error
    finally:
        connection._force_close()  # type: ignore[attr-defined]


def _is_deadlocked(cursor: pymysql.cursors.Cursor, statement: str) -> bool:
    """Run it; whether it has given way to a writer of the table that it copies."""
    try:
        cursor.execute(statement)
    except pymysql.OperationalError as error:
        if error.args[0] != Errno.LOCK_DEADLOCK:
            raise
        return True
    return False


async def _cut_leader(disks: DiskCluster, workload: Workload, chance: random.Random) -> None:
    await _while_written(workload, chance)
    leader = await disks.cluster.wait_writable()
    await disks.cut_power(leader)
    await disks.cluster.wait_writable(other_than=leader)
    await trio.sleep(chance.uniform(0, 0.5))
    await disks.restore_power(leader)
    await disks.all_serve()
    await disks.check(workload)


async def _cut_follower(disks: DiskCluster, workload: Workload, chance: random.Random) -> None:
    await _while_written(workload, chance)
    leader = await disks.cluster.wait_writable()
    follower = chance.choice([number for number in disks.cluster.numbers if number != leader])
    await disks.cut_power(follower)
    await trio.sleep(chance.uniform(0, 0.5))
    await disks.restore_power(follower)
    await disks.all_serve()
    await disks.check(workload)


async def _cut_everybody(disks: DiskCluster, workload: Workload, chance: random.Random) -> None:
    await _while_written(workload, chance)
    await disks.cut_power(*disks.cluster.numbers)
    await disks.restore_power(*disks.cluster.numbers)
    await disks.all_serve()
    await disks.check(workload)


async def _while_applied_in_parallel(disks: DiskCluster, follower: int, chance: random.Random) -> None:
    """Come to a moment at which several worker threads of a follower are in a transaction."""
    cluster = disks.cluster
    for _ in range(BACKLOGS):
        await cluster.query(follower, "STOP SLAVE SQL_THREAD")
        await fault_backlog.write_backlog(cluster.on_writable, BACKLOG, chance)
        [[(written,)]] = await cluster.on_writable(["SELECT @@gtid_binlog_pos"])
        await cluster.query(follower, "START SLAVE SQL_THREAD")
        looks = chance.randint(1, 5)
        query = f"SELECT MASTER_GTID_WAIT('{written}', 0.01), ({fault_backlog.BUSY_WORKERS})"
        while True:
            [(behind, busy)] = await cluster.query(follower, query)
            looks -= busy > 1
            if not looks:
                return
            if not behind:
                break
    raise AssertionError("the follower has applied every backlog with one thread")


async def _while_written(workload: Workload, chance: random.Random) -> None:
    """Come to a moment in the middle of the writers' work."""
    # The servers flush and checkpoint once a second, and the cut is to meet any phase of that.
    await trio.sleep(chance.uniform(0, 1.5))
    await workload.wait_acknowledged(WRITES + chance.randrange(50))
