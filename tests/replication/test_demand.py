"""Turns of work for a replica: at once while somebody waits, else seldom."""

import pytest
import trio

from wolfscale.replication.mariadb.demand import DEMAND_SECONDS, TURN_SECONDS, Demand, Pace


async def _times(pace: Pace, turns: int) -> list[float]:
    found = []
    for _ in range(turns):
        await pace.turn()
        found.append(round(trio.current_time(), 6))
    return found


@pytest.mark.autojump
async def test_turns_are_seldom_while_nobody_waits() -> None:
    pace = Pace(Demand())
    assert await _times(pace, 3) == [0, TURN_SECONDS, 2 * TURN_SECONDS]
    await trio.sleep(1)
    began = trio.current_time()
    assert await _times(pace, 1) == [round(began, 6)]


@pytest.mark.autojump
async def test_who_waits_gets_a_turn_at_once_and_the_next_ones_too() -> None:
    demand = Demand()
    pace = Pace(demand)
    await pace.turn()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(pace.turn)
        await trio.sleep(TURN_SECONDS / 2)
        demand.renew()
    assert await _times(pace, 3) == [TURN_SECONDS / 2] * 3
    await trio.sleep(DEMAND_SECONDS)
    assert not demand.lasts
