"""The clone step replaces unusable data, or continues with it if no member has better data."""

from collections.abc import Awaitable, Callable

import trio

from wolfscale.replication.lifecycle.clone_need import Cloning, holds_tables
from wolfscale.replication.lifecycle.condition import Condition
from wolfscale.replication.lifecycle.context import DatabaseContext
from wolfscale.replication.lifecycle.last_resort_step import LastResortStep
from wolfscale.replication.lifecycle.version_rules import VersionRules
from wolfscale.replication.members.candidates import sounder_than
from wolfscale.replication.members.cluster import Peer
from wolfscale.replication.members.steps import DatabaseState
from wolfscale.replication.recovery.decision import CloneReason
from wolfscale.replication.recovery.node_record import DataState
from wolfscale.replication.repair.crash_doubt import doubt_of_chosen
from wolfscale.replication.repair.last_resort import LastResort, best_placed

RETRY_SECONDS = 1.0
NOTICE_SECONDS = 3.0
"""A node that has just started waits this long to hear of a follower before it clones the leader."""


class CloneStep:
    """The clone step clones a peer's data; `last_resort` describes what happens without a donor."""

    def __init__(
        self,
        context: DatabaseContext,
        condition: Condition,
        *,
        need: Cloning,
        versions: VersionRules,
        last_resort: LastResortStep,
        pause: Callable[[float], Awaitable[None]],
    ) -> None:
        """Set up the clone step without running it.

        Args:
            context: the database's shared context.
            condition: the database's current state.
            need: the reason for the clone, and the means to run it.
            versions: the rules for which donors' data this server can open.
            last_resort: continues with this member's data.
            pause: waits for a number of seconds, or until another step is due.
        """
        self._context = context
        self._condition = condition
        self._need = need
        self._versions = versions
        self._last_resort = last_resort
        self._pause = pause
        self._notices_due: float | None = None

    async def run(self) -> None:
        """Replace the data with a clone from a peer, or wait while there is no donor.

        Raises:
            WolfScaleError, OSError: the clone failed, or the server returned an error or is gone.
        """
        condition, need = self._condition, self._need
        donor = self._versions.donor(need.failed_donors)
        needed = need.needed
        if donor is None:
            await self._do_without_donor()
            return
        if needed is not None and needed.hindered:
            # Nobody waits for this data any more, and nothing speaks against it.
            need.end()
            condition.become(DatabaseState.STOPPED, condition.reported_reason)
            return
        if harm := await self._harm_after_last_resort() or self._harm_of_clone(donor):
            condition.become(DatabaseState.CLONE_NEEDED, f"{needed}; {harm}")
        if harm or need.backs_off:
            await self._pause(RETRY_SECONDS)
            return
        if donor.notice.state is DatabaseState.PRIMARY and self._expects_notices():
            await self._pause(RETRY_SECONDS / 10)
            return
        condition.become(DatabaseState.CLONING, str(need.needed or ""))
        try:
            await need.clone(donor)
        finally:
            if condition.state is DatabaseState.CLONING:
                condition.become(DatabaseState.CLONE_NEEDED, condition.reason)
        need.end()
        condition.become(DatabaseState.STOPPED)

    async def _harm_after_last_resort(self) -> str:
        """Return why a clone must wait, if it would end tables that may have what a last resort skipped."""
        concerns, directory = self._context.concerns, self._context.database.data_directory
        if (
            (concerns.last_resorts.unaccepted_since_own_data or concerns.kept_for_operator)
            and self._context.records.current.data is DataState.PRESENT
            and await trio.to_thread.run_sync(holds_tables, directory)
        ):
            return (
                "its data may have what a forced recovery has skipped, so the clone waits for "
                f"`wolfscale accept-skipped`, or until you stop the node and move {directory} away"
            )
        return ""

    def _harm_of_clone(self, donor: Peer) -> str:
        """Return why a clone must wait, if it would spread damage or end a copy that may be right."""
        context, cluster, needed = self._context, self._context.cluster, self._need.needed
        has_data = needed is not None and needed.reason not in {CloneReason.NO_DATA, CloneReason.UNUSABLE}
        if has_data and (tables := context.concerns.undecided):
            return (
                f"its copy of {tables[0]} may be the only right one, so the clone waits for a majority "
                f"against it, or until you stop the node and move {context.database.data_directory} away"
            )
        others = set(cluster.names_with_data()) - {cluster.name}
        if better := sounder_than(donor, others, cluster.peers(), context.findings.current):
            return (
                f"the data of {donor.name} is {donor.notice.soundness.name.lower()}, so the clone waits for "
                f"{' or '.join(better)}: start that member, or remove it if it is gone"
            )
        return ""

    def _expects_notices(self) -> bool:
        """Return whether a voter that has not reported its status may still turn out to be a better donor."""
        cluster, now = self._context.cluster, trio.current_time()
        if self._notices_due is None:
            self._notices_due = now + NOTICE_SECONDS
        return (
            now < self._notices_due and sum(peer.votes for peer in cluster.peers()) < cluster.votes_elsewhere
        )

    async def _do_without_donor(self) -> None:
        """Wait for a donor, transfer leadership to a member with better data, or apply the log here."""
        condition, need, cluster = self._condition, self._need, self._context.cluster
        needed = need.needed
        match need.last_resort():
            case LastResort.WAIT:
                await self._pause(RETRY_SECONDS)
                if need.may_start_again:
                    need.end()
                    condition.become(DatabaseState.STOPPED, condition.reported_reason)
            case LastResort.YIELD:
                best = best_placed(cluster.peers())
                cluster.transfer_leadership(
                    best.id if best else None, "it needed a clone, and found no donor"
                )
                await self._pause(RETRY_SECONDS)
            case LastResort.APPLY if needed is not None:
                doubt = await doubt_of_chosen(needed, self._context.records.current, cluster.log)
                async with self._context.concerns.last_resorts.attempting(doubt, need.data_rank.sequence):
                    # Leadership may have moved while the attempt was recorded.
                    if need.last_resort() is LastResort.APPLY:
                        await self._last_resort.run(needed)
