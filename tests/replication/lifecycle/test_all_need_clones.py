"""All are up and nobody's data can be used as it is: somebody's is taken, nothing acknowledged is lost."""

from collections.abc import Sequence
from dataclasses import dataclass, field

from hypothesis import example, given
from hypothesis import strategies as st

from tests.support.replication.logged_groups import append_group
from tests.support.replication.memory_log import MemoryLog
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.replication.mariadb.binlog_files import BinlogPosition
from wolfscale.replication.members.cluster import Peer
from wolfscale.replication.members.notice import MemberNotice
from wolfscale.replication.members.steps import DatabaseState
from wolfscale.replication.recovery.decision import (
    CloneNeeded,
    CloneReason,
    Recovery,
    decide,
    latest,
)
from wolfscale.replication.recovery.log_evidence import CommittedLog
from wolfscale.replication.recovery.node_record import (
    CheckpointedPosition,
    DataState,
    NodeRecord,
    PrimaryTerm,
    TailEvidence,
    UncheckpointedMark,
)
from wolfscale.replication.recovery.resumption import start_position
from wolfscale.replication.repair.last_resort import DataRank, LastResort, best_placed, judge

TERM = 7
NEWEST = 9
FILE = "bin.000001"


def _gtid(sequence: int) -> Gtid:
    return Gtid(domain=0, server_id=TERM, sequence=sequence)


def _end(sequence: int, more: int = 0) -> BinlogPosition:
    return BinlogPosition(file=FILE, offset=sequence * 100 + more)


def _replica(settled: int, **changes: object) -> NodeRecord:
    return NodeRecord(
        data=DataState.PRESENT,
        settled=CheckpointedPosition(gtid=str(_gtid(settled)), index=settled),
        **changes,  # type: ignore[arg-type]
    )


def _primary(settled: int, **changes: object) -> NodeRecord:
    return NodeRecord(
        data=DataState.PRESENT,
        own_names=True,
        settled=CheckpointedPosition(gtid=str(_gtid(settled)), index=settled, binlog=_end(settled)),
        tenure=PrimaryTerm(term=TERM, binlog=_end(0), start=""),
        **changes,  # type: ignore[arg-type]
    )


@dataclass(frozen=True)
class Member:
    """One whose data holds the groups up to `has`, and is known to be whole up to `settled`.

    Attributes:
        kind: what happened to it.
        has: see above.
        settled: see above.
    """

    kind: str
    has: int = field(default=NEWEST)
    settled: int = field(default=1)

    def found(self, log: MemoryLog) -> tuple[CloneNeeded, NodeRecord, Recovery]:
        """Why it needs a clone, by the rules of recovery, and with what evidence."""
        record, recovery = _replica(self.settled), Recovery(replicated=_gtid(self.has))
        match self.kind:
            case "replica killed in a DDL":
                record = _replica(self.settled, unsettled=UncheckpointedMark(gtid="0-7-9", index=9))
            case "replica that somebody wrote to":
                recovery = Recovery(
                    replicated=_gtid(self.has), tail=TailEvidence(own_change="0-2147483649-9")
                )
            case "replica without a position":
                recovery = Recovery()
            case "replica ahead of the log":
                recovery = Recovery(replicated=_gtid(NEWEST + 2))
            case "killed while it was taken before":
                record = _replica(self.settled, taken=True)
            case "primary killed in a DDL":
                record = _primary(self.settled, intent="DDL")
                recovery = Recovery(last_binlog=_end(self.has), marker_term=TERM)
            case "primary that committed without a quorum":
                record = _primary(self.settled)
                recovery = Recovery(last_binlog=_end(NEWEST, 50), marker_term=TERM)
            case "primary whose InnoDB says nothing":
                record = _primary(self.settled)
                recovery = Recovery(marker_term=TERM, tail=TailEvidence(groups=1))
            case "no data":
                record, recovery = NodeRecord(), Recovery(data=DataState.ABSENT)
            case "interrupted clone":
                record, recovery = NodeRecord(), Recovery(data=DataState.UNFINISHED)
            case "does not start":
                return CloneNeeded(reason=CloneReason.UNUSABLE, detail=""), record, Recovery()
            case "replica that cannot apply the log":
                needed = CloneNeeded(
                    reason=CloneReason.DIVERGED, detail="", position=_gtid(self.settled), conflicts=True
                )
                return needed, record, recovery
        outcome = decide(recovery, record, CommittedLog(log, complete=True))
        assert isinstance(outcome, CloneNeeded), (self, outcome)
        return outcome, record, recovery


