"""The failure handler deals with the errors that end a step of a database's lifecycle."""

import contextlib
from dataclasses import dataclass
from pathlib import Path
from typing import Self

import trio

from wolfscale.common import logs
from wolfscale.errors import leaves
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.replication.errors import DatabaseUnavailable, Superseded, WritebackLost
from wolfscale.replication.lifecycle.condition import Condition
from wolfscale.replication.lifecycle.context import DatabaseContext
from wolfscale.replication.lifecycle.fencing import fence
from wolfscale.replication.lifecycle.version_rules import VersionRules
from wolfscale.replication.log.gtid_position import parse_position
from wolfscale.replication.log.start_position import POSITION_ERRNO
from wolfscale.replication.mariadb.database import DAMAGE_ERRNOS
from wolfscale.replication.mariadb.filesystem import describe_fault, has_room
from wolfscale.replication.mariadb.replica.replica_errors import ReplicaBroken
from wolfscale.replication.members.candidates import are_stranded
from wolfscale.replication.members.steps import DatabaseState, Step
from wolfscale.replication.recovery.decision import CloneNeeded, CloneReason, has_gap
from wolfscale.replication.recovery.log_evidence import CommittedLog
from wolfscale.replication.recovery.node_record import Repairing
from wolfscale.replication.server_errors import ServerStartFailed

log = logs.logger("wolfscale.replication.lifecycle")

REPEATED_FAILURE_SECONDS = 10.0
STARTS_BEFORE_CLONE = 3
"""After this many consecutive failed starts, the server's data is replaced by a clone."""
CRASHES_BEFORE_CLONE = 5
"""A replica that has crashed this often on the same group is cloned; a corrupt page can cause that."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Failure:
    """A failure summarizes the errors that ended a step of the lifecycle.

    Attributes:
        reason: the errors' messages.
        writeback_lost: the error, if the disk has lost writes.
        replica_broken: the error, if the data turned out to differ from the cluster's.
        start_failed: whether the server did not start, possibly because of its data.
        damaged: whether a table that the node needs cannot be used.
        crashed: whether the server ended or stopped responding.
    """

    reason: str
    writeback_lost: WritebackLost | None
    replica_broken: ReplicaBroken | Superseded | None
    start_failed: bool
    damaged: bool
    crashed: bool

    @classmethod
    def of(cls, group: BaseExceptionGroup[BaseException], data_directory: Path) -> Self:
        """Summarize a group of errors from the server that uses this data directory."""
        errors = list(leaves(group))
        reasons = (
            describe_fault(error, data_directory) if isinstance(error, OSError) else str(error)
            for error in errors
        )
        return cls(
            reason="; ".join(dict.fromkeys(reasons)),
            writeback_lost=next((error for error in errors if isinstance(error, WritebackLost)), None),
            replica_broken=next(
                (error for error in errors if isinstance(error, ReplicaBroken | Superseded)), None
            ),
            start_failed=any(
                isinstance(error, ServerStartFailed) and error.data_may_be_why for error in errors
            ),
            crashed=all(isinstance(error, DatabaseUnavailable | ConnectionLost) for error in errors),
            damaged=any(isinstance(error, ServerError) and error.errno in DAMAGE_ERRNOS for error in errors),
        )


class FailureHandler:
    """After a failed step, the handler kills the server, and records if its data has diverged."""

    def __init__(self, context: DatabaseContext, condition: Condition, versions: VersionRules) -> None:
        self._context = context
        self._condition = condition
        self._versions = versions
        self._failed_at = -REPEATED_FAILURE_SECONDS
        self._repetition = logs.Repetition()
        self._crashed_after = self._crashes = 0

    async def handle(self, step: Step, group: BaseExceptionGroup[BaseException]) -> bool:
        """Kill the server after a failed step, and decide whether its data is still good.

        Returns:
            True if steps are failing repeatedly. The caller retries at once after a single failure, and
            pauses after a repeated one.
        """
        context, condition = self._context, self._condition
        failure = Failure.of(group, context.database.data_directory)
        if times := self._repetition.times((step, failure.reason)):
            log.warning(
                "restarting MariaDB after a failure", step=step.value, reason=failure.reason, times=times
            )
        context.statistics.failures += 1
        context.statistics.clones_failed += (
            step is Step.CLONE and condition.state is DatabaseState.CLONE_NEEDED
        )
        keeps_crashing = failure.crashed and step in {Step.WAIT, Step.REPAIR} and self._note_crash()
        await fence(context, condition, failure.reason)
        keeps_crashing = keeps_crashing and await has_room(context.database.data_directory)
        if failure.writeback_lost is not None:
            # This makes recovery request a clone. If the record cannot be written now, its next update writes
            # it.
            with contextlib.suppress(OSError):
                await context.records.update(intent=str(failure.writeback_lost), intent_scope=None)
        if failure.replica_broken is not None:
            await self._doubt_data(failure.replica_broken)
        condition.failed_starts += failure.start_failed or (failure.damaged and step is Step.RECOVER)
        condition.failed_recoveries += step is Step.RECOVER
        if keeps_crashing or self._is_useless():
            hindered = not keeps_crashing and not condition.failed_starts
            condition.failed_starts = condition.failed_recoveries = self._crashes = 0
            needed = CloneNeeded(reason=CloneReason.UNUSABLE, detail=failure.reason, hindered=hindered)
            condition.need_clone(needed)
        now = trio.current_time()
        repeated = now - self._failed_at < REPEATED_FAILURE_SECONDS
        self._failed_at = now
        if repeated or step in {Step.CLONE, Step.REPAIR_RECOVERED}:
            condition.failure = failure.reason
        return repeated

    async def _doubt_data(self, error: ReplicaBroken | Superseded) -> None:
        """Record that the data differs from the cluster's, so that the next recovery ends in a repair."""
        records, difference = self._context.records, str(error)
        position = parse_position(records.current.settled.gtid)
        gap = has_gap(position, CommittedLog(self._context.cluster.log, complete=False))
        if gap and isinstance(error, ReplicaBroken) and error.errno == POSITION_ERRNO:
            return  # nothing is wrong with the data, and the recovery finds it too far behind
        # The repair meets the failing group again, and takes its scope from there or from the last resort.
        is_scoped = not records.current.taken
        repair = Repairing(since=position.sequence if position else 0) if is_scoped else None
        with contextlib.suppress(OSError):
            await records.update(differs=difference, repair=repair)
            return
        # Without the record, a recovery would let the server serve again.
        self._condition.need_clone(
            CloneNeeded(
                reason=CloneReason.DIVERGED,
                detail=difference,
                position=position,
                gap=gap,
                conflicts=True,
            )
        )

    def _note_crash(self) -> bool:
        """Count a replica's crash, and return whether only a clone takes it past the next group."""
        context, position = self._context, self._condition.applied_sequence
        donor = self._versions.donor()
        if donor is None or donor.notice.applied_sequence <= position:
            return False
        self._crashes = self._crashes + 1 if position == self._crashed_after else 1
        self._crashed_after = position
        return self._crashes >= CRASHES_BEFORE_CLONE and not context.concerns.undecided

    def _is_useless(self) -> bool:
        """Return whether the server has failed to start so often that a clone should replace its data."""
        condition = self._condition
        if condition.failed_starts >= STARTS_BEFORE_CLONE and self._versions.donor() is not None:
            return True
        # Peers that need a clone must not wait forever for this server, whatever keeps it from starting.
        return condition.failed_recoveries >= STARTS_BEFORE_CLONE and are_stranded(
            self._context.cluster.peers()
        )
