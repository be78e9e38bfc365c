"""A node's disk is full, hangs or dies: nothing is lost, and the cluster goes on without the node."""

from contextlib import suppress

import pymysql
import pytest
import trio

from tests.faults.fault_cluster import DiskCluster, disk_cluster
from tests.faults.fault_workload import SCHEMA, Workload
from tests.support.waiting import until
from wolfscale.demo.accounts import ACCOUNT, PASSWORD
from wolfscale.demo.cluster import Part
from wolfscale.demo.conditions import level

pytestmark = [pytest.mark.faults, pytest.mark.usefixtures("needs_disks")]

LIMIT_SECONDS = 60.0
PROGRESS = 100
"""So many acknowledged transactions show that the cluster goes on."""
FEW_BYTES = 32 << 10
"""This is enough for the node's record, and too little for a tablespace."""
NEARLY_FULL = "less than 1 MiB is free"


async def test_full_and_dying_disks_cost_the_cluster_nothing_but_the_node() -> None:
    async with disk_cluster() as disks:
        await disks.cluster.on_writable(SCHEMA)
        # A node notices a full disk only when its writes have used up what its files have in reserve.
        async with Workload(disks.cluster, disks.client, flat_out=True) as workload:
            await _fill(disks, workload, await _follower(disks))
            await _fill(disks, workload, await disks.cluster.wait_writable())
            await _let_die(disks, workload, await _follower(disks))
            await _let_die(disks, workload, await disks.cluster.wait_writable())


@pytest.mark.parametrize("truncated_by", ["the recovery", "the replica", "a client"])
async def test_nearly_full_disk_costs_no_data(truncated_by):
    """A TRUNCATE that fails for lack of room, and a kill after it, would keep InnoDB from starting."""
    async with disk_cluster() as disks:
        cluster = disks.cluster
        await cluster.on_writable(["CREATE TABLE demo.logs (id INT PRIMARY KEY) SELECT 1 AS id"])
        await cluster.wait_for(level(*cluster.numbers), "all nodes to be level")
        number = await (cluster.wait_writable() if truncated_by == "a client" else _follower(disks))
        await trio.to_thread.run_sync(disks.disks[number].fill, FEW_BYTES)
        if truncated_by == "the replica":
            await cluster.on_writable(["TRUNCATE demo.logs"])
            await _says(disks, number, NEARLY_FULL, "replication waits for the disk")
        elif truncated_by == "a client":
            with pytest.raises(pymysql.MySQLError, match=f"1290.*not executed.*{NEARLY_FULL}"):
                await _through(disks, number, "TRUNCATE demo.logs")
        cluster.kill(number, Part.MARIADB)
        await _says(disks, number, "step=recover", "free some space")
        await trio.to_thread.run_sync(disks.disks[number].make_room)
        await disks.all_serve()
        await cluster.wait_for(level(*cluster.numbers), "all nodes to be level")
        rows = () if truncated_by == "the replica" else ((1,),)
        assert (await cluster.query(number, "SELECT * FROM demo.logs"), disks.clones()) == (rows, [])


async def test_leader_is_replaced_although_its_frozen_disk_keeps_mariadb_from_being_killed() -> None:
    async def write(number: int) -> None:
        with suppress(pymysql.MySQLError):
            await _writes_through(disks, number)

    async with disk_cluster() as disks, trio.open_nursery() as nursery:
        await disks.cluster.on_writable(SCHEMA)
        async with Workload(disks.cluster, disks.client) as workload:
            await workload.wait_acknowledged(PROGRESS)
            # A write of the log would show the fault sooner, so none may be due.
            await workload.stop()
            leader, follower = await disks.cluster.wait_writable(), await _follower(disks)
            await disks.cluster.wait_level()
            with disks.disks[leader].frozen():
                nursery.start_soon(write, follower)
                await disks.cluster.wait_writable(other_than=leader)
            await disks.all_serve()
            await disks.check(workload)


async def _follower(disks: DiskCluster) -> int:
    leader = await disks.cluster.wait_writable()
    return next(number for number in disks.cluster.numbers if number != leader)


async def _fill(disks: DiskCluster, workload: Workload, number: int) -> None:
    await trio.to_thread.run_sync(disks.disks[number].fill)
    await _goes_on(disks, workload, without=number)
    await _says(disks, number, "No space left on device", "free some space")
    await _writes_through(disks, number)
    await trio.to_thread.run_sync(disks.disks[number].make_room)
    # Nobody does anything to the node: it goes on as soon as there is room.
    await disks.all_serve()
    await disks.check(workload)


async def _writes_through(disks: DiskCluster, number: int) -> None:
    """A client of the node whose disk is full hears of its commits: others hold them."""
    # By its whole key: a scan would lock the workload's rows too, and could end in a deadlock.
    delete = "DELETE FROM demo.written WHERE writer = 0 AND number = 0"
    await _through(disks, number, "INSERT INTO demo.written (writer, number, note) VALUES (0, 0, '')", delete)


async def _through(disks: DiskCluster, number: int, *statements: str) -> None:
    def write() -> None:
        port = disks.cluster.node(number).mysql_port
        with (
            pymysql.connect(
                host="127.0.0.1",
                port=port,
                user=ACCOUNT,
                password=PASSWORD,
                autocommit=True,
                read_timeout=LIMIT_SECONDS,
            ) as connection,
            connection.cursor() as cursor,
        ):
            for statement in statements:
                cursor.execute(statement)

    await trio.to_thread.run_sync(write)


async def _let_die(disks: DiskCluster, workload: Workload, number: int) -> None:
    # A node that cannot write its log exits, and may do so before another one takes writes.
    disks.cluster.expect_end(number)
    disks.disks[number].fail()
    await _goes_on(disks, workload, without=number)
    await _says(disks, number, "Input/output error", "check the disk")
    # Whether the node ended or goes on trying, it comes back with a disk that works.
    await disks.cut_power(number)
    await disks.restore_power(number)
    await disks.all_serve()
    await disks.check(workload)


async def _says(disks: DiskCluster, number: int, what: str, advice: str) -> None:
    """Wait until a node's log names the fault and what to do."""
    log = disks.cluster.node(number).log_path
    await until(
        lambda: any(what in line and advice in line for line in log.read_text().splitlines()),
        lambda: f"node-{number} does not say {what!r}, {advice!r}: {disks.cluster.log_tail(number)}",
    )


async def _goes_on(disks: DiskCluster, workload: Workload, *, without: int) -> None:
    """Wait until the cluster has acknowledged more, and somebody else takes writes."""
    await disks.cluster.wait_writable(other_than=without)
    await workload.wait_acknowledged(PROGRESS)
