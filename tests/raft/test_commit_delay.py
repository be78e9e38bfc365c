"""A busy writer costs each follower one message for a commit, and no follower waits long for its news."""

from math import inf

import pytest

from tests.raft.raft_scenes import N1, N2, N3, make_leader
from tests.support.raft.simulator import Cluster
from wolfscale.raft.commit_delay import DELAY_SECONDS, MAX_CREDIT, PROMPT_PROPOSALS
from wolfscale.raft.lease import HOLD_SECONDS


@pytest.fixture
def busy():
    cluster = Cluster(0, tick_seconds=0.01)
    make_leader(cluster, N1)
    for _ in range(2 * MAX_CREDIT):
        commit(cluster)
    return cluster


def commit(cluster):
    """Commit an entry, and return how many commits the followers have not heard of."""
    cluster.propose(N1, b"event")
    cluster.deliver_all()
    assert cluster.raft(N1).commit_index == cluster.raft(N1).last_index
    return untold(cluster)


def untold(cluster):
    [count] = {cluster.raft(N1).commit_index - cluster.raft(id).commit_index for id in (N2, N3)}
    return count


def pause(cluster, seconds=DELAY_SECONDS):
    cluster.elapse(seconds)
    cluster.act(N1, lambda _: None)
    cluster.deliver_all()


def test_commit_of_a_busy_writer_is_told_with_the_next_entry(busy):
    assert [commit(busy) for _ in range(3)] == [1, 1, 1]


def test_last_commit_is_told_without_a_tick_at_the_time_that_the_leader_names(busy):
    assert busy.raft(N1).held_until == busy.members[N1].seconds + DELAY_SECONDS
    pause(busy)
    assert untold(busy) == 0
    assert busy.raft(N1).held_until == inf


def test_commits_of_a_writer_that_slows_down_are_soon_told_at_once(busy):
    for _ in range(MAX_CREDIT // PROMPT_PROPOSALS):
        pause(busy)
        commit(busy)
    assert untold(busy) == 0


def test_writer_that_waits_for_a_follower_is_seldom_delayed(busy):
    delays = 0
    for _ in range(5 * PROMPT_PROPOSALS):
        if commit(busy):
            delays += 1
            pause(busy)
    assert 0 < delays <= 5 + MAX_CREDIT // PROMPT_PROPOSALS


@pytest.mark.parametrize("wants_lease", [False, True])
def test_commits_are_told_at_once_while_a_follower_has_readers(busy, wants_lease):
    busy.confirm(N2, wants_lease=wants_lease)
    busy.deliver_all()
    assert untold(busy) == 0
    assert commit(busy) == 0
    pause(busy, HOLD_SECONDS)
    assert commit(busy) == 1


def test_readers_of_the_leader_need_no_message_to_followers(busy):
    busy.confirm(N1)
    assert commit(busy) == 1
