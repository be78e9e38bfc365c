"""What a leader with doubtful data does when nobody can give it a clone."""

import dataclasses

import msgspec
import pytest

from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.replication.members.candidates import are_stranded
from wolfscale.replication.members.cluster import Peer
from wolfscale.replication.members.notice import Doubt, MemberNotice, Salvage
from wolfscale.replication.members.steps import DatabaseState
from wolfscale.replication.recovery.decision import CloneNeeded, CloneReason
from wolfscale.replication.recovery.node_record import NodeRecord, UncheckpointedMark
from wolfscale.replication.repair.last_resort import (
    DataRank,
    LastResort,
    best_placed,
    judge,
)

OWN = 100
HOPELESS, UNNAMED, NAMED = Doubt.HOPELESS, Doubt.UNNAMED, Doubt.NAMED


def _peer(
    sequence: int,
    state: DatabaseState = DatabaseState.CLONE_NEEDED,
    *,
    votes: bool = True,
    doubt: Doubt = NAMED,
) -> Peer:
    return Peer(
        id=f"peer-{sequence}",
        name="peer",
        address="",
        votes=votes,
        notice=MemberNotice(state=state, applied_sequence=sequence, doubt=doubt),
    )


@pytest.mark.parametrize("patient", [True, False])
@pytest.mark.parametrize(
    ("peers", "last_resort"),
    [
        ((_peer(99), _peer(98)), LastResort.APPLY),
        ((_peer(100), _peer(100)), LastResort.APPLY),
        ((_peer(99), _peer(101)), LastResort.YIELD),
        ((_peer(99), _peer(98, DatabaseState.RECOVERING)), LastResort.WAIT),
        ((_peer(101), _peer(98, DatabaseState.STOPPED)), LastResort.WAIT),
        ((_peer(99), _peer(100, DatabaseState.REPLICA)), LastResort.WAIT),
        ((_peer(99), _peer(100, DatabaseState.CLONING)), LastResort.WAIT),
        # Data that diverged or is missing is nothing to go on with, however late it stands.
        ((_peer(99), _peer(500, doubt=HOPELESS)), LastResort.APPLY),
        # Nor is a primary's, where a replica's is there.
        ((_peer(99), _peer(500, doubt=UNNAMED)), LastResort.APPLY),
        # A learner's data is never complete for sure; it neither waits nor is yielded to.
        ((_peer(99), _peer(98), _peer(500, votes=False)), LastResort.APPLY),
        ((_peer(99), _peer(98), _peer(0, DatabaseState.CLONING, votes=False)), LastResort.APPLY),
    ],
)
def test_judge_with_all_voters_heard_from(
    peers: tuple[Peer, ...], last_resort: LastResort, patient: bool
) -> None:
    assert judge(DataRank(NAMED, sequence=OWN), peers, 2, patient=patient) is last_resort


def test_judge_with_an_unresponsive_voter_waits_while_patient() -> None:
    assert judge(DataRank(NAMED, sequence=OWN), [_peer(99)], 2, patient=True) is LastResort.WAIT
    assert judge(DataRank(NAMED, sequence=OWN), [_peer(99)], 2, patient=False) is LastResort.APPLY
    assert judge(DataRank(NAMED, sequence=OWN), [_peer(101)], 2, patient=False) is LastResort.YIELD
    assert (
        judge(DataRank(NAMED, sequence=OWN), [_peer(99, DatabaseState.RECOVERING)], 2, patient=False)
        is LastResort.WAIT
    )


def test_judge_of_a_leader_that_was_primary_yields_to_a_replica_that_is_behind() -> None:
    assert judge(DataRank(UNNAMED, sequence=OWN), [_peer(1), _peer(2)], 2, patient=True) is LastResort.YIELD
    assert (
        judge(DataRank(UNNAMED, sequence=OWN), [_peer(99, doubt=UNNAMED)], 1, patient=True)
        is LastResort.APPLY
    )
    assert (
        judge(DataRank(UNNAMED, sequence=OWN), [_peer(101, doubt=UNNAMED)], 1, patient=True)
        is LastResort.YIELD
    )


