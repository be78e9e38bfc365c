"""Turns of work for a replica: at once while somebody waits, else seldom."""

import pytest
import trio

from wolfscale.replication.mariadb.demand import (
    BURST_GROUPS,
    DEMAND_SECONDS,
    LONGEST_TURN_SECONDS,
    TURN_ENTRIES,
    TURN_SECONDS,
    WAITING_SECONDS,
    BurstPace,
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
    [(20, TURN_SECONDS), (500, LONGEST_TURN_SECONDS), (5 * TURN_ENTRIES, 0.2), (50_000, TURN_SECONDS)],
)
async def test_turns_are_longer_while_commits_keep_coming_and_not_too_many_gather(
    commits_per_second, seconds
):
    pace = Pace(Demand(), lambda: round(commits_per_second * trio.current_time()))
    *_, last_but_one, last = await _times(pace, 5)
    assert last - last_but_one == pytest.approx(seconds)


async def _waits(pace: BurstPace, totals: list[int], pause: float = 0.0) -> list[float]:
    """How long each turn is followed by none, after which so many groups have been served in all."""
    found = []
    for total in totals:
        await trio.sleep(pause)
        pace.begin()
        began = trio.current_time()
        await pace.end(total)
        found.append(round(trio.current_time() - began, 6))
    return found


@pytest.mark.autojump
async def test_burst_has_long_turns_until_one_has_none_of_it() -> None:
    totals = [1, BURST_GROUPS - 1, BURST_GROUPS, 30, 30, 31]
    assert await _waits(BurstPace(Demand()), totals) == [0, 0, *[LONGEST_TURN_SECONDS] * 2, 0, 0]


@pytest.mark.autojump
async def test_groups_that_come_now_and_then_are_no_burst() -> None:
    assert not any(await _waits(BurstPace(Demand()), list(range(1, 3 * BURST_GROUPS)), pause=1))


@pytest.mark.autojump
async def test_who_waits_is_not_held_up_by_a_burst() -> None:
    demand = Demand()
    pace = BurstPace(demand)
    demand.renew()
    assert await _waits(pace, [20]) == [0]
    await trio.sleep(WAITING_SECONDS + 0.01)
    began = trio.current_time()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(_waits, pace, [40])
        await trio.sleep(0.1)
        assert demand.lasts
        assert nursery.child_tasks
        demand.renew()
    assert trio.current_time() - began == pytest.approx(0.1)
