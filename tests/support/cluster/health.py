"""What a load balancer is told by the nodes."""

import http.client
import json
from typing import Any

import trio

from tests.support.cluster.under_test import PATIENCE, POLL_SECONDS, ClusterUnderTest
from wolfscale.demo.plan import LOOPBACK


async def get(cluster: ClusterUnderTest, number: int, path: str) -> tuple[int, Any]:
    """Status and body of a node's response."""

    def ask() -> tuple[int, Any]:
        connection = http.client.HTTPConnection(LOOPBACK, cluster.node(number).http_port, timeout=PATIENCE)
        try:
            connection.request("GET", path)
            response = connection.getresponse()
            return response.status, json.loads(response.read())
        finally:
            connection.close()

    return await trio.to_thread.run_sync(ask)


async def wait_health(cluster: ClusterUnderTest, number: int, status: int) -> str:
    """Wait until `/health` of a node has this status; returns the reason."""
    with trio.fail_after(PATIENCE):
        while (response := await get(cluster, number, "/health"))[0] != status:
            await trio.sleep(5 * POLL_SECONDS)
    return str(response[1]["reason"])


async def wait_left_out(cluster: ClusterUnderTest, asked: int, numbers: set[int]) -> None:
    """Wait until `/cluster/nodes` of a node shows just these as not healthy."""
    names = {f"node-{number}" for number in numbers}
    with trio.fail_after(PATIENCE):
        while True:
            _, body = await get(cluster, asked, "/cluster/nodes")
            if {node["name"] for node in body["nodes"] if not node["healthy"]} == names:
                return
            await trio.sleep(5 * POLL_SECONDS)
