"""Where a sequence goes on at a new leader: behind all that the old one may have given, inside its range."""

import pytest

from wolfscale.replication.log.marks import Mark
from wolfscale.replication.mariadb.sequences import SequenceState


def state(value: int, *, step: int = 1, cycle: int = 0) -> SequenceState:
    return SequenceState(
        cycle=cycle, value=value, step=step, cache=10, least=-100, greatest=100, may_cycle=True
    )


def mark(value: int, cycle: int = 0) -> Mark:
    return Mark(cycle=cycle, value=value, reserved=value)


@pytest.mark.parametrize(
    ("old", "earlier", "following"),
    [
        (state(31), 31, 41),
        (state(31), 11, 61),
        (state(31), 51, 41),
        (state(31, step=5), 31, 81),
        (state(-20, step=-2), -20, -40),
        (state(95), 95, 95),
        (state(-95, step=-2), -95, -95),
    ],
    ids=["a cache", "as fast as before", "set back", "steps", "down", "at the end", "at the lower end"],
)
def test_sequence_that_is_behind_goes_on_where_nothing_was_given(
    old: SequenceState, earlier: int, following: int
) -> None:
    new = state(1 if old.step > 0 else 50, step=old.step)
    assert new.resuming(old.mark(mark(earlier))) == (following, 0, 0)


def test_sequence_that_has_run_out_or_begun_again_stays_so() -> None:
    assert state(1).resuming(mark(101)) == (100, 1, 0)
    assert state(90).resuming(mark(5, cycle=1)) == (5, 0, 1)


def test_sequence_that_was_logged_is_left_alone() -> None:
    assert state(31).resuming(mark(31)) is None
    assert state(41).resuming(mark(31)) is None
    assert state(-20, step=-2).resuming(mark(-10)) is None
    assert state(5, cycle=1).resuming(mark(90)) is None
