"""A member in doubt that reaches only a member without a vote waits for the voters before it clones."""

from contextlib import suppress

import pymysql
import pytest
import trio

from tests.support.cluster.commands import run
from tests.support.cluster.comparing import assert_identical
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.waiting import until
from wolfscale.api.models import RaftRole

pytestmark = pytest.mark.cluster

PROCEDURE = "CREATE PROCEDURE migrate() BEGIN CREATE TABLE made (id INT PRIMARY KEY); DO SLEEP(600); END"


async def migrate(cluster):
    with suppress(pymysql.MySQLError):
        await run(cluster, 1, ["CALL migrate()"])


async def interrupt_migration(cluster, *killed):
    """Kill members when node-2 has the table of a procedure that still runs on node-1."""
    await run(cluster, 1, [PROCEDURE])
    cluster.plant(1)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(migrate, cluster)
        await cluster.wait_row_count(2, "SHOW TABLES FROM demo LIKE 'made'", 1)
        await cluster.wait_checkpointed(2, (await cluster.status_of(1)).log.commit_index)
        cluster.kill_together(killed)


async def test_leader_that_loses_its_majority_during_ddl_is_repaired_when_a_voter_returns():
    cluster = ClusterUnderTest(node_settings={3: {"node": {"voter": False}}})
    try:
        await cluster.start()
        await interrupt_migration(cluster, 2)
        await until(lambda: cluster.doubts(1), "node-1 to doubt its data")
        cluster.launch(2)
        await assert_identical(cluster)
        assert not cluster.was_cloned(1)
    finally:
        await cluster.stop()
        cluster.remove_files()


@pytest.mark.parametrize("returns", [True, False], ids=["voter returns", "voter is gone"])
async def test_member_in_doubt_with_a_majority_clones_only_if_the_good_voter_stays_away(returns):
    settings = {3: {"node": {"witness": True}}, 4: {"node": {"voter": False}}}
    cluster = ClusterUnderTest(4, node_settings=settings)

    async def has_three_votes():
        roles = [status and status.role for status in (await cluster.statuses()).values()]
        return roles[1:3] == [RaftRole.FOLLOWER, RaftRole.WITNESS]

    async def leads_in_doubt():
        status = (await cluster.statuses()).get(1)
        return cluster.doubts(1) and status and status.role is RaftRole.LEADER

    try:
        cluster.plan.write()
        cluster.launch(1, bootstrap=True)
        await cluster.wait_serving(1)
        for number in (2, 3, 4):
            cluster.launch(number)
        await cluster.wait_serving(1, 2, 4)
        await until(has_three_votes, "node-2 and the witness to vote")
        await cluster.create_account()
        await interrupt_migration(cluster, 1, 2)
        cluster.launch(1)
        await until(leads_in_doubt, "node-1 to be elected with its data in doubt")
        if returns:
            cluster.launch(2)
        await cluster.wait_serving(1)
        await run(cluster, 1, ["INSERT INTO made VALUES (1)"])
        await cluster.wait_row_count(4, "SELECT id FROM demo.made", 1)
        assert cluster.was_cloned(1) != returns
    finally:
        await cluster.stop()
        cluster.remove_files()
