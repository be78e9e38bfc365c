"""The decision after a recovery, row by row: where the data stands, or why it must be cloned."""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.replication.mariadb.binlog_files import BinlogPosition
from wolfscale.replication.recovery.decision import (
    CloneNeeded,
    CloneReason,
    LogBehind,
    LogGroup,
    Outcome,
    Position,
    Recovery,
    decide,
)
from wolfscale.replication.recovery.node_record import (
    CheckpointedPosition,
    CleanStop,
    DataState,
    NodeRecord,
    Placed,
    PrimaryTerm,
    TailEvidence,
    UncheckpointedMark,
)

FILE = "binlog-000007.000001"
START = BinlogPosition(file=FILE, offset=300)
COPIED = BinlogPosition(file="binlog-000010.000001", offset=710)


@dataclass
class FakeLog:
    """A log of groups of 100 bytes each in the primary's binlog: group n ends at n * 100."""

    groups: list[LogGroup]
    first_index: int = 1
    complete: bool = True
    committed: int = field(default=1 << 60)

    def _known(self) -> list[LogGroup]:
        return [group for group in self.groups if self.first_index <= group.index <= self.committed]

    def find(self, gtid: Gtid) -> int | None:
        return next((group.index for group in self._known() if group.gtid == gtid), None)

    def holds(self, sequence: int) -> bool:
        return any(group.gtid.sequence == sequence for group in self.groups)

    def oldest_sequence(self) -> int | None:
        return self._known()[0].gtid.sequence if self._known() else None

    def newest_sequence(self) -> int | None:
        return self._known()[-1].gtid.sequence if self._known() else None

    def groups_of_term(self, term: int, after: int) -> Sequence[LogGroup]:
        return [group for group in self._known() if group.index > after and group.gtid.server_id == term]

    def last_transactional(self, term: int, index: int) -> LogGroup | None:
        found = [
            g for g in self._known() if g.index <= index and g.gtid.server_id == term and g.transactional
        ]
        return found[-1] if found else None


def _gtid(sequence: int, term: int = 7) -> Gtid:
    return Gtid(domain=0, server_id=term, sequence=sequence)


def _end(sequence: int) -> BinlogPosition:
    return BinlogPosition(file=FILE, offset=sequence * 100)


def _group(sequence: int, *, term: int = 7, transactional: bool = True) -> LogGroup:
    return LogGroup(
        gtid=_gtid(sequence, term), index=sequence * 2, transactional=transactional, end=_end(sequence)
    )


def _log(*non_transactional: int, last: int = 12) -> FakeLog:
    """Groups 1 to 3 of term 5, which ended long ago, then those of term 7."""
    old = [_group(n, term=5) for n in range(1, 4)]
    return FakeLog([*old, *(_group(n, transactional=n not in non_transactional) for n in range(4, last + 1))])


def _settled(sequence: int, term: int = 7) -> CheckpointedPosition:
    return CheckpointedPosition(gtid=str(_gtid(sequence, term)), index=sequence * 2, binlog=_end(sequence))


PRIMARY = NodeRecord(
    data=DataState.PRESENT, tenure=PrimaryTerm(term=7, binlog=START), recovering=True, settled=_settled(8)
)
REPLICA = NodeRecord(
    data=DataState.PRESENT, recovering=True, settled=CheckpointedPosition(gtid="0-7-8", index=16), tenure=None
)


def _primary(**changes: object) -> NodeRecord:
    return msgspec.structs.replace(PRIMARY, **changes)


def _replica(**changes: object) -> NodeRecord:
    return msgspec.structs.replace(REPLICA, **changes)


def _stands_at(sequence: int, term: int = 7) -> Position:
    return Position(gtid=_gtid(sequence, term), index=sequence * 2)


def _recovered(last: int | None = None, replicated: int | None = None, **tail: object) -> Recovery:
    return Recovery(
        last_binlog=_end(last) if last else None,
        replicated=_gtid(replicated, 5) if replicated else None,
        tail=msgspec.structs.replace(TailEvidence(), **tail),
    )


