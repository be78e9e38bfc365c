"""Who could take over from the leader, and how soon."""

from tests.api.situations import node
from tests.support.statuses import LEADER, member
from wolfscale.api.dashboard_models import History
from wolfscale.api.findings.checks import findings
from wolfscale.api.findings.failover import delaying_sequence
from wolfscale.api.models import FailoverStatus, MemberStatus
from wolfscale.cluster.status.node_status import failover_status
from wolfscale.common.reports.statements import Author
from wolfscale.replication.members.notice import MemberNotice
from wolfscale.replication.members.steps import DatabaseState

CLONING = MemberNotice(state=DatabaseState.CLONING)


def replica(seconds: float) -> MemberNotice:
    return MemberNotice(state=DatabaseState.REPLICA, catch_up_seconds=seconds)


def failover(*others: tuple[MemberStatus, MemberNotice]) -> FailoverStatus:
    members = [member(1, writable=True), *(one for one, _ in others)]
    return failover_status(LEADER.id, members, {one.id: notice for one, notice in others})


def test_failover_takes_as_long_as_the_best_follower_needs() -> None:
    found = failover((member(2), replica(70)), (member(3), replica(4)))
    assert found == FailoverStatus(spare_leaders=2, successor="node-3", seconds=4)


def test_learners_unresponsive_and_cloning_members_cannot_take_over() -> None:
    learner, silent = member(3, suffrage="learner"), member(4, alive=False)
    found = failover((member(2), CLONING), (learner, replica(0)), (silent, replica(0)))
    assert found == FailoverStatus(spare_leaders=0)


def test_failover_needs_a_majority_without_the_leader() -> None:
    witness = MemberNotice(state=DatabaseState.NONE)
    for alive, seconds in ((True, 1), (False, None)):
        found = failover((member(2), replica(1)), (member(3, suffrage="witness", alive=alive), witness))
        assert found == FailoverStatus(spare_leaders=1, successor="node-2", seconds=seconds)


def test_finding_names_the_author_of_the_successors_slowest_commit() -> None:
    late = MemberNotice(state=DatabaseState.REPLICA, catch_up_seconds=40, slowest_sequence=8)
    status = node().model_copy(update={"failover": failover((member(2), replica(70)), (member(3), late))})
    assert delaying_sequence(status) == 8
    [finding] = findings(status, History(), (), Author(user="job", digest="ab", text="DELETE FROM `a\nb`"))
    assert finding.what.endswith("a commit of the account job, digest ab: DELETE FROM `a b`")
