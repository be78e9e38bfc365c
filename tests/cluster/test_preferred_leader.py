"""A member that shall lead does, whenever it can; one that shall have no vote has none, and all data."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from tests.support.cluster.under_test import ClusterUnderTest
from wolfscale.api.models import DatabaseState
from wolfscale.demo.cluster import Part
from wolfscale.demo.conditions import writable_node

pytestmark = pytest.mark.cluster

PREFERRED, WITHOUT_VOTE = 2, 4


@asynccontextmanager
async def running() -> AsyncIterator[ClusterUnderTest]:
    cluster = ClusterUnderTest(
        4, node_settings={PREFERRED: {"node": {"priority": 5}}, WITHOUT_VOTE: {"node": {"voter": False}}}
    )
    try:
        await cluster.start()
        yield cluster
    finally:
        await cluster.stop()
        cluster.remove_files()


async def test_preferred_member_leads_whenever_it_can() -> None:
    async with running() as cluster:
        await lead_again(cluster)


async def lead_again(cluster: ClusterUnderTest) -> None:
    is_there = f"node-{PREFERRED} to lead"
    await cluster.wait_for(lambda statuses: writable_node(statuses) == PREFERRED, is_there)
    await cluster.on_writable(["CREATE TABLE demo.preferred (id INT PRIMARY KEY)"])
    cluster.kill(PREFERRED, Part.BOTH)
    await cluster.wait_successor(PREFERRED)
    await cluster.on_writable(["REPLACE INTO demo.preferred VALUES (1)"])
    cluster.launch(PREFERRED)
    await cluster.wait_for(lambda statuses: writable_node(statuses) == PREFERRED, is_there)
    await cluster.wait_level()

    status = await cluster.status_of(WITHOUT_VOTE)
    assert (status.role.value, status.database.state) == ("follower", DatabaseState.REPLICA)
    [suffrage] = [member.suffrage for member in status.members if member.id == status.id]
    assert suffrage == "learner"
    assert await cluster.query(WITHOUT_VOTE, "SELECT * FROM demo.preferred") == ((1,),)