ROWS: dict[str, tuple[Recovery, NodeRecord, FakeLog, Outcome | CloneReason | type[LogBehind]]] = {
    "primary: what InnoDB names last is in the log": (
        _recovered(last=10, replicated=3), _primary(), _log(), _stands_at(10),
    ),
    "primary: InnoDB names the settled group": (
        _recovered(last=8), _primary(), _log(), _stands_at(8),
    ),
    "primary: only groups that are not plain lie between InnoDB's and the settled one": (
        _recovered(last=6), _primary(), _log(7, 8), _stands_at(8),
    ),
    "primary: InnoDB is behind a plain group that was settled": (
        _recovered(last=6), _primary(), _log(8), CloneReason.UNSETTLED,
    ),
    "primary: nothing committed in this term, position of the replica it was": (
        Recovery(last_binlog=BinlogPosition(file="binlog-000006.000002", offset=900), replicated=_gtid(3, 5)),
        _primary(settled=CheckpointedPosition(gtid="0-5-3", index=6)),
        _log(last=3),
        _stands_at(3, 5),
    ),
    "primary: InnoDB names an earlier term although this one was settled": (
        Recovery(last_binlog=BinlogPosition(file="binlog-000006.000002", offset=900)),
        _primary(), _log(), CloneReason.UNSETTLED,
    ),
    "primary: InnoDB says nothing, and nothing came after the settled record": (
        _recovered(), _primary(settled=_settled(12)), _log(), _stands_at(12),
    ),
    "primary: InnoDB says nothing, and groups in the log are not settled": (
        _recovered(), _primary(), _log(), CloneReason.UNSETTLED,
    ),
    "primary: InnoDB says nothing, and groups in the binlog are not settled": (
        _recovered(groups=1), _primary(settled=_settled(12)), _log(), CloneReason.UNSETTLED,
    ),
    "primary: InnoDB committed what the log does not hold": (
        _recovered(last=13), _primary(), _log(), CloneReason.DIVERGED,
    ),
    "primary: InnoDB committed what the log does not hold yet": (
        _recovered(last=13), _primary(), replace(_log(), complete=False), LogBehind,
    ),
    "primary: the log is not known to its end": (
        _recovered(last=10), _primary(), replace(_log(), complete=False), LogBehind,
    ),
    "primary: a group that is not plain came after the settled record": (
        _recovered(last=10), _primary(), _log(11), CloneReason.UNSETTLED,
    ),
    "primary: the binlog shows a group that is not plain, not in the log": (
        _recovered(last=10, groups=3, first_not_plain="0-7-13"), _primary(), _log(), CloneReason.UNSETTLED,
    ),
    "primary: a table without transactions was changed after the settled record": (
        _recovered(last=10, half_changed="app.visits"), _primary(), _log(), CloneReason.UNSETTLED,
    ),
    "primary: the intent mark stands": (
        _recovered(last=10), _primary(intent="DDL"), _log(), CloneReason.UNSETTLED,
    ),
    "primary: groups of other primaries that are not plain do not matter": (
        _recovered(last=4, replicated=3),
        _primary(settled=CheckpointedPosition(gtid="0-5-3", index=6)),
        FakeLog([*_log(last=4).groups, _group(5, term=9, transactional=False)]),
        _stands_at(4),
    ),
    "replica: gtid_slave_pos": (
        _recovered(replicated=3), _replica(settled=CheckpointedPosition()), _log(), _stands_at(3, 5),
    ),
    "replica: the settled record is later than a copied gtid_slave_pos": (
        _recovered(replicated=3), _replica(), _log(), _stands_at(8),
    ),
    "replica: a group that is not plain was being executed": (
        _recovered(replicated=3),
        _replica(unsettled=UncheckpointedMark(gtid="0-7-9", index=18)),
        _log(),
        CloneReason.UNSETTLED,
    ),
    "replica: groups that are not plain after its position were never given to it": (
        _recovered(replicated=3), _replica(), _log(9, 10, 11), _stands_at(8),
    ),
    "replica: it ended while its position was being set": (
        _recovered(), _replica(), _log(), CloneReason.UNSETTLED,
    ),
    "primary: it ended while the position of the replica it was was being set": (
        _recovered(last=10), _primary(tenure=PrimaryTerm(term=7, binlog=START, start="0-5-3")), _log(),
        _stands_at(10),
    ),
    "primary: as before, and it had not committed anything": (
        # A power cut may have taken some of what it had applied as a replica.
        replace(_recovered(), marker_term=5),
        _primary(tenure=PrimaryTerm(term=7, binlog=START, start="0-5-3"), settled=CheckpointedPosition()),
        _log(), CloneReason.UNSETTLED,
    ),
    "primary: a power cut took what it had applied as a replica": (
        replace(_recovered(replicated=2), marker_term=5),
        _primary(tenure=PrimaryTerm(term=7, binlog=START, start="0-5-3"),
                 settled=CheckpointedPosition(gtid="0-5-1", index=2)),
        _log(), _stands_at(2, 5),
    ),
    "primary: InnoDB names a copied position, and nothing was committed in this term": (
        Recovery(last_binlog=COPIED, replicated=_gtid(3, 5), marker_term=5),
        _primary(settled=CheckpointedPosition(gtid="0-5-3", index=6)), _log(), _stands_at(3, 5),
    ),
    "primary: as before, the copied position is in a file of the same name": (
        Recovery(last_binlog=_end(4), replicated=_gtid(3, 5), marker_term=5),
        _primary(settled=CheckpointedPosition(gtid="0-5-3", index=6)), _log(), _stands_at(3, 5),
    ),
    "primary: InnoDB names a copied position, and all that was written is settled": (
        Recovery(last_binlog=COPIED, replicated=_gtid(3, 5), marker_term=7),
        _primary(settled=_settled(12)), _log(), _stands_at(12),
    ),
    "primary: InnoDB names a copied position, and groups in the log are not settled": (
        Recovery(last_binlog=COPIED, replicated=_gtid(3, 5), marker_term=7),
        _primary(), _log(), CloneReason.UNSETTLED,
    ),
    "primary: the marker row is an earlier term's, and InnoDB names a position of its own": (
        replace(_recovered(last=5, replicated=3), marker_term=5),
        _primary(settled=CheckpointedPosition(gtid="0-5-3", index=6), own_names=True), _log(), _stands_at(5),
    ),
    "replica: the log could not be applied to it, and the copy that it needs failed": (
        _recovered(replicated=3), _replica(differs="error 1032"), _log(), CloneReason.DIVERGED,
    ),
    "it ended while it was told its position": (
        _recovered(last=10), _primary(placed=Placed(gtid="0-7-10"), intent="DDL"), _log(), _stands_at(10),
    ),
    "copy of a primary's data, which had never been a replica": (
        _recovered(), _replica(settled=CheckpointedPosition(gtid="0-7-8")), _log(), _stands_at(8),
    ),
    "replica: it wrote something by itself": (
        _recovered(replicated=3, own_change="0-2147483649-9"), _replica(), _log(), CloneReason.DIVERGED,
    ),
    "replica: it finished a DDL by itself while it booted": (
        Recovery(boot_group=_gtid(9, 0x80000001)), _replica(), _log(), CloneReason.UNSETTLED,
    ),
    "replica: its position is another primary's": (
        _recovered(), _replica(settled=CheckpointedPosition(gtid="0-6-8")), _log(), CloneReason.DIVERGED,
    ),
    "replica: its position is before the log's first entry": (
        _recovered(replicated=3), _replica(settled=CheckpointedPosition()), replace(_log(), first_index=9),
        CloneReason.TOO_FAR_BEHIND,
    ),
    "replica: everything was dropped from the log": (
        _recovered(replicated=3), _replica(), replace(_log(), first_index=40), CloneReason.TOO_FAR_BEHIND,
    ),
    "replica: its position is not committed here yet": (
        _recovered(), _replica(settled=CheckpointedPosition(gtid="0-7-12")),
        replace(_log(), complete=False, committed=10),
        LogBehind,
    ),
    "replica: it is ahead of the whole log": (
        _recovered(), _replica(settled=CheckpointedPosition(gtid="0-7-13")), _log(), CloneReason.DIVERGED,
    ),
    "empty data and a log from its beginning": (
        Recovery(), _replica(settled=CheckpointedPosition()), _log(), Position(),
    ),
    "empty data and a log that begins later": (
        Recovery(), _replica(settled=CheckpointedPosition()), replace(_log(), first_index=5),
        CloneReason.TOO_FAR_BEHIND,
    ),
    "clean stop": (
        Recovery(clean_stop=CleanStop(gtid="0-7-10"), replicated=_gtid(3, 5)),
        _replica(settled=_settled(10)), _log(11, 12), _stands_at(10),
    ),
    "no data": (Recovery(data=DataState.ABSENT), NodeRecord(), _log(), CloneReason.NO_DATA),
    "a backup's data, in a cluster that it did not begin": (
        Recovery(data=DataState.RESTORED), NodeRecord(data=DataState.RESTORED), _log(), CloneReason.NO_DATA,
    ),
    "unfinished clone": (
        Recovery(data=DataState.UNFINISHED), NodeRecord(data=DataState.UNFINISHED), _log(),
        CloneReason.NO_DATA,
    ),
}  # fmt: skip


