"""A replica's lag in seconds, and the estimate of how long it takes to catch up."""

import pytest

from wolfscale.replication.log.heavy_groups import HeavyGroup
from wolfscale.replication.members.backlog import MAX_SAMPLES, Backlog

ALTER = HeavyGroup(sequence=8, seconds=90)
LARGE = HeavyGroup(sequence=8, size_bytes=200_000_000)


def backlog_of(*groups: HeavyGroup, head_start=lambda _: 0) -> Backlog:
    backlog = Backlog(head_start)
    backlog.heavy.update((group.sequence, group) for group in groups)
    return backlog


def follow(backlog: Backlog, seconds: range, committed, applied, *, locked: bool = False) -> None:
    for now in seconds:
        backlog.note_committed(now, committed(now))
        backlog.note_applied(now, applied(now), locked=locked)


def test_replica_at_half_the_leaders_rate_lags_by_half_the_time_and_needs_all_of_it() -> None:
    backlog = Backlog()
    follow(backlog, range(61), lambda now: 100 * now, lambda now: 50 * now)
    assert backlog.lag_seconds(60, 3000) == pytest.approx(30, abs=0.1)
    assert backlog.estimate(60, 3000, 3000).seconds == pytest.approx(60, rel=0.01)
    assert backlog.lag_seconds(60, 6000) == 0


def test_estimate_for_a_slow_replica_is_right_after_a_few_seconds() -> None:
    backlog = Backlog()
    follow(backlog, range(5), lambda now: 10 * now, lambda now: 2 * now)
    assert backlog.estimate(4, 8, 32).seconds == pytest.approx(16, rel=0.1)


def test_few_commits_that_are_applied_at_once_are_no_measure_of_the_rate() -> None:
    backlog = Backlog()
    follow(backlog, range(1, 60), lambda now: now, lambda now: now - 1)
    assert backlog.estimate(59, 58, 200).seconds < 0.5


@pytest.mark.parametrize(("waited", "left"), [(10, 80), (85, 5), (100, 10)])
def test_ddl_takes_as_long_as_on_the_leader(waited: int, left: int) -> None:
    backlog = backlog_of(ALTER)
    follow(backlog, range(waited + 1), lambda _: 8, lambda _: 7)
    assert backlog.lag_seconds(waited, 7) == waited
    assert backlog.estimate(waited, 7, 1).seconds == pytest.approx(left, abs=0.1)


@pytest.mark.parametrize("heavy", [[ALTER], [LARGE], []])
def test_slow_group_that_has_ended_leaves_the_rate_as_it_was(heavy) -> None:
    backlog = backlog_of(*heavy)
    follow(backlog, range(91), lambda _: 2008, lambda now: 7 if now < 90 else 8)
    assert backlog.estimate(90, 8, 2000).seconds == 1


def test_lock_that_a_new_leader_would_end_adds_to_the_lag_but_not_to_the_estimate() -> None:
    backlog = Backlog()
    follow(backlog, range(601), lambda _: 8, lambda _: 7, locked=True)
    assert backlog.lag_seconds(600, 7) == 600
    assert backlog.estimate(600, 7, 1).seconds < 0.1


def test_member_that_was_away_for_an_hour_lags_by_what_is_left_of_it() -> None:
    backlog = Backlog()
    backlog.note_committed(0, 1000)
    backlog.note_committed(3599, 0)
    backlog.note_committed(3600, 37_000)
    assert backlog.lag_seconds(3600, 1000) == pytest.approx(3600, abs=1)
    assert backlog.lag_seconds(3600, 28_000) == pytest.approx(900, abs=1)


def test_clone_of_a_day_keeps_few_samples_and_knows_the_lag_afterwards() -> None:
    backlog = Backlog()
    for now in range(86_401):
        backlog.note_committed(now, 10 * now)
        backlog.note_applied(now, None)
    assert len(backlog._samples) <= MAX_SAMPLES
    assert backlog.lag_seconds(86_400, 432_000) == pytest.approx(43_200, abs=1)


def test_small_groups_that_are_all_slow_set_the_rate() -> None:
    backlog = Backlog()
    follow(backlog, range(21), lambda _: 12, lambda now: now // 10)
    assert backlog.estimate(20, 2, 10) == (100, 0)


def test_large_transaction_counts_down_and_gives_its_speed_to_the_next() -> None:
    backlog = backlog_of(LARGE, HeavyGroup(sequence=9, size_bytes=100_000_000))
    follow(backlog, range(11), lambda _: 9, lambda _: 7)
    backlog.note_progress(10, LARGE, 0.1, 0.01)
    assert backlog.estimate(10, 7, 2) == pytest.approx((90 + 50, 8), abs=0.1)
    assert backlog.estimate(80, 7, 2) == pytest.approx((20 + 50, 9), abs=0.1)


@pytest.mark.parametrize(("applied", "left"), [(7, 60), (6, 10 + 60)])
def test_alter_that_began_late_needs_the_rest_of_the_leaders_time(applied: int, left: int) -> None:
    backlog = backlog_of(ALTER, head_start=lambda _: 30)
    follow(backlog, range(11), lambda _: 8, lambda _: applied)
    assert backlog.estimate(10, applied, 2) == pytest.approx((left, 8), abs=0.1)


def test_heavy_group_is_not_blamed_for_a_stopped_replica_or_for_many_small_groups() -> None:
    backlog = backlog_of(LARGE)
    follow(backlog, range(2), lambda _: 8, lambda _: 7)
    assert backlog.estimate(1, 7, 1).slowest_sequence == 8
    assert backlog.estimate(1, 7, 1_000_000).slowest_sequence == 0
    assert backlog.estimate(600, 7, 1).slowest_sequence == 0
