"""This module decides from a recovery's evidence where a server's data stands, or that it needs a clone.

A wrong position means silent data loss, so every doubt ends in a repair or a clone; `doubt` decides between
them. The module does no I/O. "Recovery" in `replication/DESIGN.md` explains the evidence.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum
from typing import Protocol

from wolfscale.mysql.binlog.gtid import Gtid, parse_gtid
from wolfscale.replication.mariadb.binlog_files import BinlogPosition, order
from wolfscale.replication.recovery.node_record import CleanStop, DataState, NodeRecord, TailEvidence
from wolfscale.replication.recovery.scope import Traces


class CloneReason(StrEnum):
    """A clone reason explains why a server's data must be replaced by a peer's."""

    NO_DATA = "no data"
    """The server has no data, or the creation or clone of its data did not finish."""
    DIVERGED = "diverged"
    """The server's data holds a change that the log does not have."""
    TOO_FAR_BEHIND = "too far behind"
    """The log no longer holds the next group that the server needs."""
    UNSETTLED = "unsettled"
    """A non-transactional statement may be half done in the server's data."""
    UNUSABLE = "unusable"
    """The server does not start on its data."""


REPAIRABLE = frozenset({CloneReason.UNSETTLED, CloneReason.DIVERGED})
"""For these reasons a repair may take the place of the clone."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Position:
    """A position is the last group in a server's data: all groups up to it are complete, and none follow.

    Attributes:
        gtid: the last group's GTID; None if the data has no group.
        index: the log index of that group's last fragment; 0 if there is no group.
    """

    gtid: Gtid | None = None
    index: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class CloneNeeded:
    """The server's data cannot be used until it is repaired, or replaced by a clone.

    Attributes:
        reason: the rule that rejects the data.
        detail: a description of the evidence, for operators.
        position: the best guess of the data's position; used only if no member has better data.
        gap: true if the log no longer holds all groups after that position.
        conflicts: true if a group of the log could not be applied to the data.
        exact: true if the position is certain, so that only what the evidence names is in doubt.
        hindered: true if something else than the data, such as a full disk, keeps the server from starting.
        evidence: the recovery's result, if the data may be repaired; the server is then still running.
    """

    reason: CloneReason
    detail: str
    position: Gtid | None = None
    gap: bool = False
    conflicts: bool = False
    exact: bool = False
    hindered: bool = False
    evidence: Recovery | None = None

    def __str__(self) -> str:
        return f"{self.reason}: {self.detail}"


@dataclass(frozen=True, slots=True, kw_only=True)
class LogBehind:
    """This node's log does not reach far enough yet; decide again when more of it is committed.

    Attributes:
        detail: a description of what the decision waits for.
        committed: the data's position if all of the data is known to be committed, so that clients may read
            it meanwhile; otherwise None.
    """

    detail: str
    committed: Gtid | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Recovery:
    """A recovery result holds the evidence from which the server's position is decided.

    Attributes:
        data: the state of the data directory.
        last_binlog: InnoDB's "last binlog file ... position ..."; None when no boot has printed it.
        replicated: the data's `gtid_slave_pos`, which is exact for everything that was replicated.
        tail: the contents of the server's own binlog after the checkpointed position; a torn or lost binlog
            shows fewer groups than there were.
        boot_group: a group that the server wrote by itself while it booted.
        clean_stop: the position at which the server was shut down cleanly, if it was.
        marker_term: the term in the heartbeat row, which is the first row that a primary commits; None if the
            row was not read.
        own_primary_term: true if the server was primary under this same node process, so that there has been
            no power cut since.
        traces: what the files of a former primary show to have changed after the checkpointed position.
        prepared_xa: true if the server has a prepared XA transaction.
    """

    data: DataState = DataState.PRESENT
    last_binlog: BinlogPosition | None = None
    replicated: Gtid | None = None
    tail: TailEvidence = field(default_factory=TailEvidence)
    boot_group: Gtid | None = None
    clean_stop: CleanStop | None = None
    marker_term: int | None = None
    own_primary_term: bool = False
    traces: Traces = field(default_factory=Traces)
    prepared_xa: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class LogGroup:
    """A log group describes one complete event group in the log.

    Attributes:
        gtid: the group's GTID.
        index: the log index of the group's last fragment.
        transactional: true if the group is an ordinary InnoDB transaction.
        end: the group's end in the binlog of the primary that wrote it.
    """

    gtid: Gtid
    index: int
    transactional: bool
    end: BinlogPosition


class LogEvidence(Protocol):
    """The recovery decision queries the log through this protocol; only `holds` sees uncommitted entries."""

    @property
    def first_index(self) -> int:
        """Return the index of the oldest entry in the log, which is 1 if none was ever dropped."""

    @property
    def complete(self) -> bool:
        """Return whether this node has committed all that the cluster had committed when it was asked."""

    def find(self, gtid: Gtid) -> int | None:
        """Return the index of the committed group with exactly this GTID."""

    def holds(self, sequence: int) -> bool:
        """Return whether this node's log has a group with this sequence number, committed or not."""

    def oldest_sequence(self) -> int | None:
        """Return the sequence number of the oldest committed group in the log."""

    def newest_sequence(self) -> int | None:
        """Return the sequence number of the last committed group."""

    def groups_of_term(self, term: int, after: int) -> Sequence[LogGroup]:
        """Return the groups that the primary of a term wrote, after an index, in order."""

    def last_transactional(self, term: int, index: int) -> LogGroup | None:
        """Return the newest transactional group that the primary of a term wrote at or below an index."""


