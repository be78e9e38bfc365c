"""Which step the database's lifecycle takes next, and waiting until it is another one."""

import trio

from wolfscale.changes import Changes
from wolfscale.replication.lifecycle.condition import Condition
from wolfscale.replication.lifecycle.hand_over import HandOver
from wolfscale.replication.lifecycle.version_rules import VersionRules
from wolfscale.replication.members.cluster import Cluster
from wolfscale.replication.members.steps import DatabaseState, Situation, Step, next_step


class StepChoice:
    """Gathers the situation for `next_step`."""

    def __init__(
        self, cluster: Cluster, condition: Condition, versions: VersionRules, hand_over: HandOver
    ) -> None:
        self._cluster = cluster
        self._condition = condition
        self._versions = versions
        self._hand_over = hand_over

    def next(self) -> Step:
        """The step for the present situation."""
        return next_step(self._situation())

    async def wait_for_another(self) -> None:
        """Wait while the situation asks for the same step as now."""
        current = self.next()
        async with trio.open_nursery() as nursery:
            for changes in (self._cluster.changes, self._condition.changes):
                nursery.start_soon(self._cancel_at_another, current, changes, nursery.cancel_scope)

    async def pause(self, seconds: float) -> None:
        """Wait a while, or until another step is due."""
        with trio.move_on_after(seconds):
            await self.wait_for_another()

    async def _cancel_at_another(self, current: Step, changes: Changes, scope: trio.CancelScope) -> None:
        await changes.wait_until(lambda: self.next() is not current)
        scope.cancel()

    def _situation(self) -> Situation:
        cluster, condition = self._cluster, self._condition
        return Situation(
            state=condition.state,
            is_leader=cluster.is_leader,
            term=cluster.term,
            term_start_committed=cluster.term_start_committed,
            tenure=condition.tenure,
            stepping_down=self._hand_over.planned,
            outdated=condition.state is DatabaseState.REPLICA and self._versions.outdated,
        )
