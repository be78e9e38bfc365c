"""A replica's lag in seconds, and the estimate of how long it takes to catch up."""

import pytest

from wolfscale.replication.members.backlog import MAX_SAMPLES, Applied, Backlog


def at(sequence: int) -> Applied:
    return Applied(sequence, sequence)


def follow(backlog: Backlog, seconds: range, committed, applied, *, locked: bool = False) -> None:
    for now in seconds:
        backlog.note_committed(now, committed(now))
        backlog.note_applied(now, at(applied(now)), locked=locked)


def test_replica_at_half_the_leaders_rate_lags_by_half_the_time_and_needs_all_of_it() -> None:
    backlog = Backlog(lambda _: 0)
    follow(backlog, range(61), lambda now: 100 * now, lambda now: 50 * now)
    assert backlog.lag_seconds(60, 3000) == pytest.approx(30, abs=0.1)
    assert backlog.catch_up_seconds(60, at(3000), 3000) == pytest.approx(60, rel=0.01)
    assert backlog.lag_seconds(60, 6000) == 0


def test_estimate_for_a_slow_replica_is_right_after_a_few_seconds() -> None:
    backlog = Backlog(lambda _: 0)
    follow(backlog, range(5), lambda now: 10 * now, lambda now: 2 * now)
    assert backlog.catch_up_seconds(4, at(8), 32) == pytest.approx(16, rel=0.1)


def test_few_commits_that_are_applied_at_once_are_no_measure_of_the_rate() -> None:
    backlog = Backlog(lambda _: 0)
    follow(backlog, range(1, 60), lambda now: now, lambda now: now - 1)
    assert backlog.catch_up_seconds(59, at(58), 200) < 0.5


@pytest.mark.parametrize(("waited", "left"), [(10, 80), (85, 5), (100, 10)])
def test_ddl_takes_as_long_as_on_the_leader(waited: int, left: int) -> None:
    backlog = Backlog({8: 90}.__getitem__)
    follow(backlog, range(waited + 1), lambda _: 8, lambda _: 7)
    assert backlog.lag_seconds(waited, 7) == waited
    assert backlog.catch_up_seconds(waited, at(7), 1) == pytest.approx(left, abs=0.1)


def test_ddl_that_has_ended_leaves_the_rate_as_it_was() -> None:
    backlog = Backlog(lambda sequence: 90 * (sequence == 8))
    follow(backlog, range(91), lambda _: 2008, lambda now: 7 if now < 90 else 8)
    assert backlog.catch_up_seconds(90, at(8), 2000) == 1


def test_lock_that_a_new_leader_would_end_adds_to_the_lag_but_not_to_the_estimate() -> None:
    backlog = Backlog(lambda _: 0)
    follow(backlog, range(601), lambda _: 8, lambda _: 7, locked=True)
    assert backlog.lag_seconds(600, 7) == 600
    assert backlog.catch_up_seconds(600, at(7), 1) < 0.1


def test_member_that_was_away_for_an_hour_lags_by_what_is_left_of_it() -> None:
    backlog = Backlog(lambda _: 0)
    backlog.note_committed(0, 1000)
    backlog.note_committed(3599, 0)
    backlog.note_committed(3600, 37_000)
    assert backlog.lag_seconds(3600, 1000) == pytest.approx(3600, abs=1)
    assert backlog.lag_seconds(3600, 28_000) == pytest.approx(900, abs=1)


def test_clone_of_a_day_keeps_few_samples_and_knows_the_lag_afterwards() -> None:
    backlog = Backlog(lambda _: 0)
    for now in range(86_401):
        backlog.note_committed(now, 10 * now)
        backlog.note_applied(now, None)
    assert len(backlog._samples) <= MAX_SAMPLES
    assert backlog.lag_seconds(86_400, 432_000) == pytest.approx(43_200, abs=1)
