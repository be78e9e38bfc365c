"""The writers of large groups wait for the followers, in the seeded model and step by step."""

import math
from dataclasses import replace

import pytest

from tests.replication.capture.flow_model import LIMIT_SECONDS, Model, Replica, Transaction
from wolfscale.common.orders.throttled_sessions import ThrottledSessions
from wolfscale.replication.capture.flow_control import FlowControl
from wolfscale.replication.capture.throttler import (
    MAX_DDL_WAIT_SECONDS,
    MAX_SECONDS,
    MAX_UNCHECKPOINTED,
    REPAIR_PAUSE_SECONDS,
)
from wolfscale.replication.capture.work_history import LARGE_BYTES
from wolfscale.replication.members.notice import ApplyRates, LockNotice, MemberNotice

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


def test_job_gets_no_new_head_start_each_time_the_follower_has_caught_up():
    model = Model(0, [Replica()])
    model.write(Transaction(size=4 << 20, write_seconds=0.2, apply_seconds=7, waits="writers"))
    model.run(200)
    assert model.longest_backlog(since=80) < 1.2 * (7 + LIMIT_SECONDS)


@pytest.mark.parametrize("size", [LARGE_BYTES, 1 << 20, 4 << 20])
def test_job_that_the_follower_keeps_up_with_keeps_its_speed(size):
    job = Transaction(size=size, write_seconds=size / 30e6, apply_seconds=size / 100e6)
    free, paced = Model(0, [Replica()]), Model(0, [Replica()])
    free.write(job)
    paced.write(replace(job, waits="writers"))
    for model in (free, paced):
        model.run(60)
    assert len(paced.commits) > 0.9 * len(free.commits)


def throttler_after(*groups, limit_seconds=LIMIT_SECONDS):
    """The follower is at sequence 1, and these pairs of size and table follow."""
    flow = FlowControl(lambda: limit_seconds, lambda: MemberNotice(applied_sequence=1), now=0, sequence=1)
    flow.poll(0)
    for sequence, (size, table) in enumerate(groups, 2):
        flow.count(0, sequence, size, table)
    return flow.throttler


def behind(limit_seconds=LIMIT_SECONDS):
    return throttler_after((HUGE, "t"), (LARGE_BYTES, "t"), limit_seconds=limit_seconds)


def lagging(bytes_per_second):
    rates = ApplyRates(groups_per_second=2000, bytes_per_second=bytes_per_second)
    return MemberNotice(
        applied_sequence=1, committed_sequence=9, lag_seconds=30, catch_up_seconds=60, apply_rates=rates
    )


def test_fast_load_earns_no_credit_for_the_job_after_it():
    throttler = throttler_after((25 << 20, "t"))
    throttler.observe(2, lagging(HUGE))
    assert throttler.throttled.writers == (2,)


def test_upload_does_not_wait_for_ddl():
    throttler = throttler_after((200, ""), (100_000, "files"), (4 << 20, "files"))
    throttler.add_ddl(2, 60)
    throttler.observe(6, lagging(10e6))
    assert throttler.throttled == ThrottledSessions(alters=True)


def test_upload_does_not_wait_for_a_job_on_another_table():
    throttler = throttler_after((HUGE, "t"), (4 << 20, "files"), (4 << 20, "t"))
    assert throttler.throttled == ThrottledSessions(writers=(2, 4), responses=(4,), alters=True)


def test_job_that_changes_its_table_is_held_at_the_same_backlog():
    throttler = throttler_after(*((3 << 20, table) for table in "abcdefgh"))
    assert throttler.throttled == throttler_after(*[(3 << 20, "t")] * 8).throttled != ThrottledSessions()


def test_waits_are_bounded_by_the_size_of_the_commit_while_the_follower_stands_still():
    throttler = behind()
    assert throttler.throttled == ThrottledSessions(writers=(2, 3), responses=(3,), alters=True)
    throttler.observe(0.25, MemberNotice(applied_sequence=1))
    assert throttler.throttled == ThrottledSessions(writers=(2,), alters=True)
    throttler.observe(MAX_SECONDS, MemberNotice(applied_sequence=1))
    assert throttler.throttled == ThrottledSessions()


@pytest.mark.parametrize(
    "follower", [None, MemberNotice(applied_sequence=1, lock=LockNotice()), MemberNotice(applied_sequence=3)]
)
def test_nobody_waits_for_a_follower_that_is_gone_blocked_or_done(follower):
    throttler = behind()
    throttler.observe(0.1, follower)
    assert throttler.throttled == ThrottledSessions()


def test_nobody_waits_without_flow_control():
    throttler = behind(math.inf)
    throttler.add_ddl(4, 3600)
    throttler.observe(100, MemberNotice(applied_sequence=1, catch_up_seconds=3600))
    assert throttler.throttled == ThrottledSessions()


def test_alter_waits_for_a_long_one_before_it_and_for_any_long_backlog():
    throttler = throttler_after()

    def waits(**notice):
        throttler.observe(0, MemberNotice(**notice))
        return throttler.throttled.alters

    throttler.add_ddl(2, 1)
    assert not waits(applied_sequence=1)
    throttler.add_ddl(3, 60)
    assert waits(applied_sequence=1)
    assert not waits(applied_sequence=3)
    assert waits(applied_sequence=3, catch_up_seconds=30)


@pytest.mark.parametrize("follower", [None, MemberNotice(settled_index=1)])
def test_ddl_waits_until_the_follower_has_checkpointed_enough_or_is_gone(follower):
    throttler = throttler_after(limit_seconds=math.inf)
    for index in range(MAX_UNCHECKPOINTED):
        assert not throttler.throttled.ddl
        throttler.add_non_transactional(0, index + 1, delays_repair=False)
    assert throttler.throttled.ddl
    throttler.observe(0, follower)
    assert not throttler.throttled.ddl


@pytest.mark.parametrize(("count", "seconds"), [(4, 4 * REPAIR_PAUSE_SECONDS), (40, MAX_DDL_WAIT_SECONDS)])
def test_pauses_for_a_repair_add_up_to_a_bound(count, seconds):
    throttler = throttler_after()
    for index in range(count):
        throttler.add_non_transactional(0, index, delays_repair=True)
    throttler.observe(seconds - 0.01, None)
    assert throttler.throttled.ddl
    throttler.observe(seconds + 0.01, None)
    assert not throttler.throttled.ddl
