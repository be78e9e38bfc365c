import pytest

from tests.support.statuses import follower, member, node
from wolfscale.api.health import (
    Preference,
    WantedRole,
    balancer_status,
    cluster_nodes,
    cluster_summary,
    health,
    spare_voters,
)
from wolfscale.api.models import HostStatus


def changed(status, *numbers, **fields):
    members = tuple(one.model_copy(update=fields) if one.number in numbers else one for one in status.members)
    return status.model_copy(update={"members": members})


def test_slow_follower_keeps_its_sessions_and_gets_no_new_ones():
    status = changed(follower(), 2, slow="disk")
    assert "disk" in health(status).reason
    assert balancer_status(status, WantedRole.ANY, Preference.ANY) == 404
    assert health(status, WantedRole.MEMBER).healthy
    assert [one.healthy for one in cluster_nodes(status).nodes] == [True, False, True]


def test_slow_leader_stays_in_a_pool_for_the_leader():
    status = changed(node(), 1, slow="processor")
    assert not health(status).healthy
    assert health(status, WantedRole.LEADER).healthy


@pytest.mark.parametrize(
    "others",
    [
        {"alive": False},
        {"slow": "disk"},
        {"suffrage": "witness"},
        {"suffrage": "learner", "wants_vote": False},
    ],
)
def test_slow_node_that_is_the_last_to_serve_stays_healthy(others):
    assert health(changed(changed(node(), 1, slow="disk"), 2, 3, **others)).healthy


def test_slow_follower_that_is_the_last_stays_in_a_pool_for_followers():
    status = changed(follower(), 2, slow="disk")
    assert not health(status, WantedRole.REPLICA).healthy
    assert health(changed(status, 3, alive=False), WantedRole.REPLICA).healthy


def test_leader_takes_new_clients_in_place_of_a_slow_follower():
    assert balancer_status(node(), WantedRole.ANY, Preference.FOLLOWERS) == 404
    assert balancer_status(changed(node(), 2, slow="disk"), WantedRole.ANY, Preference.FOLLOWERS) == 200


@pytest.mark.parametrize(
    ("fields", "spare"),
    [
        ({"slow": "disk"}, 1),
        ({"host": HostStatus(log_problem="the disk hangs")}, 0),
        ({"cannot_reach": (member(1).id,)}, 0),
        ({"cannot_reach": (member(3).id,)}, 1),
    ],
)
def test_spare_voters_are_only_those_that_can_acknowledge(fields, spare):
    assert spare_voters(cluster_summary(changed(node(), 2, **fields))) == spare
