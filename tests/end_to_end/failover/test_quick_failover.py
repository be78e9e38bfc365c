"""Writes resume on the member that is ready, while another one is elected that would never be.

What takes hours with much data does not end at all here before the test lets it.
"""

import shutil
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager, suppress

import pymysql
import pytest
import trio

from tests.support.cluster.comparing import assert_identical
from tests.support.cluster.under_test import ClusterUnderTest
from wolfscale.demo.cluster import Part

pytestmark = pytest.mark.cluster

TRANSFERS = "handing over to a member that can take writes sooner"
TABLE = "CREATE OR REPLACE TABLE demo.large (id INT PRIMARY KEY)"
ALTER = "ALTER TABLE demo.large ADD note TEXT"
WAITING = "SELECT id FROM information_schema.processlist WHERE state LIKE 'Waiting for {} lock'"


@asynccontextmanager
async def holding(cluster: ClusterUnderTest, number: int, *statements: str) -> AsyncIterator[None]:
    """Have the node's own account take a lock; of its sessions a promotion ends backups only."""
    connection = await cluster.admin(number)
    try:
        for statement in statements:
            await trio.to_thread.run_sync(connection.query, statement)
        yield
    finally:
        connection.close()


def slow_alter(cluster: ClusterUnderTest, number: int):
    return holding(cluster, number, "BEGIN", "SELECT * FROM demo.large")


def transfers(cluster: ClusterUnderTest, number: int) -> int:
    return cluster.node(number).log_path.read_text().count(TRANSFERS)


async def with_table(cluster: ClusterUnderTest) -> list[int]:
    """Create the table, and return the leader and its followers."""
    await cluster.on_writable([TABLE])
    await cluster.wait_level()
    leader = await cluster.wait_writable()
    return [leader, *cluster.followers(leader)]


async def test_member_that_is_elected_in_the_middle_of_its_clone_transfers_leadership(
    cluster: ClusterUnderTest,
) -> None:
    leader, cloning, current = await with_table(cluster)
    await cluster.terminate(cloning)
    shutil.rmtree(cluster.node(cloning).data_dir / "mysql")
    async with holding(cluster, leader, "BACKUP STAGE START"):
        # The leader must keep a majority throughout, and nobody may give the clone.
        async with holding(cluster, current, "BACKUP STAGE START"):
            cluster.launch(cloning)
            await cluster.wait_for(
                lambda statuses: (status := statuses[cloning]) is not None and status.leader is not None,
                "the cloning member to follow the leader",
            )
            cluster.kill(current, Part.BOTH)
        await cluster.wait_row_count(leader, WAITING.format("backup"), 1)
        # Only the cloning member has this, so it must win.
        await cluster.on_writable(["INSERT INTO demo.large VALUES (1)"])
        before = transfers(cluster, cloning)
        cluster.pause(leader)
        cluster.launch(current)
        assert await cluster.wait_successor(leader) == current
        assert transfers(cluster, cloning) > before
        assert await cluster.query(current, "SELECT id FROM demo.large") == ((1,),)
        cluster.resume(leader)
    await assert_identical(cluster)


async def test_member_that_is_elected_in_the_middle_of_an_alter_transfers_leadership(
    cluster: ClusterUnderTest,
) -> None:
    leader, lagging, current = await with_table(cluster)
    cluster.plant(lagging)
    async with slow_alter(cluster, lagging):
        await cluster.on_writable([ALTER])
        await cluster.wait_level(leader, current)
        await cluster.terminate(current)
        await cluster.on_writable(["INSERT INTO demo.large VALUES (1, 'only in the longer log')"])
        before = transfers(cluster, lagging)
        cluster.kill(leader, Part.BOTH)
        cluster.launch(current)
        assert await cluster.wait_successor(leader) == current
        assert transfers(cluster, lagging) > before
        assert await cluster.query(current, "SELECT id FROM demo.large") == ((1,),)
    cluster.launch(leader)
    await assert_identical(cluster)
    assert cluster.keeps_its_data(lagging)


async def test_old_leader_that_returns_with_everything_applied_leads_again(cluster: ClusterUnderTest) -> None:
    leader, *followers = await with_table(cluster)
    async with AsyncExitStack() as stack:
        for follower in followers:
            await stack.enter_async_context(slow_alter(cluster, follower))
        await cluster.on_writable([ALTER])
        for follower in followers:
            await cluster.wait_row_count(follower, WAITING.format("table metadata"), 1)
        await cluster.terminate(leader)
        cluster.launch(leader)
        assert await cluster.wait_writable() == leader
        await cluster.on_writable(["INSERT INTO demo.large VALUES (1, 'while the others alter')"])
    await assert_identical(cluster)


async def test_member_with_two_backups_takes_writes_before_either_has_ended(
    cluster: ClusterUnderTest,
) -> None:
    leader, *followers = await with_table(cluster)

    async def second_backup(number: int) -> None:
        with suppress(pymysql.MySQLError):
            async with holding(cluster, number, "BACKUP STAGE START"):
                pass

    async with trio.open_nursery() as nursery, AsyncExitStack() as stack:
        for follower in followers:
            await stack.enter_async_context(holding(cluster, follower, "BACKUP STAGE START"))
            nursery.start_soon(second_backup, follower)
            await cluster.wait_row_count(follower, WAITING.format("backup"), 1)
        cluster.kill(leader, Part.BOTH)
        await cluster.wait_successor(leader)
        await cluster.on_writable(["INSERT INTO demo.large VALUES (1)"])
    cluster.launch(leader)
    await assert_identical(cluster)


async def test_member_whose_server_hangs_when_it_is_elected_transfers_leadership(
    cluster: ClusterUnderTest,
) -> None:
    leader, hanging, current = await with_table(cluster)
    await cluster.terminate(current)
    await cluster.on_writable(["INSERT INTO demo.large VALUES (1)"])
    await cluster.wait_level(leader, hanging)
    cluster.kill(leader, Part.BOTH)
    cluster.pause(hanging, Part.MARIADB)
    cluster.launch(current)
    assert await cluster.wait_successor(leader) == current
    cluster.resume(hanging, Part.MARIADB)
    cluster.launch(leader)
    await assert_identical(cluster)
