"""A drill reaches the cluster's leader as any command does that has the cluster's secret."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import trio

from wolfscale.backup.drill.leader_comparison import OpenLeader
from wolfscale.cluster.client.leader_sessions import NoLeader, leader_address
from wolfscale.cluster.links.followed_cluster import FollowedCluster
from wolfscale.node.peers.dialer import Dialer

LEADER_SECONDS = 10.0


@asynccontextmanager
async def reaching_leader(dialer: Dialer, addresses: tuple[str, ...]) -> AsyncIterator[OpenLeader]:
    """Yield a function that opens streams to whichever node leads, given the peer addresses of some."""
    cluster = FollowedCluster(dialer, addresses, quiet=True)

    async def open_leader(kind: str, header: bytes) -> trio.abc.Stream:
        try:
            address = await leader_address(cluster, LEADER_SECONDS)
        except NoLeader as error:
            raise NoLeader(f"no leader responds at {', '.join(addresses)}") from error
        return await dialer.open_nonblocking_stream(address, kind, header)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(cluster.watch)
        yield open_leader
        nursery.cancel_scope.cancel()
