"""What a load balancer is told by the nodes."""

import http.client
import json
from typing import Any

import trio

from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.waiting import TIMEOUT, until, until_equal
from wolfscale.api.models import DatabaseState, NodeStatus
from wolfscale.demo.plan import LOOPBACK


async def get(cluster: ClusterUnderTest, number: int, path: str) -> tuple[int, Any]:
    """Status and body of a node's response."""

    def ask() -> tuple[int, Any]:
        connection = http.client.HTTPConnection(LOOPBACK, cluster.node(number).http_port, timeout=TIMEOUT)
        try:
            connection.request("GET", path)
            response = connection.getresponse()
            return response.status, json.loads(response.read())
        finally:
            connection.close()

    return await trio.to_thread.run_sync(ask)


async def wait_health(cluster: ClusterUnderTest, number: int, status: int) -> str:
    """Wait until `/health` of a node has this status; returns the reason."""

    async def with_status():
        response = await get(cluster, number, "/health")
        return response if response[0] == status else None

    _, body = await until(with_status, f"/health of node-{number} to give {status}", every=0.1)
    return str(body["reason"])


async def wait_left_out(cluster: ClusterUnderTest, asked: int, numbers: set[int]) -> None:
    """Wait until `/cluster/nodes` of a node shows just these as not healthy."""

    async def left_out() -> set[str]:
        _, body = await get(cluster, asked, "/cluster/nodes")
        return {node["name"] for node in body["nodes"] if not node["healthy"]}

    await until_equal(left_out, {f"node-{number}" for number in numbers}, every=0.1)


def is_replaced_replica(status: NodeStatus | None) -> bool:
    return status is not None and bool(status.replaced) and status.database.state is DatabaseState.REPLICA