@pytest.mark.parametrize("row", ROWS)
def test_decision_follows_its_table(row: str) -> None:
    recovery, record, log, expected = ROWS[row]
    outcome = decide(recovery, record, log)
    if isinstance(expected, CloneReason):
        assert isinstance(outcome, CloneNeeded)
        assert outcome.reason is expected
        assert outcome.detail in str(outcome)
    elif isinstance(expected, type):
        assert isinstance(outcome, expected)
    else:
        assert outcome == expected


@pytest.mark.parametrize(("first_index", "is_gone"), [(1, False), (40, True)])
def test_doubt_says_whether_the_log_is_too_short_for_a_repair(first_index, is_gone):
    record, log = _replica(differs="error 1032"), replace(_log(), first_index=first_index)
    assert ("the log no longer has" in str(decide(_recovered(replicated=3), record, log))) == is_gone


@given(
    committed=st.integers(4, 12),
    settled=st.integers(4, 12),
    captured=st.integers(4, 12),
    non_transactional=st.sets(st.integers(4, 12)),
    seen_in_binlog=st.integers(0, 12),
)
def test_decision_about_a_primary_is_the_truth_or_a_clone(
    committed: int, settled: int, captured: int, non_transactional: set[int], seen_in_binlog: int
) -> None:
    """Whatever was lost, a position is only given when it is exactly what the engine holds."""
    settled = min(settled, committed)
    log = _log(*non_transactional, last=captured)
    transactional = [n for n in range(4, committed + 1) if n not in non_transactional]
    unsettled = range(settled + 1, max(captured, committed) + 1)
    in_binlog = [n for n in unsettled if n <= seen_in_binlog]
    recovery = Recovery(
        last_binlog=_end(transactional[-1]) if transactional else START,
        replicated=_gtid(3, 5),
        tail=TailEvidence(
            groups=len(in_binlog),
            first_not_plain=next((str(_gtid(n)) for n in in_binlog if n in non_transactional), ""),
        ),
    )
    # What the log does not hold is named by the DDL marker if it is non-transactional.
    marked = any(n in non_transactional for n in unsettled if n > captured)
    record = _primary(settled=_settled(settled), intent="DDL" if marked else "")
    outcome = decide(recovery, record, log)
    if isinstance(outcome, Position):
        assert outcome.gtid == _gtid(committed)
        assert not any(n in non_transactional for n in unsettled)
    else:
        assert isinstance(outcome, CloneNeeded)
        doubtful = any(n in non_transactional for n in unsettled)
        hidden = transactional[-1:] == [] or START.offset >= (transactional[-1] * 100)
        assert doubtful or committed > captured or hidden