Outcome = Position | CloneNeeded | LogBehind


def decide(recovery: Recovery, record: NodeRecord, log: LogEvidence) -> Outcome:
    """Return the data's position, or that the data needs a clone, or that the log must catch up first.

    Args:
        recovery: the evidence that the recovery found.
        record: the node record after the recovery.
        log: the committed log.
    """
    outcome = _decide(recovery, record, log)
    if isinstance(outcome, CloneNeeded):
        # Data that lacks the rows of a table is of no more use as a last resort than data without its log.
        half_done = record.repair is not None and record.repair.half_done
        gap = has_gap(outcome.position, log)
        if gap and outcome.reason in REPAIRABLE:
            detail = f"{outcome.detail}; it cannot be repaired: the log no longer has what it lacks"
            outcome = replace(outcome, detail=detail)
        return replace(outcome, gap=half_done or gap)
    return outcome


def has_gap(position: Gtid | None, log: LogEvidence) -> bool:
    """Return whether the log has dropped any group that follows a position."""
    if log.first_index == 1:
        return False
    oldest = log.oldest_sequence()
    return position is None or oldest is None or position.sequence < oldest


def _decide(recovery: Recovery, record: NodeRecord, log: LogEvidence) -> Outcome:
    if recovery.data is not DataState.PRESENT:
        return CloneNeeded(reason=CloneReason.NO_DATA, detail=f"the data directory is {recovery.data}")
    if record.differs or record.taken:
        taken = "it was applying the log while its data was in doubt, and stopped before the end"
        placed = _parse(record.placed.gtid) if record.placed else None
        is_known = record.placed is not None or recovery.replicated is not None
        return CloneNeeded(
            reason=CloneReason.DIVERGED if record.differs else CloneReason.UNSETTLED,
            detail=record.differs or taken,
            position=placed or latest(recovery.replicated, _parse(record.settled.gtid)),
            conflicts=bool(record.differs),
            exact=record.repair is not None and is_known and not recovery.tail.own_change,
        )
    if record.placed is not None:
        return _locate(_parse(record.placed.gtid), log)
    if recovery.clean_stop is not None:
        return _locate(latest(recovery.replicated, _parse(record.settled.gtid)), log)
    groups = log.groups_of_term(record.tenure.term, record.settled.index) if record.tenure else ()
    committed = _engine_position(recovery, record, groups, log)
    guess = latest(
        recovery.replicated,
        _parse(record.settled.gtid),
        committed.position if isinstance(committed, CloneNeeded) else None,
        committed if isinstance(committed, Gtid) else None,
    )
    doubt = _doubt(recovery, record, groups, exact=isinstance(committed, Gtid))
    if doubt is not None:
        uncertain = isinstance(committed, CloneNeeded | LogBehind) or recovery.tail.own_change
        exact = not (uncertain or _lost_position(recovery, record, exact=isinstance(committed, Gtid)))
        return CloneNeeded(reason=CloneReason.UNSETTLED, detail=doubt, position=guess, exact=exact)
    if recovery.tail.own_change:
        return CloneNeeded(
            reason=CloneReason.DIVERGED,
            detail=f"the server wrote {recovery.tail.own_change} by itself while it was a replica",
            position=guess,
        )
    if isinstance(committed, CloneNeeded):
        return CloneNeeded(reason=committed.reason, detail=committed.detail, position=guess)
    if isinstance(committed, LogBehind):
        return committed
    if record.tenure is not None and not log.complete:
        # A non-transactional group may be in the part of the log that is not yet known to be committed. The
        # binlog showed none, which rules that out only if the binlog was complete. A power cut can take the
        # same groups from the binlog and from this node's log, while other nodes have them.
        shown = latest(guess, _parse(record.tenure.start))
        all_shown = not log.holds(max(recovery.tail.last_sequence, shown.sequence if shown else 0) + 1)
        if not (all_shown and recovery.own_primary_term):
            detail = f"the whole log of term {record.tenure.term} must be known"
            return LogBehind(detail=detail, committed=guess if all_shown else None)
    return _locate(guess, log)


