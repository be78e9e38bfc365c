"""The writers of large groups wait for the followers, in the seeded model and step by step."""

import math
from dataclasses import replace

import pytest

from tests.replication.capture.flow_model import LIMIT_SECONDS, Model, Replica, Transaction
from wolfscale.pacing import Pacing
from wolfscale.replication.capture.follower_speed import Follower
from wolfscale.replication.capture.pacer import LARGE_BYTES, MAX_SECONDS, Pacer

SMALL = Transaction(size=300, write_seconds=0.1, apply_seconds=0.001)
HUGE = 1 << 30


@pytest.mark.parametrize(("waits", "transactions"), [("writers", 1), ("responses", 2)])
@pytest.mark.parametrize("megabytes_a_second", [1, 4, 30])
@pytest.mark.parametrize("seconds", [0.2, 3, 30])
def test_job_is_held_to_the_follower_and_small_commits_keep_their_speed(
    seconds, megabytes_a_second, waits, transactions
):
    model = Model(0, [Replica()])
    size = int(seconds * megabytes_a_second * 1e6)
    model.write(SMALL, writers=2)
    model.write(Transaction(size=size, write_seconds=seconds / 4, apply_seconds=seconds, waits=waits))
    model.run(40)
    held = model.held_seconds
    model.run(150)
    # The model varies each transaction's time by a fifth.
    assert model.longest_backlog(since=40) < 1.2 * (transactions * seconds + LIMIT_SECONDS) + 2
    assert model.held_seconds - held < 2
    assert model.longest_pause(since=0) < 1
    assert model.replicas[0].done_seconds > 0.7 * model.now


@pytest.mark.parametrize("size", [LARGE_BYTES, 1 << 20, 4 << 20])
def test_job_that_the_follower_keeps_up_with_keeps_its_speed(size):
    job = Transaction(size=size, write_seconds=size / 30e6, apply_seconds=size / 100e6)
    free, paced = Model(0, [Replica()]), Model(0, [Replica()])
    free.write(job)
    paced.write(replace(job, waits="writers"))
    for model in (free, paced):
        model.run(60)
    assert len(paced.commits) > 0.9 * len(free.commits)


def test_fast_load_earns_no_credit_for_the_job_after_it():
    pacer = Pacer(LIMIT_SECONDS, lambda _pacing: None)
    pacer.add(0, 2, HUGE)
    pacer.observe(1, Follower(applied_sequence=2))
    pacer.add(2, 3, 25 << 20)
    assert pacer.pacing.writers == (3,)


def behind(limit_seconds=LIMIT_SECONDS):
    pacer = Pacer(limit_seconds, lambda _pacing: None)
    pacer.observe(0, Follower(applied_sequence=1))
    pacer.add(0, 2, HUGE)
    pacer.add(0, 3, LARGE_BYTES)
    return pacer


def test_waits_are_bounded_by_the_size_of_the_commit_while_the_follower_stands_still():
    pacer = behind()
    assert pacer.pacing == Pacing(writers=(2, 3), responses=(3,), alters=True)
    pacer.observe(0.25, Follower(applied_sequence=1))
    assert pacer.pacing == Pacing(writers=(2,), alters=True)
    pacer.observe(MAX_SECONDS, Follower(applied_sequence=1))
    assert pacer.pacing == Pacing()


@pytest.mark.parametrize(
    "follower", [None, Follower(applied_sequence=1, blocked=True), Follower(applied_sequence=3)]
)
def test_nobody_waits_for_a_follower_that_is_gone_blocked_or_done(follower):
    pacer = behind()
    pacer.observe(0.1, follower)
    assert pacer.pacing == Pacing()


def test_nobody_waits_without_flow_control():
    pacer = behind(math.inf)
    pacer.add_ddl(0, 4, 3600)
    pacer.observe(100, Follower(applied_sequence=1, catch_up_seconds=3600))
    assert pacer.pacing == Pacing()


def test_alter_waits_for_a_long_one_before_it_and_for_any_long_backlog():
    announced = []
    pacer = Pacer(LIMIT_SECONDS, announced.append)
    pacer.observe(0, Follower(applied_sequence=1))
    pacer.add_ddl(0, 2, 1)
    assert not announced
    pacer.add_ddl(60, 3, 60)
    pacer.observe(61, Follower(applied_sequence=3))
    pacer.observe(62, Follower(applied_sequence=3, catch_up_seconds=30))
    assert [pacing.alters for pacing in announced] == [True, False, True]
