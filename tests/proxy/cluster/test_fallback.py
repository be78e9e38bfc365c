"""When a read that waits for the replica goes to the leader, on trio's mock clock."""

import pytest
import trio

from wolfscale.proxy.cluster import progress
from wolfscale.proxy.cluster.fallback import (
    FULL_LEADER_SECONDS,
    STANDSTILL_SECONDS,
    seconds_to_wait,
    wait_unless_leader_is_sooner,
)
from wolfscale.proxy.cluster.view import View, Views

pytestmark = pytest.mark.autojump

WAIT, REQUIRED = 0.02, 100
SLOW_COMMIT = [(0.2, 100, 99), (0.21, 100, 100)]
"""At these times, so much is committed and so much is applied."""
STANDSTILL = [(0, 100, 99)]
LATE_STANDSTILL = [(0.2, 100, 99)]
BUSY_REPLICA = [(0.04 * step, 100, 95 + step) for step in range(6)]
BACKLOG = [(0.01 * step, 100, step) for step in range(101)]


@pytest.mark.parametrize(
    ("events", "is_full", "seconds", "expected"),
    [
        *((events, False, WAIT, WAIT) for events in (SLOW_COMMIT, STANDSTILL, BUSY_REPLICA, BACKLOG)),
        (SLOW_COMMIT, True, WAIT, 0.21),
        (BUSY_REPLICA, True, WAIT, 0.2),
        (STANDSTILL, True, WAIT, STANDSTILL_SECONDS),
        (LATE_STANDSTILL, True, WAIT, 0.2 + STANDSTILL_SECONDS),
        (BACKLOG, True, WAIT, FULL_LEADER_SECONDS),
        ([], True, WAIT, FULL_LEADER_SECONDS),
        (STANDSTILL, True, 2, 2),
        (SLOW_COMMIT, True, 0, 0),
    ],
)
async def test_read_stays_only_while_the_leader_is_full_and_the_replica_moves(
    monkeypatch, events, is_full, seconds, expected
):
    monkeypatch.setattr(progress, "monotonic_ns", lambda: round(1e9 * (1 + trio.current_time())))
    views, began = Views(View(term=1, writable=True, leader_is_full=is_full)), trio.current_time()

    async def replicate():
        for at, committed, applied in events:
            await trio.sleep_until(began + at)
            views.progress.note(term=1, committed=committed, applied=applied)
            views.moves.notify()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(replicate)
        await wait_unless_leader_is_sooner(
            views, lambda: views.progress.applied_sequence >= REQUIRED, seconds
        )
        assert trio.current_time() - began == pytest.approx(expected)
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize("is_told_by_leader", [False, True])
@pytest.mark.parametrize(
    ("ddl", "is_full", "seconds", "expected"),
    [
        (91, False, WAIT, 0),
        (REQUIRED, False, WAIT, 0),
        (90, False, WAIT, WAIT),
        (REQUIRED + 1, False, WAIT, WAIT),
        (REQUIRED, True, WAIT, WAIT),
        (REQUIRED, False, 1, 1),
    ],
)
def test_read_begins_no_short_wait_for_ddl_that_it_must_see(
    is_told_by_leader, ddl, is_full, seconds, expected
):
    views = Views(View(term=1, writable=True, leader_is_full=is_full))
    views.progress.note_redefined(0 if is_told_by_leader else ddl)
    views.progress.note(term=1, committed=REQUIRED + 1, applied=90)
    assert seconds_to_wait(views, seconds, REQUIRED, ddl if is_told_by_leader else 0) == expected
