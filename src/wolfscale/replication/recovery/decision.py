"""Decides from what a recovery found where a server's data stands, or that only a clone helps. Pure.

The rules are the design's ("The life of a node's MariaDB", steps 1 and 2). A wrong position is silent
data loss, so every doubt ends in a clone.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum
from typing import Protocol

from wolfscale.mysql.binlog.gtid import Gtid, parse_gtid
from wolfscale.replication.mariadb.binlog_files import BinlogPosition, order
from wolfscale.replication.recovery.node_record import CleanStop, DataState, NodeRecord, TailEvidence


class CloneReason(StrEnum):
    """Why a server's data must be replaced by a peer's."""

    NO_DATA = "no data"
    """There is none, or a creation or clone did not come to its end."""
    DIVERGED = "diverged"
    """It holds something that the log does not."""
    TOO_FAR_BEHIND = "too far behind"
    """The log no longer holds what comes next."""
    UNSETTLED = "unsettled"
    """A statement that is no plain transaction may be half done in it."""
    UNUSABLE = "unusable"
    """The server does not start on it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Position:
    """Where the data stands: everything up to this group is in it, whole, and nothing else.

    Attributes:
        gtid: the last group; None: none.
        index: log index of that group's last fragment; 0 when there is none.
    """

    gtid: Gtid | None = None
    index: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class CloneNeeded:
    """The data cannot be used.

    Attributes:
        reason: which rule says so.
        detail: what was found, for people.
        position: the best guess of where it stands; only for the case that no member is any better.
        gap: the log no longer holds all that comes after the position.
        conflicts: a group of the log could not be applied to it.
    """

    reason: CloneReason
    detail: str
    position: Gtid | None = None
    gap: bool = False
    conflicts: bool = False

    def __str__(self) -> str:
        return f"{self.reason}: {self.detail}"


@dataclass(frozen=True, slots=True, kw_only=True)
class LogBehind:
    """The log of this node does not reach as far yet: ask again when more of it is committed.

    Attributes:
        detail: what is waited for.
        committed: where the data stands, if all of it is known to be committed, so that it may be read
            meanwhile; None: that is not known.
    """

    detail: str
    committed: Gtid | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Recovery:
    """What a recovery found.

    Attributes:
        data: what the data directory is worth.
        last_binlog: InnoDB's "last binlog file ... position ..."; None when no boot has printed it.
        replicated: gtid_slave_pos of the data; exact for everything that was replicated.
        tail: what the server's own binlog had after the settled record; a torn or lost binlog shows fewer
            groups than there were.
        boot_group: a group that the server wrote by itself while it booted.
        clean_stop: the server had been stopped in good order, and where.
        marker_term: term of the marker row in the data, which is the first that a primary commits; None when
            nobody asked.
        own_tenure: the server was primary under this very process of the node, so no power cut has come
            since.
    """

    data: DataState = DataState.PRESENT
    last_binlog: BinlogPosition | None = None
    replicated: Gtid | None = None
    tail: TailEvidence = field(default_factory=TailEvidence)
    boot_group: Gtid | None = None
    clean_stop: CleanStop | None = None
    marker_term: int | None = None
    own_tenure: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class LogGroup:
    """One complete event group in the log.

    Attributes:
        gtid: its GTID.
        index: log index of its last fragment.
        plain: whether it is a plain InnoDB transaction.
        end: where it ends in the binlog of the primary that wrote it.
    """

    gtid: Gtid
    index: int
    plain: bool
    end: BinlogPosition


class LogEvidence(Protocol):
    """What the decision asks of the log; of its committed part, but for `holds`."""

    @property
    def first_index(self) -> int:
        """Index of the oldest entry that is kept; 1 when none was ever dropped."""

    @property
    def complete(self) -> bool:
        """Whether everything that the cluster had committed when it was asked is committed here too."""

    def find(self, gtid: Gtid) -> int | None:
        """Return the index of the committed group with exactly this GTID."""

    def holds(self, sequence: int) -> bool:
        """Whether a group with this sequence number is here, committed or not."""

    def oldest_sequence(self) -> int | None:
        """Return the sequence number of the first committed group that is kept."""

    def newest_sequence(self) -> int | None:
        """Return the sequence number of the last committed group."""

    def tenure_groups(self, term: int, after: int) -> Sequence[LogGroup]:
        """Return the groups that the primary of a term wrote, after an index, in order."""

    def last_plain(self, term: int, index: int) -> LogGroup | None:
        """Return the newest plain group of that primary at or below an index."""


