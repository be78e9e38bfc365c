"""Looks that are repeated end their pauses together."""

import pytest
import trio

from wolfscale.common.tasks.timers import sleep_aligned


@pytest.mark.autojump
async def test_looks_that_began_apart_come_together_and_never_in_a_hurry():
    woken = {}

    async def look(began, takes):
        await trio.sleep(began)
        for _ in range(3):
            await sleep_aligned(1.0)
            woken.setdefault(began, []).append(trio.current_time())
            await trio.sleep(takes)

    async with trio.open_nursery() as nursery:
        for began, takes in ((0.0, 0.0), (0.3, 0.1), (0.9, 0.9)):
            nursery.start_soon(look, began, takes)
    assert woken == {0.0: [1, 2, 3], 0.3: [1, 2, 3], 0.9: [2, 4, 6]}
