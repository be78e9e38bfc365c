"""A standby that commits do not wait for gets entries in batches, and at once when it is needed."""

import pytest
from raft_scenes import N1, N2, N3, N4, N5, carry, make_leader, sent

from wolfscale.raft.messages import Append, AppendResponse
from wolfscale.testing.simulator import HEARTBEAT_TICKS, Cluster


def commit_by(cluster, *fastest):
    cluster.propose(N1, b"race")
    for id in fastest:
        carry(cluster, Append, to=id)
        carry(cluster, AppendResponse, by=id)
    cluster.deliver_all()


def with_standbys(*standbys, voters=3):
    cluster = Cluster(1, sync=True, voters=voters)
    make_leader(cluster, N1)
    cluster.raft(N1).sparing.allow(frozenset(standbys))
    return cluster


def receivers(cluster):
    cluster.propose(N1, b"next")
    return {id for id in cluster.members if sent(cluster, Append, to=id)}


def test_slower_standby_gets_one_append_with_the_next_tick():
    cluster = with_standbys(N2, N3)
    commit_by(cluster, N2)
    for _ in range(5):
        assert receivers(cluster) == {N2}
        cluster.deliver_all()
    assert cluster.raft(N1).commit_index == 7
    cluster.tick(N1)
    [append] = sent(cluster, Append, to=N3)
    assert (len(append.entries), append.commit_index) == (5, 7)
    cluster.deliver_all()
    assert receivers(cluster) == {N2}


def test_first_commit_after_a_heartbeat_shows_anew_who_is_faster():
    cluster = with_standbys(N2, N3)
    commit_by(cluster, N2)
    for _ in range(HEARTBEAT_TICKS):
        cluster.tick(N1)
    cluster.deliver_all()
    commit_by(cluster, N3)
    assert receivers(cluster) == {N3}


def test_spared_standby_that_answers_first_leaves_a_majority():
    cluster = with_standbys(N2, N3)
    cluster.propose(N1, b"one")
    carry(cluster, Append, to=N2)
    cluster.propose(N1, b"two")
    carry(cluster, AppendResponse, by=N2)
    assert cluster.raft(N1).sparing.spared == {N3}
    carry(cluster, Append, to=N3)
    carry(cluster, AppendResponse, by=N3)
    assert cluster.raft(N1).commit_index == cluster.raft(N1).last_index
    cluster.deliver_all()
    assert receivers(cluster) == {N2}


def test_follower_with_clients_is_never_spared():
    cluster = with_standbys(N2)
    commit_by(cluster, N2)
    assert receivers(cluster) == {N2, N3}


def test_of_five_a_majority_is_left():
    cluster = with_standbys(N2, N3, N4, N5, voters=5)
    commit_by(cluster, N3, N5)
    assert receivers(cluster) == {N3, N5}


@pytest.mark.parametrize(
    "need",
    [
        lambda cluster: cluster.act(N1, lambda raft: raft.link_lost(N2)),
        lambda cluster: cluster.act(N1, lambda raft: raft.sparing.allow(frozenset())),
        lambda cluster: cluster.act(N1, lambda raft: raft.transfer_leadership(N3)),
        lambda cluster: cluster.read(N1),
    ],
    ids=["other one lost", "has a client", "shall lead", "strong read"],
)
def test_standby_that_is_needed_gets_everything_at_once(need):
    cluster = with_standbys(N2, N3)
    commit_by(cluster, N2)
    assert receivers(cluster) == {N2}
    need(cluster)
    carry(cluster, Append, to=N3)
    assert cluster.datas(N3) == [b"race", b"next"]


def test_commit_that_a_standby_lacks_survives_the_leader():
    cluster = with_standbys(N2, N3)
    commit_by(cluster, N2)
    assert receivers(cluster) == {N2}
    cluster.deliver_all()
    cluster.crash(N1)
    cluster.settle()
    assert [cluster.datas(id) for id in cluster.members] == [[b"race", b"next"]] * 3
