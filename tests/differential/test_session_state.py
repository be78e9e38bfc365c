"""A session's state is that of one MariaDB after any fault, or the statement that needs it gets an error.

Each difference names its program: WOLFSCALE_DIFFERENTIAL_PROGRAM=kill:7 runs that alone, and shrinks it.
WOLFSCALE_DIFFERENTIAL_PROGRAM=kill runs all programs with that fault.
"""

import os

import pytest
import trio

from tests.support.differential.servers import running_servers
from tests.support.differential.session_state.comparison import Comparison
from tests.support.differential.session_state.programs import Fault, generate, name_of
from tests.support.differential.shrinking import CHOSEN
from tests.support.seeds import CHAOS, chance_from

pytestmark = pytest.mark.cluster

SECONDS = float(os.environ.get("WOLFSCALE_DIFFERENTIAL_SECONDS", "3600")) / 6 if CHAOS and not CHOSEN else 0
ROUNDS = (
    (Fault.NONE,),
    (Fault.RELEASE,),
    (Fault.SWITCHOVER,),
    (Fault.KILL,),
    (Fault.RELEASE, Fault.SWITCHOVER, Fault.KILL),
)
PROGRAMS = 200
"""This many sessions share the faults of a round."""


async def test_session_state_is_that_of_one_mariadb_or_an_error() -> None:
    chosen_faults, _, chosen_seed = (CHOSEN or "").partition(":")
    chance, differing, total = chance_from(0), [], 0
    assert chosen_faults in ("", *map(name_of, ROUNDS))
    async with running_servers() as servers:
        comparison = Comparison(servers)
        await comparison.create_database()
        deadline = trio.current_time() + SECONDS
        while not total or trio.current_time() < deadline:
            for faults in ROUNDS:
                seeds = [chance.randrange(1 << 32) for _ in range(PROGRAMS)]
                if CHOSEN and chosen_faults != name_of(faults):
                    continue
                programs = [generate(seed, faults) for seed in ([int(chosen_seed)] if chosen_seed else seeds)]
                total += len(programs)
                for difference in await comparison.differences(programs):
                    print(await comparison.shrink(difference) if chosen_seed else difference, flush=True)
                    differing.append(difference.program.name)
    print(f"{len(differing)} of {total} programs differ; errors after a loss: {dict(comparison.outcomes)}")
    assert not differing