def _doubt(recovery: Recovery, record: NodeRecord, groups: Sequence[LogGroup], *, exact: bool) -> str | None:
    if record.unsettled is not None:
        return f"it was executing {record.unsettled.gtid}, which is DDL or another non-transactional change"
    if record.intent and not _left_no_trace(recovery, record):
        return f"a DDL-in-progress marker is set: {record.intent}"
    for group in groups:
        if not group.transactional:
            return f"{group.gtid} in the log is a non-transactional change after the last checkpoint"
    if recovery.tail.first_not_plain:
        return (
            f"{recovery.tail.first_not_plain} in its binlog is a non-transactional change after the last "
            "checkpoint"
        )
    if recovery.tail.half_changed:
        return (
            f"a statement may have changed a part of {recovery.tail.half_changed}, which has no transactions"
        )
    if _lost_position(recovery, record, exact=exact):
        return "its replication position is gone: it ended while that was being set"
    if recovery.boot_group is not None:
        return f"it finished something by itself during its start ({recovery.boot_group})"
    is_primary = record.tenure is not None
    if any(each.draft or (is_primary and (each.xid or each.may_drop)) for each in recovery.tail.interrupted):
        return "its crash recovery has undone or finished a statement"
    return None


def _left_no_trace(recovery: Recovery, record: NodeRecord) -> bool:
    """Return whether the statements under the DDL marker, such as CALL, have changed InnoDB rows at most."""
    marked = record.intent_scope
    if marked is None or marked.named.definitions or record.tenure is None:
        return False
    return recovery.traces == Traces() and not (recovery.tail.has_ddl or recovery.prepared_xa)


def _lost_position(recovery: Recovery, record: NodeRecord, *, exact: bool) -> bool:
    # An exact position from InnoDB is enough: nothing before a primary's last commit can be missing.
    return recovery.replicated is None and _had_position(record) and not exact


def _had_position(record: NodeRecord) -> bool:
    """Return whether the node record shows that `gtid_slave_pos` should not be empty.

    MariaDB sets the position by emptying its table and filling it again, so a crash in between leaves none.
    The checkpointed position may then be older than the data.
    """
    if record.tenure is not None:
        return bool(record.tenure.start)
    # A clone of a primary takes its position from the backup, and has no log index recorded yet.
    return record.settled.index > 0


