"""After a crash of all members at any point of a migration, each holds what a plain MariaDB would.

CONTRIBUTING.md lists the variables that select the points.
"""

import os
import random
import time
from collections import deque

import pymysql
import pytest
import trio

from tests.faults.crash_points import Place, Point, Selection
from tests.faults.crash_trials import Outcome, Trials
from tests.faults.fault_cluster import disk_cluster
from tests.support.seeds import chance_from
from wolfscale.errors import WolfScaleError, leaves

pytestmark = [pytest.mark.faults, pytest.mark.usefixtures("needs_disks")]

SEED = int(os.environ.get("WOLFSCALE_SEED") or 1)
FILE_SYSTEM = os.environ.get("WOLFSCALE_CRASH_FILE_SYSTEM") or "ext4"
FEW = {Place.ALONE: 5, Place.FOLLOWERS: 2}
DELICATE = "django.*(ADD COLUMN|RENAME|MODIFY `points`)|swaps.*RENAME TABLE"
"""The few points lie in these statements, where a wrong recovery costs a table, a column or a foreign key."""
MORE = {Place.ALONE: 16, Place.LEADER: 6, Place.FOLLOWERS: 6}
GENERATED = {Place.ALONE: 12, Place.LEADER: 3, Place.FOLLOWERS: 3}


@pytest.mark.parametrize("place", FEW)
async def test_crash_in_a_change_of_a_table_leaves_what_a_plain_server_has(place: Place) -> None:
    await _try_points(place, Selection(count=FEW[place], statements=DELICATE, moments="rename|after the OK"))


async def test_fact_16_power_cut_within_a_drop_leaves_nothing_of_the_table() -> None:
    selection = Selection(count=None, statements="DROP TABLE `articles`", moments="power cut before unlink")
    await _try_points(Place.ALONE, selection)


# All points take hours, and an async test has a fixed time limit. Each wait of a trial has its own.
@pytest.mark.timeout(0 if os.environ.get("WOLFSCALE_CRASH_POINTS") else None, method="thread")
@pytest.mark.parametrize("place", MORE)
def test_crash_at_any_point_leaves_what_a_plain_server_has(place: Place) -> None:
    trio.run(_try_points, place, Selection.from_environment(MORE[place]))


@pytest.mark.timeout(0 if os.environ.get("WOLFSCALE_CRASH_POINTS") else None, method="thread")
@pytest.mark.parametrize("place", GENERATED)
def test_crash_at_any_point_of_a_generated_table_is_no_worse_than_on_a_plain_server(place: Place) -> None:
    tables = chance_from(SEED).getrandbits(32)
    trio.run(_try_points, place, Selection.from_environment(GENERATED[place], tables))


async def _try_points(place: Place, selection: Selection) -> None:
    chance = random.Random(f"{chance_from(SEED).random()} {place}")
    steps = await trio.to_thread.run_sync(selection.steps, chance)
    due: deque[Point] | None = None
    failures, reached = [], []
    while due is None or due:
        async with disk_cluster(1 if place is Place.ALONE else 3, FILE_SYSTEM) as disks:
            trials = Trials(disks, place)
            if due is None:
                due = deque(selection.points(await trials.survey(steps), chance))
                assert due, f"no point matches {selection}"
                print(f"\n{place}: {len(due)} points on {FILE_SYSTEM}")
            while due:
                failure = await _failure_at(trials, point := due.popleft())
                if point.call:
                    reached.append(bool(trials.stops))
                if failure:
                    failures.append(failure)
                if failure or trials.damage:
                    break  # the next point must not inherit the damage
    if failures:
        pytest.fail("\n\n".join([f"{place}: {len(failures)} points have failed", *failures]), pytrace=False)
    # A background thread need not repeat a call of the survey, but the statement's own thread does.
    assert reached.count(False) <= 2 + len(reached) // 2, "the servers were not stopped at most of the calls"


async def _failure_at(trials: Trials, point: Point) -> str | None:
    """Try a point, print the outcome, and return the description of a failure."""
    started, failure = time.monotonic(), None
    setup = point.step.migration.statements[:-1] if point.step.migration.is_generated else ()
    try:
        outcome = await trials.attempt(point)
    except* (AssertionError, WolfScaleError, pymysql.MySQLError) as errors:
        outcome = "FAILED"
        failure = "\n".join(map(str, [point, *setup, *trials.stops, *leaves(errors), *trials.warnings()]))
    missed = " (call not made, crashed after the OK)" if point.call and not trials.stops else ""
    print(f"{outcome}{missed}, {time.monotonic() - started:.1f} s: {failure or point}", flush=True)
    if outcome is Outcome.DAMAGED:
        print(*setup, *trials.stops, trials.damage, sep="\n", flush=True)
    return failure
