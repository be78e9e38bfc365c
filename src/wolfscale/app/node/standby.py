"""Standbys: followers that no client uses. Each says so itself, and may be sent the log in batches."""

from collections.abc import Callable

import trio

from wolfscale.app.node.announcement import Announcement
from wolfscale.app.node.cluster import NodeCluster
from wolfscale.node.node import Node
from wolfscale.raft.types import NodeId, Suffrage
from wolfscale.replication.lifecycle.lifecycle import Lifecycle
from wolfscale.replication.mariadb.demand import DEMAND_SECONDS


async def announce_standby(
    lifecycle: Lifecycle, announcement: Announcement, is_used: Callable[[], bool]
) -> None:
    """Tell the peers whether this node is a standby, until cancelled; at once when it ceases to be one.

    Args:
        lifecycle: knows whether anybody waits for the MariaDB beside the node.
        announcement: goes to the peers.
        is_used: whether the node has clients.
    """
    demand = lifecycle.feed_demand
    while True:
        await trio.sleep(DEMAND_SECONDS)
        if demand.lasts or is_used():
            continue
        announcement.standby = True
        await demand.wait()
        announcement.standby = False
        lifecycle.tell_peers()


async def spare_standbys(node: Node) -> None:
    """Tell the node which of its followers are standbys, until cancelled."""
    cluster = NodeCluster(node)
    while True:
        # A witness with the longest log would have to lead first, and make a failover longer.
        has_witness = any(member.suffrage is Suffrage.WITNESS for member in node.membership.members)
        peers = cluster.peers() if node.is_leader and not has_witness else ()
        node.set_standbys(frozenset(NodeId(peer.id) for peer in peers if peer.notice.standby))
        await node.changes.wait()
