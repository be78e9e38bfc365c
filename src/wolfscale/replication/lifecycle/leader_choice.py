"""A task publishes this member's status, and steers leadership to the member that is writable soonest.

The task runs beside the lifecycle's steps, so a leader can transfer leadership in the middle of a clone, a
recovery or an ALTER without interrupting it.
"""

from dataclasses import replace

import msgspec
import trio

from wolfscale.common import logs
from wolfscale.common.tasks.timers import next_aligned
from wolfscale.replication.lifecycle.condition import Condition
from wolfscale.replication.lifecycle.context import DatabaseContext
from wolfscale.replication.lifecycle.leadership_transfer import LeadershipTransfer
from wolfscale.replication.lifecycle.version_rules import VersionRules
from wolfscale.replication.members.notice import Soundness
from wolfscale.replication.members.succession import Outlook, Succession

log = logs.logger("wolfscale.replication.lifecycle")

PUBLISH_SECONDS = 1.0
URGENT_SECONDS = 0.1
"""A member publishes its status this often while no member accepts writes, or sessions wait for followers."""
FENCE_SECONDS = 2.0
"""A leader waits only this long for its failed primary to end, since a disk that hangs keeps it from that."""


class LeaderChoice:
    """The node executes the leadership decisions of `Succession` here. One task calls `run`."""

    def __init__(
        self,
        context: DatabaseContext,
        condition: Condition,
        versions: VersionRules,
        transfer: LeadershipTransfer,
    ) -> None:
        self._context = context
        self._condition = condition
        self._versions = versions
        self._transfer = transfer
        self._succession = Succession()

    async def run(self) -> None:
        """Publish this member's status and reconsider who should lead, until cancelled."""
        while True:
            outlook = self._publish()
            self._choose(outlook)
            is_urgent = (bool(outlook.peers) and not outlook.takes_writes) or self._is_awaited()
            if is_urgent:
                self._context.binlog_server.applied_demand.renew()
            await self._wait(next_aligned(URGENT_SECONDS if is_urgent else PUBLISH_SECONDS))

    async def wait_chosen(self) -> None:
        """Wait until this leader, which has applied everything, is chosen to accept writes.

        The caller must begin the promotion before its next trio checkpoint.
        """
        while not self._choose(self._publish(is_ready=True)):
            await self._wait(next_aligned(URGENT_SECONDS))

    def _is_awaited(self) -> bool:
        """Return whether the primary makes the writers of large groups wait for a follower's position."""
        return any(peer.notice.pacing.writers for peer in self._context.cluster.peers())

    def _choose(self, outlook: Outlook) -> bool:
        """Execute the leadership decision, and return whether this member may promote its server."""
        cluster = self._context.cluster
        choice = self._succession.choose(outlook)
        cluster.campaign_late(choice.campaigns_late)
        if choice.successor is not None:
            log.info(
                "handing over to a member that can take writes sooner",
                to=choice.successor.name,
                state=outlook.own.notice.state.value,
                catch_up_seconds=outlook.own.notice.catch_up_seconds,
            )
            cluster.transfer_leadership(
                choice.successor.id, "another member was better placed to take writes"
            )
        return choice.may_promote

    def _publish(self, *, is_ready: bool = False) -> Outlook:
        """Publish this member's current status, and return a snapshot of the whole cluster."""
        cluster, condition = self._context.cluster, self._condition
        condition.lag.measure()
        cluster.publish(condition.notice())
        own = cluster.own
        if self._transfer.is_named:  # an operator may know that the majority is wrong
            own = replace(own, notice=msgspec.structs.replace(own.notice, soundness=Soundness.SOUND))
        now = trio.current_time()
        is_primary = condition.primary_term is not None and now < condition.primary_ended_at + FENCE_SECONDS
        return Outlook(
            now=now,
            own=own,
            peers=self._versions.able_to_follow(cluster.peers()),
            term=cluster.term,
            is_leader=cluster.is_leader,
            term_start_committed=cluster.term_start_committed,
            is_transferring=cluster.is_transferring,
            is_ready=is_ready,
            # During a forced recovery, any other member would have to apply the same DDL first.
            is_bound=is_primary or condition.applies_doubtful or self._transfer.planned,
        )

    async def _wait(self, deadline: float) -> None:
        """Wait until a deadline, or until the term, a role or the database's state has changed."""
        cluster, condition = self._context.cluster, self._condition

        def standing() -> object:
            has_primary = any(peer.notice.writable for peer in cluster.peers())
            return cluster.term, cluster.is_leader, condition.state, has_primary, self._is_awaited()

        before = standing()
        scope = trio.CancelScope(deadline=deadline)

        def wake() -> None:
            if standing() != before:
                scope.cancel()

        with scope, cluster.changes.calling(wake), condition.changes.calling(wake):
            await trio.sleep_forever()
