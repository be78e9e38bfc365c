"""The bound on the age of reads, on a clock that jumps."""

from collections.abc import Awaitable, Callable

import pytest
import trio
import trio.testing

from wolfscale.proxy.cluster.staleness import Staleness
from wolfscale.proxy.errors import ControlLost

BOUND = 10


class Majority:
    """Commits one transaction a second, and confirms that while it can be reached."""

    def __init__(self) -> None:
        self.is_reached = True
        self.response_seconds = 0.0

    async def confirm(self) -> int:
        if not self.is_reached:
            raise ControlLost("no majority")
        sequence = int(trio.current_time())
        await trio.sleep(self.response_seconds)
        return sequence


Scene = Callable[[Staleness, Majority], Awaitable[None]]


def after_100_seconds(scene: Scene) -> Callable[[], None]:
    """Make a test of what happens when the majority has been asked for so long."""

    async def play() -> None:
        staleness, majority = Staleness(BOUND, trio.current_time), Majority()
        assert staleness.is_exceeded(1 << 60), "nothing is known of its age yet"
        async with trio.open_nursery() as nursery:
            nursery.start_soon(staleness.run, majority.confirm)
            await trio.sleep_until(100.5)
            await scene(staleness, majority)
            nursery.cancel_scope.cancel()

    def test() -> None:
        trio.run(play, clock=trio.testing.MockClock(autojump_threshold=0))

    return test


@after_100_seconds
async def test_server_that_lacks_an_old_commit_is_too_stale(staleness: Staleness, majority: Majority) -> None:
    assert staleness.is_exceeded(100 - BOUND)
    assert not staleness.is_exceeded(100 - BOUND + 1)


@after_100_seconds
async def test_server_is_too_stale_while_nobody_confirms(staleness: Staleness, majority: Majority) -> None:
    majority.is_reached = False
    await trio.sleep(BOUND - 1)
    assert not staleness.is_exceeded(100)
    await trio.sleep(1)
    assert staleness.is_exceeded(1 << 60)
    majority.is_reached = True
    await trio.sleep(1)
    assert not staleness.is_exceeded(112)


@after_100_seconds
async def test_late_response_is_as_old_as_its_query(staleness: Staleness, majority: Majority) -> None:
    majority.response_seconds = BOUND + 1
    await trio.sleep(BOUND + 2)
    assert staleness.is_exceeded(1 << 60)


@pytest.mark.autojump
async def test_without_a_bound_nobody_is_asked() -> None:
    with trio.move_on_after(100):
        await Staleness().run(pytest.fail)
    assert not Staleness().is_exceeded(0)
