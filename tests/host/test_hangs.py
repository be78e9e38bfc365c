"""A silent process is charged only for time in which it could have responded."""

import pytest

from wolfscale.host.hangs import Activity, Silence


def steps_until_it_hangs(states, share, *, memory_mb=50, count=1):
    silence = Silence(10, count)
    for step in range(10_000):
        if silence.step(Activity(states=states, processor_seconds=step * share, memory_mb=memory_mb)):
            return step
    return None


@pytest.mark.parametrize(
    ("states", "share", "steps"),
    [
        pytest.param("SS", 0, 10, id="deadlock"),
        pytest.param("TT", 0, 10, id="stopped"),
        pytest.param("RS", 1, 10, id="endless loop"),
        pytest.param("R", 1 / 32, 320, id="throttled"),
        pytest.param("T", 1 / 32, 320, id="throttled by signals"),
        pytest.param("R", 3600, 10, id="pauses booked as processor time"),
        pytest.param("R", 0, None, id="no core"),
        pytest.param("SR", 0, None, id="no core for the thread with the lock"),
        pytest.param("DR", 1, None, id="disk"),
        pytest.param("t", 0, None, id="debugger"),
    ],
)
def test_silent_process_is_charged_by_what_it_does(states, share, steps):
    assert steps_until_it_hangs(states, share) == steps


def test_process_with_much_memory_may_compute_longer_but_not_block_longer():
    assert [steps_until_it_hangs("S", share, memory_mb=200) for share in (1, 0)] == [110, 10]


def test_process_that_starts_may_compute_but_not_block():
    assert [steps_until_it_hangs("S", share, count=0) for share in (1, 0)] == [None, 10]


def test_process_of_which_the_kernel_tells_nothing_never_hangs():
    silence = Silence(1, 1)
    assert not any(silence.step(None) for _ in range(10))


def test_memory_that_a_process_has_long_had_gives_it_no_more_time():
    silence = Silence(10, 1, usual_mb=500)
    steps = (silence.step(Activity(states="R", processor_seconds=n, memory_mb=500)) for n in range(12))
    assert any(steps)
