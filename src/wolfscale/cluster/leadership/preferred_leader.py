"""The leader transfers leadership to a member with sounder data or a higher priority."""

from collections.abc import Callable

import trio

from wolfscale.cluster.cluster import NodeCluster
from wolfscale.cluster.leadership.switch_over import SwitchOvers
from wolfscale.common import logs
from wolfscale.common.tasks.timers import sleep_aligned
from wolfscale.node.node import Node
from wolfscale.replication.lifecycle.lifecycle import Lifecycle
from wolfscale.replication.members.notice import MemberFacts, Soundness
from wolfscale.replication.members.ranking import CURRENT_SECONDS, best_successor, seconds_to_writable

log = logs.logger("wolfscale.app.preferred_leader")

POLL_SECONDS = 1.0
SETTLED_SECONDS = 10.0
"""A preferred member must be ready this long, so that a flapping member does not keep taking leadership."""
ATTENDED_SECONDS = 60.0
"""A damaged leader stays this long for an operator, whose comparison or repair a switchover would end."""


async def keep_preferred_leader(
    node: Node, lifecycle: Lifecycle, switch_overs: SwitchOvers, *, priority: Callable[[], int]
) -> None:
    """While this member leads, start a switchover whenever a better member is able to lead.

    Only a damaged leader ends long work for that, since each of its writes may spread wrong values.

    Args:
        node: the Raft node, which knows the other members.
        lifecycle: the lifecycle of this node's MariaDB.
        switch_overs: the object that checks and executes the switchover.
        priority: returns this member's priority.
    """
    cluster = NodeCluster(node)
    waiting: str | None = ""  # None stands for any member with sounder data
    since, told = 0.0, ""
    while True:
        await sleep_aligned(POLL_SECONDS)
        best = best_successor(cluster.peers()) if lifecycle.writable else None
        own = lifecycle.concerns.soundness
        better = best if best is not None and _should_lead(best.notice, own, priority()) else None
        is_urgent = better is not None and better.notice.soundness > own is Soundness.DAMAGED
        found = "" if better is None else None if is_urgent else better.id
        if found != waiting:
            waiting, since = found, trio.current_time()
        delay = ATTENDED_SECONDS * lifecycle.is_attended if is_urgent else SETTLED_SECONDS
        if better is None or trio.current_time() < since + delay:
            continue
        reason = "its data was damaged" if is_urgent else f"{better.name} had a higher priority"
        outcome = await switch_overs.transfer_leadership(found, reason, when_idle=not is_urgent)
        if outcome.word and is_urgent:
            log.warning(
                "this leader's data is damaged, "
                "and leadership could not be transferred to another member yet",
                reason=outcome.message,
            )
        elif outcome.word and outcome.message != told:
            log.info(
                "leadership could not be transferred to a member of higher priority yet",
                to=better.name,
                reason=outcome.message,
            )
        since, told = trio.current_time(), outcome.message


def _should_lead(notice: MemberFacts, soundness: Soundness, priority: int) -> bool:
    """Return whether a member should replace a leader with this grade of data and this priority."""
    if notice.soundness > soundness is Soundness.DAMAGED:
        return True
    is_ready = notice.soundness is Soundness.SOUND and seconds_to_writable(notice) <= CURRENT_SECONDS
    was_slow = bool(notice.slowness.cause or notice.slowness.gave_up_for)
    return is_ready and not was_slow and notice.priority > priority
