"""A node compares itself with the others each second, and gives up the leadership while it is slow."""

from collections.abc import Awaitable, Callable, Mapping

import trio

from wolfscale.api.switching import UNDER_WAY
from wolfscale.cluster.announcement import Announcement
from wolfscale.cluster.cluster import NodeCluster
from wolfscale.cluster.leadership.switch_over import SwitchOvers
from wolfscale.common import logs
from wolfscale.node.node import Node
from wolfscale.raft.types import Suffrage
from wolfscale.replication.members.cluster import Peer
from wolfscale.replication.members.ranking import SLOW_SECONDS, best_successor, seconds_to_writable
from wolfscale.replication.members.slowness import Measurement, Resource, Slowness, SlownessNotice

log = logs.logger("wolfscale.app.slow_member")

STARVED_SECONDS = 0.15
"""A drain takes dozens of turns of the loop, so a leader that runs this late is fenced instead."""
RETRY_SECONDS, MAX_RETRY_SECONDS = 5.0, 300.0
"""A failed transfer is tried again after this time. It doubles, since an attempt may interrupt the writes."""
_REASON = "it was slow because of its {}"


class SlowMember:
    """This class publishes whether the node is slow, and transfers its leadership then.

    Args:
        node: the Raft node, which knows the other members.
        measure: a function that returns the node's measurements of the next second.
        announcement: the object that publishes them, and the conclusion.
        switch_overs: the object that checks and executes a switchover.
        is_enabled: returns whether the node may find itself slow; otherwise it only measures, for the others.
    """

    def __init__(
        self,
        node: Node,
        measure: Callable[[], Awaitable[Mapping[Resource, Measurement]]],
        announcement: Announcement,
        switch_overs: SwitchOvers,
        *,
        is_enabled: Callable[[], bool],
    ) -> None:
        self._node = node
        self._cluster = NodeCluster(node)
        self._measure = measure
        self._announcement = announcement
        self._switch_overs = switch_overs
        self._is_enabled = is_enabled
        self._slowness = Slowness()
        self._refusals = logs.Repetition()
        self._retry_at, self._retry_seconds = 0.0, RETRY_SECONDS

    async def run(self) -> None:
        """Measure, compare and publish until cancelled."""
        try:
            async with trio.open_nursery() as nursery:
                while True:
                    began = trio.current_time()
                    self._slowness.add(await self._measure(), trio.current_time() - began)
                    if self._is_enabled():
                        self._compare()
                    else:
                        self._slowness.clear()
                    self._announcement.slowness = self._slowness.notice(trio.current_time())
                    self._give_up_leading(nursery)
        finally:
            self._announcement.slowness = SlownessNotice()

    def _compare(self) -> None:
        slowness, before, now = self._slowness, self._slowness.cause, trio.current_time()
        voters = {one.id for one in self._node.membership.members if one.suffrage is not Suffrage.LEARNER}
        # A member that cannot write its log has only the figures from before.
        others = [
            peer.notice.slowness
            for peer in self._cluster.peers()
            if peer.id in voters and not peer.notice.host.log_problem
        ]
        slowness.compare(now, others, majority=len(voters) // 2 + 1, leads=self._node.is_leader)
        if slowness.cause is before:
            return
        if slowness.cause is None:
            log.info("this member is no longer slow")
        else:
            seconds = round(slowness.notice(now).measured[slowness.cause].delay_seconds, 3)
            log.warning("this member is slow", cause=slowness.cause.value, delay_seconds=seconds)

    def _give_up_leading(self, nursery: trio.Nursery) -> None:
        slowness, cause, now = self._slowness, self._slowness.cause, trio.current_time()
        if not (cause and slowness.is_delayed(now) and self._node.is_leader):
            self._retry_at, self._retry_seconds = 0.0, RETRY_SECONDS
            return
        successor = best_successor(peer for peer in self._cluster.peers() if not peer.notice.slowness.cause)
        if successor is None or seconds_to_writable(successor.notice) > SLOW_SECONDS:
            self._report("no healthy member could accept writes soon")
        elif reason := self._why_stays():
            self._report(reason)
        elif now >= self._retry_at:
            self._retry_at = now + self._retry_seconds
            self._retry_seconds = min(2 * self._retry_seconds, MAX_RETRY_SECONDS)
            if slowness.notice(now).measured[Resource.PROCESSOR].delay_seconds < STARVED_SECONDS:
                nursery.start_soon(self._switch_over, successor, cause)
            elif reason := self._switch_overs.transfer_at_once(successor, _REASON.format(cause)):
                self._report(reason)
            else:
                slowness.note_transfer(now, cause)

    async def _switch_over(self, successor: Peer, cause: Resource) -> None:
        outcome = await self._switch_overs.transfer_leadership(successor.id, _REASON.format(cause))
        if not outcome.word:
            self._slowness.note_transfer(trio.current_time(), cause)
        elif outcome.word != UNDER_WAY:
            self._report(outcome.message)

    def _report(self, reason: str) -> None:
        if times := self._refusals.times(reason):
            log.warning("this member is slow, but remains the leader", reason=reason, times=times)

    def _why_stays(self) -> str:
        """Return why a transfer may do more harm than good, or an empty string."""
        if self._slowness.follows_leadership:
            return "an earlier leader was slow in the same way, so the load may be the cause"
        slow_seconds = trio.current_time() - self._slowness.since
        if any(change.seconds >= slow_seconds for change in self._cluster.own.notice.schema_changes or ()):
            return "a schema change has run since before the delays, and may be their cause"
        return ""
