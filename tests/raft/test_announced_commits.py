"""A leader's owner decides how far the followers learn of its commits."""

import pytest

from tests.raft.raft_scenes import N1, N2, N3, make_leader
from tests.support.raft.simulator import Cluster


@pytest.fixture
def cluster():
    cluster = Cluster(0)
    make_leader(cluster, N1)
    cluster.run(30)
    announce(cluster, cluster.raft(N1).commit_index)
    for _ in range(3):
        cluster.propose(N1, b"event")
    cluster.run(30)
    return cluster


def announce(cluster, limit):
    cluster.act(N1, lambda raft: raft.announce_commits(limit))
    cluster.deliver_all()


def unknown(cluster):
    return [cluster.raft(id).last_index - cluster.raft(id).commit_index for id in (N1, N2, N3)]


def test_followers_learn_of_commits_up_to_the_limit_without_a_heartbeat(cluster):
    assert unknown(cluster) == [0, 3, 3]
    announce(cluster, cluster.raft(N1).commit_index - 1)
    assert unknown(cluster) == [0, 1, 1]
    announce(cluster, None)
    assert unknown(cluster) == [0, 0, 0]


def test_limit_ends_with_its_leadership(cluster):
    for old, new in ((N1, N2), (N2, N1)):
        cluster.act(old, lambda raft, new=new: raft.transfer_leadership(new))
        cluster.run(30)
        assert cluster.leader == new
        assert unknown(cluster) == [0, 0, 0]
