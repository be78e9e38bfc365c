"""A node whose Raft links continue, but which can make no new connection to the leader, is not healthy."""

from tests.network.network_cluster import MARKS, network_cluster
from tests.support.cluster.health import get, wait_health, wait_left_out
from tests.support.waiting import TIMEOUT
from wolfscale.api.client import fetch_diagnosis, switch_over

pytestmark = MARKS


async def test_node_that_cannot_open_sessions_on_a_new_leader_is_unhealthy_until_it_can() -> None:
    async with network_cluster() as cluster:
        old = await cluster.wait_writable()
        new, blocked = cluster.followers(old)
        cluster.network.block_new_connections(blocked, new)
        await switch_over(cluster.node(old).endpoint, f"node-{new}", timeout_seconds=TIMEOUT)

        # No client has tried to write through the node.
        assert "proxy cannot open sessions on the leader" in await wait_health(cluster, blocked, 503)
        assert not any(member.unreachable for member in (await cluster.status_of(blocked)).members)
        assert (await get(cluster, blocked, "/health?prefer=followers"))[0] == 503
        await wait_left_out(cluster, new, {blocked})
        findings = (await fetch_diagnosis(cluster.node(new).endpoint)).findings
        assert any(one.what.startswith(f"the proxy of node-{blocked} cannot open") for one in findings)

        cluster.network.heal()
        await wait_health(cluster, blocked, 200)
        with cluster.clients.connect(blocked) as client:
            client.query("CREATE TABLE written (id INT PRIMARY KEY)")