Outcome = Position | CloneNeeded | LogBehind


def decide(recovery: Recovery, record: NodeRecord, log: LogEvidence) -> Outcome:
    """Return where the data stands, that it must be cloned, or that the log must be waited for.

    Args:
        recovery: what the recovery found.
        record: the node's record after it.
        log: the committed log.
    """
    outcome = _decide(recovery, record, log)
    if isinstance(outcome, CloneNeeded):
        return replace(outcome, gap=has_gap(outcome.position, log))
    return outcome


def has_gap(position: Gtid | None, log: LogEvidence) -> bool:
    """Whether the log no longer holds all that comes after a position."""
    if log.first_index == 1:
        return False
    oldest = log.oldest_sequence()
    return position is None or oldest is None or position.sequence < oldest


def _decide(recovery: Recovery, record: NodeRecord, log: LogEvidence) -> Outcome:
    if recovery.data is not DataState.PRESENT:
        return CloneNeeded(reason=CloneReason.NO_DATA, detail=f"the data directory is {recovery.data}")
    if record.differs or record.taken:
        taken = "it was given the log although it was in doubt, and ended before it had all of it"
        placed = _parse(record.placed.gtid) if record.placed else None
        return CloneNeeded(
            reason=CloneReason.DIVERGED if record.differs else CloneReason.UNSETTLED,
            detail=record.differs or taken,
            position=placed or latest(recovery.replicated, _parse(record.settled.gtid)),
            conflicts=bool(record.differs),
        )
    if record.placed is not None:
        return _locate(_parse(record.placed.gtid), log)
    if recovery.clean_stop is not None:
        return _locate(latest(recovery.replicated, _parse(record.settled.gtid)), log)
    groups = log.tenure_groups(record.tenure.term, record.settled.index) if record.tenure else ()
    committed = _engine_position(recovery, record, groups, log)
    guess = latest(
        recovery.replicated,
        _parse(record.settled.gtid),
        committed.position if isinstance(committed, CloneNeeded) else None,
        committed if isinstance(committed, Gtid) else None,
    )
    doubt = _doubt(recovery, record, groups, exact=isinstance(committed, Gtid))
    if doubt is not None:
        return CloneNeeded(reason=CloneReason.UNSETTLED, detail=doubt, position=guess)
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
        # A group that is no plain transaction may stand in the part that is not known to be committed yet.
        # The binlog, which showed none, rules that out if it was whole. A power cut can take the same groups
        # from the binlog and from this node's log, while other nodes have them.
        shown = latest(guess, _parse(record.tenure.start))
        all_shown = not log.holds(max(recovery.tail.last_sequence, shown.sequence if shown else 0) + 1)
        if not (all_shown and recovery.own_tenure):
            detail = f"the whole log of term {record.tenure.term} must be known"
            return LogBehind(detail=detail, committed=guess if all_shown else None)
    return _locate(guess, log)


def _doubt(recovery: Recovery, record: NodeRecord, groups: Sequence[LogGroup], *, exact: bool) -> str | None:
    if record.unsettled is not None:
        return f"it was executing {record.unsettled.gtid}, which is no plain transaction"
    if record.intent:
        return f"the intent mark stands: {record.intent}"
    for group in groups:
        if not group.plain:
            return f"{group.gtid} in the log is no plain transaction and not settled"
    if recovery.tail.first_not_plain:
        return f"{recovery.tail.first_not_plain} in its binlog is no plain transaction and not settled"
    if recovery.tail.half_changed:
        return (
            f"a statement may have changed a part of {recovery.tail.half_changed}, which has no transactions"
        )
    # Before what a primary committed last nothing can be missing.
    if recovery.replicated is None and _had_position(record) and not exact:
        return "its replication position is gone: it ended while that was being set"
    if recovery.boot_group is not None:
        return f"it finished something by itself while it booted ({recovery.boot_group})"
    return None


