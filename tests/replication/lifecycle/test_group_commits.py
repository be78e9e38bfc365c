"""The wait for a group commit follows the commits that have lately overlapped."""

import hypothesis
from hypothesis import strategies as st

from wolfscale.replication.lifecycle.group_commits import (
    FULL_MEMORY_STEPS,
    FULL_STEPS,
    NO_WAIT,
    RecentCommits,
)

STEPS = st.lists(st.tuples(st.floats(0, 100), st.floats(0, 10), st.booleans()), max_size=20)


def waits_after(overlaps, *, is_full, round_seconds=0.006):
    recent = RecentCommits()
    return [recent.wait_after(overlap, round_seconds, is_full=is_full) for overlap in overlaps]


@hypothesis.given(STEPS, st.floats(0, 1.49), st.booleans())
def test_lone_writer_does_not_wait_whatever_came_before(steps, overlap, is_full):
    recent = RecentCommits()
    for earlier, seconds, was_full in steps:
        recent.wait_after(earlier, seconds, is_full=was_full)
    assert recent.wait_after(overlap, 0.01, is_full=is_full) == NO_WAIT


@hypothesis.given(st.integers(2, 50), st.lists(st.floats(0, 1), min_size=1), st.booleans())
def test_group_never_waits_for_more_commits_than_there_are_writers(writers, shares, is_full):
    waits = waits_after([share * writers for share in shares], is_full=is_full)
    assert max(wait.commits for wait in waits) <= writers


def test_wait_on_a_machine_with_room_is_half_a_round_within_limits():
    found = [waits_after([3], is_full=False, round_seconds=each)[0] for each in (0.0001, 0.006, 1)]
    assert found == [(3, 1000), (3, 3000), (3, 5000)]


def test_wait_is_long_only_on_a_machine_that_stays_full_and_forgets_writers_that_have_left():
    waits = waits_after([20, *[3] * FULL_MEMORY_STEPS], is_full=True)
    assert waits[FULL_STEPS - 2 : FULL_STEPS] == [(3, 3000), (20, 50_000)]
    assert waits[-1] == (3, 50_000)
