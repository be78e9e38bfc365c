"""The leader transfers leadership to the member with the highest priority that is able to lead."""

import trio

from wolfscale import logs
from wolfscale.app.node.cluster import NodeCluster
from wolfscale.app.node.switch_over import SwitchOvers
from wolfscale.net.timers import sleep_aligned
from wolfscale.node.node import Node
from wolfscale.replication.lifecycle.lifecycle import Lifecycle
from wolfscale.replication.members.notice import MemberNotice
from wolfscale.replication.members.ranking import CURRENT_SECONDS, seconds_to_writable, successor

log = logs.logger("wolfscale.app.preferred_leader")

POLL_SECONDS = 1.0
SETTLED_SECONDS = 10.0
"""A preferred member must be ready this long, so that a flapping member does not keep taking leadership."""


async def keep_preferred_leader(
    node: Node, lifecycle: Lifecycle, switch_overs: SwitchOvers, *, priority: int
) -> None:
    """While this member leads, start a switchover whenever a member with a higher priority is able to lead.

    Args:
        node: the Raft node, which knows the other members.
        lifecycle: the lifecycle of this node's MariaDB.
        switch_overs: the object that checks and executes the switchover.
        priority: this member's priority.
    """
    cluster = NodeCluster(node)
    waiting, since = "", 0.0
    while True:
        await sleep_aligned(POLL_SECONDS)
        best = successor(cluster.peers()) if lifecycle.writable else None
        better = best if best is not None and _should_lead(best.notice, priority) else None
        found = better.id if better is not None else ""
        if found != waiting:
            waiting, since = found, trio.current_time()
        if better is None or trio.current_time() < since + SETTLED_SECONDS:
            continue
        outcome = await switch_overs.hand_over(found)
        if outcome.word:
            log.info("a member of higher priority does not lead yet", to=better.name, reason=outcome.message)
        since = trio.current_time()


def _should_lead(notice: MemberNotice, priority: int) -> bool:
    """Return whether a member outranks a leader of this priority and could accept writes at once."""
    return notice.priority > priority and seconds_to_writable(notice) <= CURRENT_SECONDS