def test_judge_of_a_leader_whose_data_is_hopeless_yields_to_doubtful_data() -> None:
    assert (
        judge(DataRank(HOPELESS, sequence=500), [_peer(99), _peer(98, doubt=UNNAMED)], 2, patient=True)
        is LastResort.YIELD
    )
    assert (
        judge(DataRank(HOPELESS, sequence=500), [_peer(99, doubt=HOPELESS)], 1, patient=True)
        is LastResort.WAIT
    )
    assert (
        judge(DataRank(HOPELESS, sequence=500), [_peer(99, votes=False)], 0, patient=True) is LastResort.WAIT
    )


def _hopeless(sequence: int, salvage: int) -> Peer:
    peer = _peer(sequence, doubt=HOPELESS)
    return dataclasses.replace(peer, notice=msgspec.structs.replace(peer.notice, salvage=salvage))


def test_judge_of_hopeless_members_takes_the_one_that_the_log_can_complete() -> None:
    surplus, conflicts = DataRank(HOPELESS, Salvage.SURPLUS, OWN), DataRank(HOPELESS, Salvage.CONFLICTS, OWN)
    others = [_hopeless(99, Salvage.SURPLUS), _hopeless(500, Salvage.CONFLICTS), _hopeless(600, 0)]
    assert judge(surplus, others, 3, patient=True) is LastResort.APPLY
    assert judge(conflicts, others, 3, patient=True) is LastResort.YIELD
    assert best_placed(others) is others[0]
    assert judge(conflicts, others[1:], 2, patient=True) is LastResort.YIELD
    assert judge(conflicts, others[2:], 1, patient=True) is LastResort.APPLY
    # Whoever is in doubt only has nothing that the log does not name.
    assert judge(surplus, [*others, _peer(1)], 4, patient=True) is LastResort.YIELD


def test_judge_of_hopeless_members_waits_for_an_unresponsive_voter_however_long() -> None:
    surplus = DataRank(HOPELESS, Salvage.SURPLUS, OWN)
    assert judge(surplus, [_hopeless(99, Salvage.SURPLUS)], 2, patient=False) is LastResort.WAIT
    assert judge(surplus, [_peer(99)], 2, patient=False) is LastResort.YIELD


@pytest.mark.parametrize(
    ("states", "stranded"),
    [
        ((), False),
        ((DatabaseState.CLONE_NEEDED, DatabaseState.STOPPED), True),
        ((DatabaseState.CLONE_NEEDED, DatabaseState.REPLICA), False),
        ((DatabaseState.STOPPED, DatabaseState.RECOVERING), False),
    ],
)
def test_member_that_does_not_start_is_given_up_where_others_wait_for_data(
    states: tuple[DatabaseState, ...], stranded: bool
) -> None:
    assert are_stranded([_peer(1, state) for state in states]) is stranded


def test_best_placed_is_a_voter_whose_data_is_in_doubt() -> None:
    best = _peer(99)
    others = [_peer(98), _peer(500, doubt=HOPELESS), _peer(450, doubt=UNNAMED), _peer(400, votes=False)]
    assert best_placed([*others, best]) is best
    assert best_placed([_peer(500, doubt=HOPELESS)]) is None


def test_judge_of_a_cluster_of_one_applies_at_once() -> None:
    assert judge(DataRank(UNNAMED, sequence=OWN), [], 0, patient=True) is LastResort.APPLY


def test_replica_whose_renames_may_be_lost_ranks_below_a_primary_that_is_behind() -> None:
    def rank_at(sequence: int, **record: object) -> DataRank:
        position = Gtid(domain=0, server_id=1, sequence=sequence)
        needed = CloneNeeded(reason=CloneReason.UNSETTLED, detail="", position=position)
        return DataRank.of(needed, NodeRecord(**record))

    torn, whole = (UncheckpointedMark(gtid="0-1-9", index=9, may_be_torn=each) for each in (True, False))
    assert rank_at(9, unsettled=torn) < rank_at(5, intent="DDL") < rank_at(1, unsettled=whole)
    assert rank_at(9, unsettled=torn).usable