def _without_majority(*non_transactional: int, committed: int) -> FakeLog:
    """The log has 12 groups, and knows so many to be committed."""
    return replace(_log(*non_transactional), complete=False, committed=committed * 2)


def test_primary_of_this_process_whose_binlog_showed_all_needs_no_majority() -> None:
    recovery = replace(_recovered(last=9, last_sequence=12), own_primary_term=True)
    assert decide(recovery, PRIMARY, _without_majority(committed=10)) == _stands_at(9)


def test_primary_of_this_process_with_waiting_ddl_is_cloned() -> None:
    recovery = replace(_recovered(last=9, last_sequence=12, first_not_plain="0-7-11"), own_primary_term=True)
    assert isinstance(decide(recovery, PRIMARY, _without_majority(11, committed=10)), CloneNeeded)


WAITING: dict[str, tuple[Recovery, NodeRecord, int, Gtid | None]] = {
    "a replica": (Recovery(replicated=_gtid(9)), REPLICA, 0, _gtid(9)),
    "a server stopped in order": (Recovery(clean_stop=CleanStop(gtid="0-7-8")), REPLICA, 0, _gtid(8)),
    "a primary at the settled record": (_recovered(last=8, last_sequence=12), PRIMARY, 0, _gtid(8)),
    "a primary beyond the settled record": (_recovered(last=9, last_sequence=12), PRIMARY, 0, None),
    "a primary whose binlog has lost groups": (_recovered(last=8, last_sequence=11), PRIMARY, 0, None),
    "the same of this process": (
        replace(_recovered(last=9, last_sequence=11), own_primary_term=True), PRIMARY, 10, None,
    ),
    "a primary of this process that committed without a majority": (
        replace(_recovered(last=11, last_sequence=12), own_primary_term=True), PRIMARY, 10, None,
    ),
}  # fmt: skip