GONE = ("no data", "interrupted clone", "does not start")
COMPLETE = ("replica ahead of the log", "primary that committed without a quorum")
OTHERS = (
    "replica killed in a DDL",
    "replica that somebody wrote to",
    "replica without a position",
    "killed while it was taken before",
    "primary killed in a DDL",
    "primary whose InnoDB says nothing",
    "replica that cannot apply the log",
)


@st.composite
def _members(draw: st.DrawFn) -> Member:
    kind = draw(st.sampled_from((*GONE, *COMPLETE, *OTHERS)))
    has = NEWEST if kind in COMPLETE else draw(st.integers(2, NEWEST))
    return Member(kind, has, draw(st.integers(1, has)))


def _log(first: int, non_transactional: set[int]) -> MemoryLog:
    log = MemoryLog()
    for sequence in range(1, NEWEST + 1):
        append_group(log, sequence, 10, term=TERM, transactional=sequence not in non_transactional)
    log.commit()
    log.purge(first)
    return log


def _taken(members: Sequence[Member], ranks: Sequence[DataRank], leader: int) -> int | None:
    """Whose data is gone on with; None: nobody's, for ever."""
    peers = [
        Peer(
            id=str(number),
            name="",
            address="",
            votes=True,
            notice=MemberNotice(
                state=DatabaseState.CLONE_NEEDED,
                doubt=rank.doubt,
                salvage=rank.salvage,
                applied_sequence=rank.sequence,
            ),
        )
        for number, rank in enumerate(ranks)
    ]
    for _ in range(len(members) + 1):
        others = [peer for peer in peers if peer.id != str(leader)]
        match judge(ranks[leader], others, len(others), patient=False):
            case LastResort.APPLY:
                return leader
            case LastResort.YIELD:
                best = best_placed(others)
                assert best is not None
                leader = int(best.id)
            case LastResort.WAIT:
                return None
    raise AssertionError("they hand the leadership around")


@given(
    members=st.lists(_members(), min_size=1, max_size=5),
    leader=st.integers(0, 4),
    shortened=st.booleans(),
    non_transactional=st.sets(st.integers(2, NEWEST)),
)
@example([Member(kind) for kind in COMPLETE], 0, False, set())
@example([Member("replica that somebody wrote to", 5, 3)] * 3, 0, True, set())
@example([Member("replica that cannot apply the log", 5, 3)] * 2, 0, True, set())
@example([Member("does not start"), Member("primary that committed without a quorum")], 0, False, set())
def test_members_that_all_need_a_clone_take_the_data_of_one_and_lose_nothing(
    members: list[Member], leader: int, shortened: bool, non_transactional: set[int]
) -> None:
    present = [member for member in members if member.kind not in GONE]
    # The log is kept from what every member's disk has.
    first = min((member.settled for member in present), default=1) if shortened else 1
    log = _log(first, non_transactional)
    found = [member.found(log) for member in members]
    taken = _taken(
        members, [DataRank.of(needed, record) for needed, record, _ in found], leader % len(members)
    )
    if taken is None:
        assert not present, "there is data, and everybody waits for ever"
        return
    needed, _, recovery = found[taken]
    start = start_position(latest(needed.position, recovery.replicated), log)
    behind = start.gtid.sequence if start.gtid else 0
    assert members[taken] in present
    assert behind <= members[taken].has, "what it has not got is skipped"
    assert behind >= first or first == 1, "the log does not have what comes next"
