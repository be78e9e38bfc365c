"""Turns of work for a replica: at once while somebody waits, else seldom."""

import pytest
import trio

from wolfscale.replication.mariadb.replica.demand import (
    DEMAND_SECONDS,
    MAX_TURN_SECONDS,
    TURN_ENTRIES,
    TURN_SECONDS,
    Demand,
    Pace,
)


async def _times(pace: Pace, turns: int) -> list[float]:
    found = []
    for _ in range(turns):
        await pace.turn()
        found.append(round(trio.current_time(), 6))
    return found


@pytest.mark.autojump
async def test_turns_are_seldom_while_nobody_waits() -> None:
    pace = Pace(Demand(), lambda: 0)
    assert await _times(pace, 3) == [0, TURN_SECONDS, 2 * TURN_SECONDS]
    await trio.sleep(1)
    began = trio.current_time()
    assert await _times(pace, 1) == [round(began, 6)]


@pytest.mark.autojump
async def test_who_waits_gets_a_turn_at_once_and_the_next_ones_too() -> None:
    demand = Demand()
    pace = Pace(demand, lambda: 0)
    await pace.turn()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(pace.turn)
        await trio.sleep(TURN_SECONDS / 2)
        demand.renew()
    assert await _times(pace, 3) == [TURN_SECONDS / 2] * 3
    await trio.sleep(DEMAND_SECONDS)
    assert not demand.lasts


@pytest.mark.autojump
@pytest.mark.parametrize(
    ("commits_per_second", "seconds"),
    [(20, TURN_SECONDS), (500, MAX_TURN_SECONDS), (5 * TURN_ENTRIES, 0.2), (50_000, TURN_SECONDS)],
)
async def test_turns_are_longer_while_commits_keep_coming_and_not_too_many_gather(
    commits_per_second, seconds
):
    pace = Pace(Demand(), lambda: round(commits_per_second * trio.current_time()))
    *_, last_but_one, last = await _times(pace, 5)
    assert last - last_but_one == pytest.approx(seconds)
