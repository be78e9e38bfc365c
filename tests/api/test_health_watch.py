"""What a load balancer is told over time: through a failover, a network that is cut, and a long statement."""

import pytest

from tests.support.statuses import LEADER, follower, member, node
from wolfscale.api.health import WantedRole, cluster_nodes, health
from wolfscale.api.health_watch import GRACE_SECONDS, HealthWatch
from wolfscale.api.models import AppliedStatus, DatabaseState, LogStatus, MemberStatus, NodeStatus, RaftRole


class Balancer:
    """Asks a node at times that the test chooses."""

    def __init__(self) -> None:
        self.now = 0.0
        self.watch = HealthWatch(lambda: self.now)

    def reason(self, status: NodeStatus, wanted: WantedRole = WantedRole.ANY) -> str:
        return health(status, wanted, self.watch.look(status)).reason

    def left_out(self, status: NodeStatus) -> list[int]:
        nodes = cluster_nodes(status, self.watch.look(status)).nodes
        return [entry.number for entry in nodes if not entry.healthy]


def _changed(status: NodeStatus, number: int, **fields: object) -> NodeStatus:
    members: list[MemberStatus] = list(status.members)
    members[number - 1] = members[number - 1].model_copy(update=fields)
    return status.model_copy(update={"members": tuple(members)})


def _lagging(status: NodeStatus, seconds: float, *numbers: int) -> NodeStatus:
    applied = AppliedStatus(lag_seconds=seconds)
    for number in numbers:
        status = _changed(status, number, applied=applied)
    return status.model_copy(update={"applied": applied}) if status.number in numbers else status


WITHOUT_WRITES = {
    "knows no leader": follower().model_copy(update={"role": RaftRole.CANDIDATE, "leader": None}),
    "cannot reach the leader node-1: timed out": _changed(follower(), 1, unreachable="timed out"),
    "has not heard from the leader node-1": _changed(follower(), 1, alive=False),
    "the leader node-1 does not accept writes": _changed(follower(), 1, writable=False),
    "cannot write its log: no room": follower().model_copy(update={"log": LogStatus(problem="no room")}),
    "'promoting'": node(2, state=DatabaseState.PROMOTING, writable=False),
    "'demoting'": node(2, state=DatabaseState.DEMOTING, writable=False),
}  # fmt: skip


@pytest.mark.parametrize("reason", WITHOUT_WRITES)
def test_node_without_writes_is_left_out_only_when_that_lasts(reason: str) -> None:
    balancer, status = Balancer(), WITHOUT_WRITES[reason]
    assert reason in balancer.reason(status), "it has never had writes"
    assert not balancer.reason(follower())
    balancer.now += GRACE_SECONDS - 0.1
    assert not balancer.reason(status)
    assert balancer.reason(status, WantedRole.LEADER)
    balancer.now += 0.2
    assert reason in balancer.reason(status)
    assert not balancer.reason(follower())


@pytest.mark.parametrize("state", [DatabaseState.REPLICA, DatabaseState.PROMOTING])
def test_sole_voter_is_a_healthy_member_only_once_it_takes_writes(state: DatabaseState) -> None:
    members = (member(1), member(2, suffrage="learner"), member(3, suffrage="witness"))
    balancer, starting = Balancer(), node(state=state, writable=False, members=members)
    assert "does not accept writes yet" in balancer.reason(starting, WantedRole.MEMBER)
    assert not Balancer().reason(_changed(starting, 2, suffrage="voter"), WantedRole.MEMBER)
    assert not Balancer().reason(_changed(starting, 1, stopping=True), WantedRole.MEMBER)
    assert not balancer.reason(node(members=members), WantedRole.MEMBER)
    assert not balancer.reason(starting, WantedRole.MEMBER), "a short pause is no reason"


def test_node_whose_server_is_down_is_left_out_at_once() -> None:
    balancer = Balancer()
    assert not balancer.reason(node())
    assert "'recovering'" in balancer.reason(node(state=DatabaseState.RECOVERING, writable=False))


def test_lagging_follower_is_left_out_until_it_has_nearly_caught_up() -> None:
    own, leaders = Balancer(), Balancer()
    for seconds, is_out in ((9, False), (11, True), (9, True), (11, True), (6, True), (4, False), (9, False)):
        assert own.reason(_lagging(follower(), seconds, 2)) == (f"MariaDB is {seconds} s behind" * is_out)
        assert leaders.left_out(_lagging(node(), seconds, 2)) == [2] * is_out


def test_statement_that_holds_up_all_followers_leaves_each_pool_a_node() -> None:
    assert Balancer().left_out(_lagging(node(), 600, 2, 3)) == [2, 3]
    assert not Balancer().reason(_lagging(follower(), 600, 2, 3), WantedRole.REPLICA)
    assert Balancer().reason(_lagging(follower(), 600, 2), WantedRole.REPLICA)


def test_member_is_healthy_though_it_lags_or_cannot_reach_the_leader() -> None:
    status = _changed(_lagging(follower(), 600, 2), 1, unreachable="timed out")
    assert not Balancer().reason(status, WantedRole.MEMBER)


def test_other_members_without_writes_are_shown_so_when_that_lasts() -> None:
    balancer = Balancer()
    members = tuple(member(n, writable=n == 1).model_copy(update={"leader": LEADER.id}) for n in (1, 2, 3))
    whole = node(members=members)
    assert balancer.left_out(whole) == []
    assert balancer.left_out(_changed(whole, 3, leader="")) == []
    balancer.now += GRACE_SECONDS
    assert balancer.left_out(_changed(whole, 3, leader="")) == [3]
