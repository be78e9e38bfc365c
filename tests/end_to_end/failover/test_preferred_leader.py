"""A member that shall lead does, whenever it can; one that shall have no vote has none, and all data."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pymysql
import pytest

from tests.support.cluster.proxy import rows
from tests.support.cluster.scene import SCHEMA, Scene
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.waiting import until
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
        await lock_without_vote(cluster)


async def lead_again(cluster: ClusterUnderTest) -> None:
    is_there = f"node-{PREFERRED} to lead"
    await cluster.wait_for(lambda statuses: writable_node(statuses) == PREFERRED, is_there)
    await cluster.on_writable(["CREATE TABLE demo.preferred (id INT PRIMARY KEY)"])
    cluster.kill(PREFERRED, Part.BOTH)
    await cluster.wait_successor(PREFERRED)
    await cluster.on_writable(["REPLACE INTO demo.preferred VALUES (1)"])
    log = cluster.node(await cluster.wait_writable()).log_path
    with cluster.clients.connect(WITHOUT_VOTE) as dump:
        rows(dump, "START TRANSACTION WITH CONSISTENT SNAPSHOT")
        cluster.launch(PREFERRED)
        await until(lambda: "would end a dump" in log.read_text(), "the leader to wait for the snapshot")
        assert rows(dump, "SELECT * FROM preferred") == [(1,)]
    await cluster.wait_for(lambda statuses: writable_node(statuses) == PREFERRED, is_there)
    await cluster.wait_level()

    status = await cluster.status_of(WITHOUT_VOTE)
    assert (status.role.value, status.database.state) == ("follower", DatabaseState.REPLICA)
    [suffrage] = [member.suffrage for member in status.members if member.id == status.id]
    assert suffrage == "learner"
    assert await cluster.query(WITHOUT_VOTE, "SELECT * FROM demo.preferred") == ((1,),)


async def lock_without_vote(cluster: ClusterUnderTest) -> None:
    """Check that the member without a vote defers no locks, and that its reads wait for a write lock."""
    with cluster.clients.connect(WITHOUT_VOTE) as client, cluster.clients.connect(PREFERRED) as other:
        for sql in SCHEMA:
            rows(other, sql)
        scene = Scene(client, other, WITHOUT_VOTE)
        scene.split("a", "b", start="BEGIN")
        assert scene.held() == {"a", "b"}
        scene.run("COMMIT")
        scene.run("SET lock_wait_timeout = 0")
        rows(other, "LOCK TABLES b WRITE")
        rows(other, "DELETE FROM b")
        await cluster.wait_row_count(WITHOUT_VOTE, "SELECT * FROM demo.b", 0)
        with pytest.raises(pymysql.OperationalError, match="1205"):
            scene.read("b")
