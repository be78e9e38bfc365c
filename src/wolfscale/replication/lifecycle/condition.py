"""The node tracks its MariaDB's state, the reason for that state and its lag, and reports them to peers."""

import math

from wolfscale.common.orders.throttled_sessions import ThrottledSessions
from wolfscale.common.tasks.changes import Changes
from wolfscale.replication.capture.throttler import REPORT_ENTRIES
from wolfscale.replication.lifecycle.clone_need import Cloning
from wolfscale.replication.lifecycle.context import DatabaseContext
from wolfscale.replication.lifecycle.event_keeper import EventKeeper
from wolfscale.replication.lifecycle.leadership_transfer import LeadershipTransfer
from wolfscale.replication.lifecycle.replica_lag import ReplicaLag
from wolfscale.replication.lifecycle.version_rules import VersionRules
from wolfscale.replication.log.positions import CommittedSequence
from wolfscale.replication.mariadb.replica.applied import AppliedTracker
from wolfscale.replication.members.notice import MemberNotice
from wolfscale.replication.members.steps import SERVING, DatabaseState
from wolfscale.replication.recovery.decision import CloneNeeded

DEPOSED = "its term is over"


class Condition:
    """The condition is the database's current state, which the lifecycle's steps change and any task reads.

    Attributes:
        changes: notified when the state, writability or applied position changes.
        transfer: the planned leadership transfer, if any.
        state: the state that the running step has set; others see `reported_state`.
        reason: the reason why the server is not serving; others see `reported_reason`.
        failure: the reason why the last step failed, kept until the server serves again.
        failed_starts: the number of consecutive failed starts that the data may have caused.
        failed_recoveries: the number of consecutive failed recoveries.
        primary_term: the term in which this MariaDB is primary; None if it is not primary.
        primary_ended_at: the trio time at which the primary's tasks were cancelled; infinite while they run.
        writable_term: the term in which the server accepts writes; 0 if it accepts none.
        replayed_term: while the barrier is closed, the last term that had a primary before; otherwise None.
        ending: whether the server still lets open transactions finish, but accepts no new ones.
        throttled: the sessions that this primary makes wait for the followers.
        events: runs the scheduled events, while the server is primary or is being promoted.
        alter_holds: the number of switchovers for which ALTER statements wait.
        tracker: follows the replica's applied position; None until the server first becomes a replica.
        committed: the GTID sequence number of the newest group that this node knows to be committed.
        retiring: whether this member is about to stop.
        applies_doubtful: whether this member leads and applies the log to doubtful data as a last resort.
        repairing: whether a repair is running with the leader.
        lag: measures how far the replica is behind.
    """

    def __init__(self, context: DatabaseContext, versions: VersionRules, clone_need: Cloning) -> None:
        self.changes = Changes()
        self.transfer = LeadershipTransfer(context.cluster, self.changes)
        self.state = DatabaseState.STOPPED
        self.reason = ""
        self.failure = ""
        self.failed_starts = self.failed_recoveries = 0
        self.primary_term: int | None = None
        self.primary_ended_at = math.inf
        self.writable_term = 0
        self.replayed_term: int | None = None
        self.ending = False
        self.throttled = ThrottledSessions()
        self.events: EventKeeper | None = None
        self.alter_holds = 0
        self.tracker: AppliedTracker | None = None
        self.committed = CommittedSequence(context.cluster.log)
        self.retiring = self.applies_doubtful = self.repairing = False
        self.lag = ReplicaLag(
            context,
            self.committed,
            lambda: self.applied_sequence if self.state is DatabaseState.REPLICA else None,
        )
        self._unconfirmed_sequence: int | None = None
        self._reported_index = 0
        self._context = context
        self._versions = versions
        self._clone_need = clone_need

    def become(self, state: DatabaseState, reason: str = "") -> None:
        """Set the database's state, and publish it if the state or the reason has changed."""
        if state in SERVING:
            self.failure = ""
            self._clone_need.end()
        if (state, reason) != (self.state, self.reason):
            self.state, self.reason = state, reason
            self.publish()

    def serve_unconfirmed(self, sequence: int | None) -> None:
        """Allow reads at this GTID sequence number while recovery waits for the log; None ends them."""
        if sequence != self._unconfirmed_sequence:
            self._unconfirmed_sequence = sequence
            self.publish()

    def note_throttled(self, throttled: ThrottledSessions) -> None:
        """Publish which sessions wait for the followers."""
        self.throttled = throttled
        self.publish()

    def need_clone(self, needed: CloneNeeded) -> None:
        """Record that the data must be repaired or cloned, and enter the matching state."""
        self._clone_need.need(needed)
        self.become(DatabaseState.CLONE_NEEDED, str(needed))

    def publish(self) -> None:
        """Send this member's status to the peers, and wake the tasks that wait for changes."""
        self._context.cluster.publish(self.notice())
        self.changes.notify()

    def report_checkpoint(self) -> None:
        """Notify the peers of a non-transactional group's checkpoint, if the leader's throttler needs it.

        A notice wakes tasks on every member, so a run of DDL shares one. The leader hears of each group only
        while it pauses DDL for this member's repair, or makes ALTER statements wait.
        """
        cluster, index = self._context.cluster, self._context.records.current.settled.index
        if (
            abs(index - self._reported_index) >= REPORT_ENTRIES
            or self.repairing
            or any(peer.notice.pacing.alters for peer in cluster.peers())
        ):
            self._reported_index = index
            cluster.publish(self.notice())

    @property
    def doubt(self) -> CloneNeeded | None:
        """Return why a recovery could not vouch for the data, if a repair may spare the clone."""
        needed = self._clone_need.needed
        return needed if needed is not None and needed.evidence is not None else None

    @property
    def _is_deposed(self) -> bool:
        """Return whether the server's term as primary is over, and its process has yet to end."""
        cluster = self._context.cluster
        return self.primary_term is not None and not (cluster.is_leader and cluster.term == self.primary_term)

    @property
    def reported_state(self) -> DatabaseState:
        """Return the published state, in which a replica too old for the log counts as recovering.

        A deposed primary counts as stopped at once, because it never gets what the next leader commits.
        """
        if self._is_deposed:
            return DatabaseState.STOPPED
        outdated = self.state is DatabaseState.REPLICA and self._versions.outdated
        return DatabaseState.RECOVERING if outdated else self.state

    @property
    def reported_reason(self) -> str:
        """Return the reason why the server is not serving, or an empty string if it is."""
        if self._is_deposed:
            return DEPOSED
        needed = self._versions.needs_version(self.state)
        return self._versions.why(needed) if needed else self.reason

    @property
    def writable(self) -> bool:
        """Return whether this MariaDB is the primary of the current term and accepts writes."""
        cluster, term = self._context.cluster, self.writable_term
        return term != 0 and term == cluster.term and cluster.is_leader

    @property
    def serving(self) -> bool:
        """Return whether clients may use this MariaDB, if only for reads."""
        if self._unconfirmed_sequence is not None:
            return True
        return self.reported_state in {*SERVING, DatabaseState.PROMOTING}

    @property
    def applied_sequence(self) -> int:
        """Return the applied GTID sequence number, which on a primary is the committed one."""
        if self.state is DatabaseState.PRIMARY and not self._is_deposed:
            return self.committed.value
        if self._unconfirmed_sequence is not None:
            return self._unconfirmed_sequence
        if self._clone_need.needed is not None:
            return self._clone_need.data_rank.sequence
        return self.tracker.applied_sequence if self.tracker else 0

    def notice(self) -> MemberNotice:
        """Build the database status that this member reports to its peers."""
        context = self._context
        cluster, database, record = context.cluster, context.database, context.records.current
        process_id = database.process_id
        # The process may be gone a moment before the role's tasks notice.
        gone = process_id == 0 and self.serving
        rank = self._clone_need.data_rank
        lag_seconds, estimate = self.lag.seconds()
        return MemberNotice(
            state=DatabaseState.STOPPED if gone else self.reported_state,
            writable=self.writable,
            term=self.writable_term,
            replaying=self.replayed_term is not None,
            ending=self.ending,
            pacing=self.throttled,
            holds_alters=self.alter_holds > 0,
            applied_sequence=self.applied_sequence,
            applied_index=cluster.log.find_sequence(self.applied_sequence) or 0,
            committed_sequence=self.committed.value,
            lag_seconds=lag_seconds,
            catch_up_seconds=round(estimate.seconds, 3) if estimate else None,
            apply_rates=self.lag.backlog.rates,
            slowest_sequence=estimate.slowest_sequence if estimate else 0,
            settled_index=record.settled.index,
            repair_applies_ddl=self.repairing and context.binlog_server.gate.in_use,
            reason=self._explanation(),
            doubt=rank.doubt,
            salvage=rank.salvage,
            lineage=record.lineage,
            clone=self._clone_need.progress,
            server_version=database.version,
            needs_version=self._versions.needs_version(self.state),
            retiring=self.retiring,
            hardening=context.settings.hardening,
            time_zone=database.time_zone,
            process_id=process_id,
            lock=context.held_up.notice(),
            unsynced_file_system=context.database.unsynced_file_system,
            apply_retries=context.retries.count,
            schema_changes=context.schema_changes.notice(),
            verification=context.findings.current,
            concerns=context.concerns.reported,
            soundness=context.concerns.soundness,
            last_resorts=context.concerns.last_resorts.reported,
            heir=self.transfer.unsound_successor,
            two_phase_alter=database.two_phase_alter,
            doubtful_events=self.events.doubtful if self.events else (),
            open_alters=context.open_alters.announced,
            is_awaited=context.binlog_server.demand.lasts,
        )

    def _explanation(self) -> str:
        """Return why the server is not serving or what it waits for, with the last attempt's error."""
        reason = self.reported_reason or self._context.database.waits.text
        if not self.failure or self.failure in reason:
            return reason
        return f"{reason}; the last attempt failed: {self.failure}" if reason else self.failure
