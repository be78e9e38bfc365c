"""The condition of the MariaDB beside the node: what it is doing, why, and what peers learn of it."""

import functools
import time
from collections.abc import Callable

import trio

from wolfscale.changes import Changes
from wolfscale.replication.lifecycle.clone_need import Cloning
from wolfscale.replication.lifecycle.context import DatabaseContext
from wolfscale.replication.lifecycle.version_rules import VersionRules
from wolfscale.replication.log.gtid_position import parse_position
from wolfscale.replication.log.positions import CommittedSequence, seconds_on_leader
from wolfscale.replication.mariadb.applied import AppliedTracker
from wolfscale.replication.members.backlog import Applied, Backlog
from wolfscale.replication.members.notice import MemberNotice
from wolfscale.replication.members.steps import DatabaseState
from wolfscale.replication.recovery.decision import CloneNeeded

SERVING = frozenset({DatabaseState.REPLICA, DatabaseState.PRIMARY})


class ReplicaLag:
    """The lag of the MariaDB beside the node.

    Args:
        context: the database's.
        committed: the newest group of this node's log.
        applied_sequence: tells how far the server is; None while it is no replica.
    """

    def __init__(
        self,
        context: DatabaseContext,
        committed: CommittedSequence,
        applied_sequence: Callable[[], int | None],
    ) -> None:
        self._context = context
        self._committed = committed
        self._applied_sequence = applied_sequence
        self._backlog = Backlog(functools.partial(seconds_on_leader, context.cluster.log))
        record = context.records.current
        if (settled := parse_position(record.settled.gtid)) is not None and record.settled_at:
            away = max(0.0, time.time() - record.settled_at)
            self._backlog.note_committed(trio.current_time() - away, settled.sequence)

    def measure(self) -> None:
        """Take a sample; one is due about every second."""
        cluster, now = self._context.cluster, trio.current_time()
        # The log of a member that was away is behind too. One that hears nobody learns of no commit.
        told = [peer.notice.committed_sequence for peer in cluster.peers()]
        if told or cluster.is_leader:
            self._backlog.note_committed(now, max([self._committed.value, *told]))
        self._backlog.note_applied(now, self._applied(), locked=self._context.held_up.lasts)

    def seconds(self) -> tuple[float | None, float | None]:
        """Return the lag, and the time that the server needs to catch up; None while it is no replica."""
        applied, now = self._applied(), trio.current_time()
        if applied is None:
            return None, None
        groups = max(self._committed.value, self._backlog.committed_sequence) - applied.sequence
        if groups <= 0:
            return 0.0, 0.0
        entries = max(groups, self._context.cluster.log.commit_index - applied.log_index)
        return (
            round(self._backlog.lag_seconds(now, applied.sequence), 3),
            round(self._backlog.catch_up_seconds(now, applied, entries), 3),
        )

    def _applied(self) -> Applied | None:
        sequence, log = self._applied_sequence(), self._context.cluster.log
        if sequence is None:
            return None
        return Applied(sequence, log.find_sequence(sequence) or log.first_index)


