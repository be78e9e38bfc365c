"""A member concludes from its samples whether it is full, and how many reads may run at once."""

import pytest

from wolfscale.cluster.proxy_calls.full_machine import PROBE_SECONDS, SAMPLE_SECONDS, Fullness
from wolfscale.host.processors import Use


def after(*shares, room=None):
    fullness = Fullness()
    for number, own in enumerate(shares):
        use = Use(cores=8, own=own, room=1 - own if room is None else room)
        fullness.add(use, number * SAMPLE_SECONDS, has_queue=False)
    return fullness


@pytest.mark.parametrize(
    ("shares", "is_full"),
    [
        ((0.85,), False),
        ((0.95,), True),
        ((0.95, 0.85), True),
        ((0.95, 0.75), False),
        ((0.95, 0.75, 0.85), False),
    ],
)
def test_machine_is_full_from_nine_tenths_and_down_to_eight(shares, is_full):
    assert after(*shares).is_full is is_full
    assert after(*shares).turns(workers=3) == 3 * is_full


@pytest.mark.parametrize(("own", "is_full"), [(0.6, True), (0.3, False)])
def test_machine_that_other_programs_fill_is_full_only_if_the_member_uses_most_of_it(own, is_full):
    assert after(own, room=0).is_full is is_full


def work(fullness, seconds, *, cores, workers, busy_workers, processor_share, start=0):
    """Return the mean use of a machine with unending reads that compute for a share of their time."""
    uses = []
    for number in range(round(seconds / SAMPLE_SECONDS)):
        turns = fullness.turns(workers)
        uses.append(own := min(1, turns * busy_workers * processor_share / cores) if turns else 1)
        use = Use(cores=cores, own=own, room=1 - own)
        fullness.add(use, start + number * SAMPLE_SECONDS, has_queue=turns > 0)
    return sum(uses) / len(uses)


@pytest.mark.parametrize("processor_share", [1, 0.93, 0.85, 0.5, 0.2, 0.05, 0.005])
@pytest.mark.parametrize(
    ("cores", "workers", "busy_workers"), [(0.5, 1, 1), (2, 1, 1), (32, 16, 16), (32, 16, 1)]
)
def test_turns_cost_hardly_anything_whatever_reads_wait_for_and_whichever_workers_have_them(
    cores, workers, busy_workers, processor_share
):
    load = {"cores": cores, "workers": workers, "busy_workers": busy_workers}
    assert work(Fullness(), 300, **load, processor_share=processor_share) >= 0.95


def test_limit_does_not_grow_by_the_scatter_of_a_saturated_machine():
    fullness = after(1)
    for number, own in enumerate([0.94, 1, 0.88, 0.93, 1.04] * 20):
        fullness.add(Use(cores=8, own=own, room=max(0, 1 - own)), number * SAMPLE_SECONDS, has_queue=True)
        assert fullness.turns(1) == 8


def test_limit_returns_to_one_read_for_each_core_when_reads_no_longer_wait_for_the_disk():
    fullness, load = Fullness(), {"cores": 4, "workers": 2, "busy_workers": 2}
    work(fullness, 2, **load, processor_share=0.25)
    assert fullness.turns(2) == 8
    work(fullness, 2 * PROBE_SECONDS, **load, processor_share=1, start=2)
    assert fullness.turns(2) == 2
