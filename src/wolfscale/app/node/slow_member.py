"""A node compares itself with the others each second, and gives up the leadership while it is slow."""

from collections.abc import Awaitable, Callable, Mapping

import trio

from wolfscale import logs
from wolfscale.app.node.announcement import Announcement
from wolfscale.app.node.cluster import NodeCluster
from wolfscale.app.node.switch_over import SwitchOvers
from wolfscale.net.timers import sleep_aligned
from wolfscale.node.node import Node
from wolfscale.raft.types import Suffrage
from wolfscale.replication.members.ranking import successor
from wolfscale.replication.members.slowness import Measurement, Resource, Slowness, SlownessNotice

log = logs.logger("wolfscale.app.slow_member")

POLL_SECONDS = 1.0
RETRY_SECONDS, MAX_RETRY_SECONDS = 2.0, 300.0
"""A failed transfer is tried again after this time. It doubles, since an attempt may interrupt the writes."""


class SlowMember:
    """This class publishes whether the node is slow, and transfers its leadership then.

    Args:
        node: the Raft node, which knows the other members.
        measure: a function that returns the node's measurements since its last call.
        announcement: the object that publishes them, and the conclusion.
        switch_overs: the object that checks and executes a switchover.
        is_enabled: whether the node may find itself slow; otherwise it only measures, for the others.
    """

    def __init__(
        self,
        node: Node,
        measure: Callable[[], Awaitable[Mapping[Resource, Measurement]]],
        announcement: Announcement,
        switch_overs: SwitchOvers,
        *,
        is_enabled: bool,
    ) -> None:
        self._node = node
        self._cluster = NodeCluster(node)
        self._measure = measure
        self._announcement = announcement
        self._switch_overs = switch_overs
        self._is_enabled = is_enabled
        self._slowness = Slowness()

    async def run(self) -> None:
        """Measure, compare and publish until cancelled."""
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._give_up_leading)
                while True:
                    began = trio.current_time()
                    await sleep_aligned(POLL_SECONDS)
                    self._slowness.add(await self._measure(), trio.current_time() - began)
                    if self._is_enabled:
                        self._compare()
                    self._announcement.slowness = self._slowness.notice(trio.current_time())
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

    async def _give_up_leading(self) -> None:
        slowness, refusals, retry_seconds = self._slowness, logs.Repetition(), RETRY_SECONDS

        def report(reason: str) -> None:
            if times := refusals.times(reason):
                log.warning("this slow member goes on leading", reason=reason, times=times)

        while True:
            await sleep_aligned(POLL_SECONDS)
            cause = slowness.cause
            if not (cause and slowness.is_delayed(trio.current_time()) and self._node.is_leader):
                retry_seconds = RETRY_SECONDS
                continue
            heir = successor(peer for peer in self._cluster.peers() if not peer.notice.slowness.cause)
            if (reason := self._why_stays()) or heir is None:
                report(reason or "no member that is not slow can lead")
            elif (outcome := await self._switch_overs.hand_over(heir.id)).word:
                report(outcome.message)
                await trio.sleep(retry_seconds)
                retry_seconds = min(2 * retry_seconds, MAX_RETRY_SECONDS)
            else:
                slowness.note_transfer(trio.current_time(), cause)

    def _why_stays(self) -> str:
        """Return why a transfer may do more harm than good, or an empty string."""
        if self._slowness.follows_leadership:
            return "an earlier leader was slow in the same way, so the load may be the cause"
        slow_seconds = trio.current_time() - self._slowness.since
        if any(change.seconds >= slow_seconds for change in self._cluster.own.notice.schema_changes or ()):
            return "a schema change has run since before the delays, and may be their cause"
        return ""