class Condition:
    """Changed by the lifecycle's steps, read by everybody.

    Attributes:
        changes: notified when the state, writability or what is applied moves.
        state: what the running step has set; others see `reported_state`.
        reason: why the server does not serve; others see `reported_reason`.
        failure: why the last step came to nothing, until the server serves again.
        failed_starts: how many starts in a row have failed for what may be the data's fault.
        failed_recoveries: how many recoveries in a row have failed.
        tenure: the term of which this MariaDB is the primary; None: it is none.
        writable_term: the term in which it takes writes; 0: it takes none.
        ending: it takes them for a moment yet, so that open transactions can end, but no new ones.
        tracker: knows what the replica has applied; None before the first time as a replica.
        committed: the GTID sequence of the newest group that this node knows to be committed.
        retiring: this member is about to stop.
        replaying: it leads, and goes on with doubtful data since nobody has better.
        lag: measures how far the replica is behind.
    """

    def __init__(self, context: DatabaseContext, versions: VersionRules, clone_need: Cloning) -> None:
        self.changes = Changes()
        self.state = DatabaseState.STOPPED
        self.reason = ""
        self.failure = ""
        self.failed_starts = self.failed_recoveries = 0
        self.tenure: int | None = None
        self.writable_term = 0
        self.ending = False
        self.tracker: AppliedTracker | None = None
        self.committed = CommittedSequence(context.cluster.log)
        self.retiring = self.replaying = False
        self.lag = ReplicaLag(
            context,
            self.committed,
            lambda: self.applied_sequence if self.state is DatabaseState.REPLICA else None,
        )
        self._unconfirmed_sequence: int | None = None
        self._context = context
        self._versions = versions
        self._clone_need = clone_need

    def become(self, state: DatabaseState, reason: str = "") -> None:
        """Enter a state, and let everybody know when it is another one."""
        if state in SERVING:
            self.failure = ""
        if (state, reason) != (self.state, self.reason):
            self.state, self.reason = state, reason
            self.publish()

    def serve_unconfirmed(self, sequence: int | None) -> None:
        """Let clients read, while recovery waits for the log, data at this GTID sequence; None: no longer."""
        if sequence != self._unconfirmed_sequence:
            self._unconfirmed_sequence = sequence
            self.publish()

    def need_clone(self, needed: CloneNeeded) -> None:
        """Only a copy of a peer's data helps."""
        self._clone_need.need(needed)
        self.become(DatabaseState.CLONE_NEEDED, str(needed))

    def publish(self) -> None:
        """Send the notice to the peers, and wake who waits for changes."""
        self._context.cluster.publish(self.notice())
        self.changes.notify()

    @property
    def reported_state(self) -> DatabaseState:
        """The state for others: a replica that must not apply what is next in the log is none."""
        outdated = self.state is DatabaseState.REPLICA and self._versions.outdated
        return DatabaseState.RECOVERING if outdated else self.state

    @property
    def reported_reason(self) -> str:
        """Why it is not serving; empty when it is."""
        needed = self._versions.needs_version(self.state)
        return self._versions.why(needed) if needed else self.reason

    @property
    def writable(self) -> bool:
        """Whether this MariaDB takes writes: caught up, capturing, and primary of the current term."""
        cluster, term = self._context.cluster, self.writable_term
        return term != 0 and term == cluster.term and cluster.is_leader

    @property
    def serving(self) -> bool:
        """Whether clients may use this MariaDB, if only for reads."""
        if self._unconfirmed_sequence is not None:
            return True
        return self.reported_state in {*SERVING, DatabaseState.PROMOTING}

    @property
    def applied_sequence(self) -> int:
        """The GTID sequence that this MariaDB has applied; a primary has what was committed."""
        if self.state is DatabaseState.PRIMARY:
            return self.committed.value
        if self._unconfirmed_sequence is not None:
            return self._unconfirmed_sequence
        if self._clone_need.needed is not None:
            return self._clone_need.worth.sequence
        return self.tracker.applied_sequence if self.tracker else 0

    def notice(self) -> MemberNotice:
        """What this member reports of its database to its peers."""
        context = self._context
        cluster, database, record = context.cluster, context.database, context.records.current
        process_id = database.process_id
        # The process may be gone a moment before its role has noticed.
        gone = process_id == 0 and self.serving
        worth = self._clone_need.worth
        lag_seconds, catch_up_seconds = self.lag.seconds()
        return MemberNotice(
            state=DatabaseState.STOPPED if gone else self.reported_state,
            writable=self.writable,
            term=self.writable_term,
            ending=self.ending,
            applied_sequence=self.applied_sequence,
            applied_index=cluster.log.find_sequence(self.applied_sequence) or 0,
            committed_sequence=self.committed.value,
            lag_seconds=lag_seconds,
            catch_up_seconds=catch_up_seconds,
            settled_index=record.settled.index,
            reason=self._explanation(),
            doubt=worth.doubt,
            salvage=worth.salvage,
            lineage=record.lineage,
            clone=self._clone_need.progress,
            server_version=database.version,
            needs_version=self._versions.needs_version(self.state),
            retiring=self.retiring,
            time_zone=database.time_zone,
            process_id=process_id,
            lock=context.held_up.notice(),
        )

    def _explanation(self) -> str:
        """Why the server does not serve, or what it waits for, with what went wrong at the last attempt."""
        reason = self.reported_reason or self._context.database.waits.text
        if not self.failure or self.failure in reason:
            return reason
        return f"{reason}; the last attempt failed: {self.failure}" if reason else self.failure