def _had_position(record: NodeRecord) -> bool:
    """Whether `gtid_slave_pos` cannot be empty by right.

    MariaDB sets it by emptying its table and filling it again; a server that ends in between has nothing.
    What was settled may be older than the data then.
    """
    if record.tenure is not None:
        return bool(record.tenure.start)
    # A copy of a primary's data knows its position from the backup; no place in the log is recorded yet.
    return record.settled.index > 0


def _engine_position(
    recovery: Recovery, record: NodeRecord, groups: Sequence[LogGroup], log: LogEvidence
) -> Gtid | CloneNeeded | LogBehind | None:
    """The last group of its own tenure that InnoDB committed; None: none beyond the other positions."""
    tenure, last = record.tenure, recovery.last_binlog
    if tenure is None:
        return None
    settled = record.settled
    settled_here = settled.binlog is not None and _term(settled.gtid) == tenure.term
    # A later name than this tenure could write to came with a copy of another server's data.
    untold = last is None or order(last.file)[0] > order(tenure.binlog.file)[0]
    unmarked = recovery.marker_term not in {None, tenure.term} and not settled_here
    if unmarked and (untold or not record.own_names):
        return None  # nothing was committed in this tenure, not even the marker row
    if last is None or untold:
        if groups or recovery.tail.groups:
            return CloneNeeded(
                reason=CloneReason.UNSETTLED,
                detail="InnoDB did not say how far it had committed, and it had written groups that are not "
                "settled",
            )
        return None
    if _key(last) <= _key(tenure.binlog):
        if settled_here:
            return _contradiction(last, record)
        return None  # nothing was committed in this tenure, not even the marker row
    for group in groups:
        if group.end == last:
            return group.gtid
    if settled_here and settled.binlog is not None and _key(last) <= _key(settled.binlog):
        # Groups that are not plain move no position in InnoDB, so it may rightly be behind the record.
        plain = log.last_plain(tenure.term, settled.index)
        if plain is not None and _key(plain.end) > _key(last):
            return _contradiction(last, record)
        return None
    found = f"InnoDB committed a group that ends at {last.file}:{last.offset}"
    if not log.complete:
        # Not to be read: KILL and a shutdown have InnoDB commit what no majority has stored.
        return LogBehind(detail=f"{found}, which a majority has yet to confirm")
    detail = f"{found}, which the log does not hold"
    # InnoDB commits in the binlog's order, so it has what the log holds of before.
    before = [group.gtid for group in groups if _key(group.end) < _key(last)]
    return CloneNeeded(reason=CloneReason.DIVERGED, detail=detail, position=before[-1] if before else None)


def _contradiction(last: BinlogPosition, record: NodeRecord) -> CloneNeeded:
    return CloneNeeded(
        reason=CloneReason.UNSETTLED,
        detail=f"InnoDB says {last.file}:{last.offset}, which is before the settled {record.settled.gtid}",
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
        # only that is settled.
        return LogBehind(detail=f"the data stands at {gtid}, and the log here {known}", committed=gtid)
    if log.first_index > 1 and (oldest is None or gtid.sequence < oldest):
        return CloneNeeded(
            reason=CloneReason.TOO_FAR_BEHIND,
            detail=f"the data stands at {gtid}, the log begins at sequence {oldest}",
            position=gtid,
        )
    return CloneNeeded(
        reason=CloneReason.DIVERGED,
        detail=f"the data stands at {gtid}, which is not in the log",
        position=gtid,
    )


def latest(*positions: Gtid | None) -> Gtid | None:
    """Return the last of some positions; None where none is known."""
    known = [position for position in positions if position is not None]
    return max(known, key=lambda gtid: gtid.sequence, default=None)


def _parse(text: str) -> Gtid | None:
    return parse_gtid(text) if text else None


def _term(text: str) -> int:
    gtid = _parse(text)
    return gtid.server_id if gtid else 0


def _key(position: BinlogPosition) -> tuple[str, int, int]:
    return (*order(position.file), position.offset)