def _engine_position(
    recovery: Recovery, record: NodeRecord, groups: Sequence[LogGroup], log: LogEvidence
) -> Gtid | CloneNeeded | LogBehind | None:
    """Return the last group that InnoDB committed in the server's own term as primary.

    None means that InnoDB has no such group beyond the other known positions.
    """
    primary_term, last = record.tenure, recovery.last_binlog
    if primary_term is None:
        return None
    checkpointed = record.settled
    checkpointed_here = checkpointed.binlog is not None and _term(checkpointed.gtid) == primary_term.term
    # A later file name than this primary could have written came with a clone of another server.
    unreported = last is None or order(last.file)[0] > order(primary_term.binlog.file)[0]
    unmarked = recovery.marker_term not in {None, primary_term.term} and not checkpointed_here
    if unmarked and (unreported or not record.own_names):
        return None  # the primary committed nothing in this term, not even the heartbeat row
    if last is None or unreported:
        if groups or recovery.tail.groups:
            return CloneNeeded(
                reason=CloneReason.UNSETTLED,
                detail=(
                    "InnoDB did not report its last commit, and the server had written transactions after "
                    "the last checkpoint"
                ),
            )
        return None
    if _key(last) <= _key(primary_term.binlog):
        if checkpointed_here:
            return _contradiction(last, record)
        return None  # the primary committed nothing in this term, not even the heartbeat row
    for group in groups:
        if group.end == last:
            return group.gtid
    if checkpointed_here and checkpointed.binlog is not None and _key(last) <= _key(checkpointed.binlog):
        # Non-transactional groups do not advance InnoDB's position, so it may be behind the record.
        transactional = log.last_transactional(primary_term.term, checkpointed.index)
        if transactional is not None and _key(transactional.end) > _key(last):
            return _contradiction(last, record)
        return None
    found = f"InnoDB committed a group that ends at {last.file}:{last.offset}"
    if not log.complete:
        # Clients must not read this data: KILL and shutdown make InnoDB commit what no majority has stored.
        return LogBehind(detail=f"{found}, which a majority has yet to confirm")
    detail = f"{found}, which the log does not hold"
    # InnoDB commits in binlog order, so it has all earlier groups that the log holds.
    before = [group.gtid for group in groups if _key(group.end) < _key(last)]
    return CloneNeeded(reason=CloneReason.DIVERGED, detail=detail, position=before[-1] if before else None)


def _contradiction(last: BinlogPosition, record: NodeRecord) -> CloneNeeded:
    return CloneNeeded(
        reason=CloneReason.UNSETTLED,
        detail=(
            f"InnoDB reports {last.file}:{last.offset}, which is before the checkpoint at "
            f"{record.settled.gtid}"
        ),
    )


def _locate(gtid: Gtid | None, log: LogEvidence) -> Outcome:
    if gtid is None:
        if log.first_index > 1:
            return CloneNeeded(
                reason=CloneReason.TOO_FAR_BEHIND,
                detail="the data is empty and the log no longer begins at 1",
            )
        return Position()
    index = log.find(gtid)
    if index is not None:
        return Position(gtid=gtid, index=index)
    oldest, newest = log.oldest_sequence(), log.newest_sequence()
    if not log.complete and (newest is None or newest < gtid.sequence):
        known = f"is confirmed up to sequence {newest}" if newest is not None else "is not confirmed yet"
        # A node forgets the commit index when it stops. But a replica is only given what is committed, and
        # only that is checkpointed.
        return LogBehind(detail=f"the data is at {gtid}, and the log here {known}", committed=gtid)
    if log.first_index > 1 and (oldest is None or gtid.sequence < oldest):
        return CloneNeeded(
            reason=CloneReason.TOO_FAR_BEHIND,
            detail=f"the data is at {gtid}, and the log begins at sequence {oldest}",
            position=gtid,
        )
    return CloneNeeded(
        reason=CloneReason.DIVERGED,
        detail=f"the data is at {gtid}, which is not in the log",
        position=gtid,
    )


def latest(*positions: Gtid | None) -> Gtid | None:
    """Return the GTID with the highest sequence number, or None if no position is known."""
    known = [position for position in positions if position is not None]
    return max(known, key=lambda gtid: gtid.sequence, default=None)


def _parse(text: str) -> Gtid | None:
    return parse_gtid(text) if text else None


def _term(text: str) -> int:
    gtid = _parse(text)
    return gtid.server_id if gtid else 0


def _key(position: BinlogPosition) -> tuple[str, int, int]:
    return (*order(position.file), position.offset)
