"""Standbys: followers at which no client reads. Each says so itself, and may be sent the log in batches."""

from collections.abc import Callable

import trio

from wolfscale.app.node.announcement import Announcement
from wolfscale.app.node.cluster import NodeCluster
from wolfscale.changes import Changes
from wolfscale.node.node import Node
from wolfscale.raft.types import NodeId, Suffrage
from wolfscale.replication.lifecycle.lifecycle import Lifecycle
from wolfscale.replication.mariadb.demand import DEMAND_SECONDS


async def announce_standby(
    lifecycle: Lifecycle, announcement: Announcement, is_used: Callable[[], bool], paused: Changes
) -> None:
    """Tell the peers whether this node is a standby, until cancelled; at once when it ceases to be one.

    Args:
        lifecycle: knows whether anybody waits for the MariaDB beside the node.
        announcement: goes to the peers.
        is_used: whether clients may read at the node.
        paused: notified when its clients have stopped reading there.
    """
    demand = lifecycle.feed_demand
    while True:
        with trio.move_on_after(DEMAND_SECONDS) as look:
            await paused.wait()
        # Clients that come and go keep the feed's demand up; those that have paused only did so before.
        wanted = demand if look.cancelled_caught else lifecycle.applied_demand
        if wanted.lasts or is_used():
            continue
        demand.end()
        announcement.standby = True
        lifecycle.tell_peers()
        await demand.wait()
        announcement.standby = False
        lifecycle.tell_peers()


async def hurry_definitions(node: Node, definitions: Changes) -> None:
    """Tell all followers of each at once, until cancelled: a log-in there may need the account or schema."""
    while True:
        await definitions.wait()
        node.tell_everybody()


async def spare_standbys(node: Node) -> None:
    """Tell the node which of its followers are standbys, until cancelled."""
    cluster = NodeCluster(node)
    while True:
        # A witness with the longest log would have to lead first, and make a failover longer.
        has_witness = any(member.suffrage is Suffrage.WITNESS for member in node.membership.members)
        peers = cluster.peers() if node.is_leader and not has_witness else ()
        node.set_standbys(frozenset(NodeId(peer.id) for peer in peers if peer.notice.standby))
        await node.changes.wait()
