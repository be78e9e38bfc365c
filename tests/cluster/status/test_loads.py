"""A load is the share of the last half minute in which a thread did not sleep."""

import os

from wolfscale.cluster.status.loads import WINDOW_SECONDS, Loads, thread_times
from wolfscale.replication.members.notice import Load


def test_load_rises_and_falls_within_the_window_and_a_new_process_begins_idle():
    times = {}
    loads = Loads(times.get)

    def after(seconds, *, busy_until, ids=(7,)):
        for now in seconds:
            times[ids[0]] = (100 + 0.6 * min(now, busy_until), 0.4 * min(now, busy_until))
            found = loads.measure(now, ids)
        return found

    assert WINDOW_SECONDS == 30
    assert after(range(16), busy_until=60) == [Load(busy=0.5, waiting=0.2)]
    assert after(range(16, 61), busy_until=60) == [Load(busy=1.0, waiting=0.4)]
    assert after(range(61, 76), busy_until=60) == [Load(busy=0.5, waiting=0.2)]
    assert after([76], busy_until=76, ids=(8, None, 9)) == [Load()] * 3


def test_times_of_a_thread_grow_while_it_runs_and_a_missing_process_has_none():
    before = thread_times(os.getpid())
    while (now := thread_times(os.getpid())) == before:
        assert now is not None
    assert sum(now) > sum(before)
    assert thread_times(0) is None
