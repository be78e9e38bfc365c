"""Generated programs of several sessions get the same responses from a cluster as from one MariaDB.

No statement waits for a lock, so the order of the steps decides everything. Under `make chaos` the rounds go
on for an hour, or for WOLFSCALE_DIFFERENTIAL_SECONDS; `pytest -s` shows each difference when it is found.
A difference names its program: WOLFSCALE_DIFFERENTIAL_PROGRAM=kill:7 runs that alone, and shrinks it further.
"""

import os

import pytest
import trio

from tests.support.differential.comparison import compare
from tests.support.differential.generator import generate
from tests.support.differential.program import Loss, Program
from tests.support.differential.servers import COUNTERS, Servers, running_servers
from tests.support.differential.shrinking import repeats, shrink
from tests.support.seeds import CHAOS, chance_from

pytestmark = pytest.mark.cluster

CHOSEN = os.environ.get("WOLFSCALE_DIFFERENTIAL_PROGRAM")
SECONDS = float(os.environ.get("WOLFSCALE_DIFFERENTIAL_SECONDS", "3600")) if CHAOS and not CHOSEN else 0
SEEDS = range(1 + int(SECONDS // 1500))
"""No single test may take an hour."""
ROUNDS = ((Loss.NONE, 20), (Loss.SWITCHOVER, 8), (Loss.KILL, 8))
"""Each round has this many programs."""
SHRINK_SECONDS = 300 if CHOSEN else 5


async def differences(servers: Servers, programs: list[Program]) -> list[str]:
    """Print the differences that programs show, and return the names of these programs."""
    names = []
    for difference in await compare(servers, programs):
        if difference.may_be_chance and not await repeats(servers, difference):
            print(f"not repeated, {difference.program.name}:", *difference.transcript[-3:], flush=True)
        else:
            print(await shrink(servers, difference, SHRINK_SECONDS), flush=True)
            names.append(difference.program.name)
    return names


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("has_plans", [True, False], ids=["plans", "no_plans"])
async def test_generated_programs_run_as_on_one_mariadb(has_plans: bool, seed: int) -> None:
    chance, differing, total = chance_from(seed), [], 0
    async with running_servers(has_plans=has_plans) as servers:
        if CHOSEN:
            way, number = CHOSEN.split(":")
            differing, total = await differences(servers, [generate(int(number), Loss(way))]), 1
        deadline = trio.current_time() + SECONDS / (2 * len(SEEDS))
        while not total or trio.current_time() < deadline:
            for loss, count in ROUNDS:
                programs = [generate(chance.randrange(1 << 32), loss) for _ in range(count)]
                differing += await differences(servers, programs)
                total += count
        counts = await servers.counts()
    print(f"{total} programs: {dict(counts)}")
    assert not differing
    assert CHOSEN or [name for name in COUNTERS if not counts[name]] == (
        [] if has_plans else ["planned_reads"]
    )