@pytest.mark.parametrize("name", WAITING)
def test_data_that_waits_for_the_log_is_read_only_if_known_to_be_committed(name: str) -> None:
    recovery, record, committed, readable = WAITING[name]
    outcome = decide(recovery, record, _without_majority(committed=committed))
    assert isinstance(outcome, LogBehind)
    assert outcome.committed == readable


@given(
    sequences=st.lists(st.integers(4, 12), min_size=3, max_size=3).map(sorted),
    in_engine=st.integers(4, 12),
    seen_in_binlog=st.integers(0, 12),
    non_transactional=st.sets(st.integers(5, 12), max_size=1),
)
def test_decision_without_a_majority_is_the_one_that_any_majority_would_bring(
    sequences: list[int], in_engine: int, seen_in_binlog: int, non_transactional: set[int]
) -> None:
    settled, committed, proposed = sequences
    in_binlog = range(settled + 1, min(seen_in_binlog, proposed) + 1)
    recovery = _recovered(
        last=in_engine,
        replicated=3,
        groups=len(in_binlog),
        last_sequence=max(in_binlog, default=0),
        first_not_plain=next((str(_gtid(n)) for n in in_binlog if n in non_transactional), ""),
    )
    record = _primary(settled=_settled(settled))
    alone = replace(_log(*non_transactional, last=proposed), complete=False, committed=committed * 2)
    outcome = decide(replace(recovery, own_primary_term=True), record, alone)
    if isinstance(outcome, Position):
        assert in_engine <= committed
    if not isinstance(outcome, LogBehind):
        for kept in range(committed, proposed + 1):
            later = decide(recovery, record, _log(*non_transactional, last=kept))
            assert later == outcome if isinstance(outcome, Position) else isinstance(later, CloneNeeded)
