"""Where a sequence goes on at a new leader: behind all that the old one may have given, inside its range."""

import pytest

from wolfscale.replication.lifecycle.sequence_marks import SequenceState


def state(value: int, *, step: int = 1, cache: int = 10) -> SequenceState:
    return SequenceState(value=value, step=step, cache=cache, least=-100, greatest=100)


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
    assert new.is_behind(old.value)
    assert new.last_before(old.value, old.reserved(earlier)) + old.step == following


def test_sequence_that_was_logged_is_left_alone() -> None:
    assert not state(31).is_behind(31)
    assert not state(41).is_behind(31)
    assert not state(-20, step=-2).is_behind(-10)
