"""At the level `node`, a node without a majority serves what is known to be committed, and nothing else."""

import pytest
import trio

from tests.support.cluster.comparing import assert_identical
from tests.support.cluster.http import Http
from tests.support.cluster.proxy import rows
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.cluster.writing import WriteKey, assert_nothing_lost, writers_running
from wolfscale.api.models import DatabaseState

pytestmark = pytest.mark.cluster

SETTINGS = {"proxy": {"consistency": "node"}}
QUERY = "SELECT writer, number FROM demo.written"
UNSTORED = (0, 1)


async def _read(cluster: ClusterUnderTest, number: int) -> set[WriteKey]:
    """What a new client finds, over both protocols."""

    def read() -> set[WriteKey]:
        with cluster.clients.connect(number) as client:
            return set(rows(client, QUERY))

    found = await trio.to_thread.run_sync(read)
    counted = await Http(cluster).rows(number, "SELECT COUNT(*) FROM demo.written", consistency="eventual")
    assert counted == [[len(found)]]
    return found


async def _wait_restarted(cluster: ClusterUnderTest, number: int, state: DatabaseState, old: int) -> None:
    await cluster.wait_for(
        lambda statuses: (
            (status := statuses[number]) is not None
            and status.database.state is state
            and status.database.process_id not in (0, old)
            and status.applied.sequence > 0
            and not status.applied.lag_groups
        ),
        f"the MariaDB of node-{number} to be started again",
    )


async def test_leader_that_loses_its_majority_under_writers_serves_what_was_committed(
    cluster: ClusterUnderTest,
) -> None:
    leader = await cluster.wait_writable()
    followers = cluster.followers(leader)
    async with writers_running(cluster) as writers:
        await cluster.wait_serving()
        # A crash before the tables' definitions are checkpointed would need a clone.
        for number in cluster.numbers:
            await cluster.wait_checkpointed(number, (await cluster.status_of(leader)).applied.index)
            cluster.plant(number)
        primary = (await cluster.status_of(leader)).database.process_id
        admin = await cluster.admin(leader)
        cluster.kill_together(followers)
        insert = f"INSERT INTO demo.written (writer, number, note) VALUES {(*UNSTORED, 'no majority')}"
        with pytest.raises(Exception, match="2013"):
            await trio.to_thread.run_sync(admin.query, insert)
        await _wait_restarted(cluster, leader, DatabaseState.REPLICA, primary)
        shown = await _read(cluster, leader)
        assert shown >= writers.record.acknowledged
        assert UNSTORED not in shown

        status = await cluster.status_of(leader)
        await cluster.wait_checkpointed(leader, status.applied.index)
        cluster.kill(leader)
        cluster.launch(leader)
        await _wait_restarted(cluster, leader, DatabaseState.RECOVERING, status.database.process_id)
        assert await _read(cluster, leader) == shown

        # The others go on without it, so they have whatever it has shown.
        assert await cluster.terminate(leader) == 0
        for number in followers:
            cluster.launch(number)
        successor = await cluster.wait_successor(leader)
        assert set(await cluster.query(successor, QUERY)) >= shown
        cluster.launch(leader)
        await cluster.wait_serving()
    await assert_nothing_lost(cluster, writers)
    await assert_identical(cluster)
    assert all(cluster.keeps_its_data(number) for number in cluster.numbers)
