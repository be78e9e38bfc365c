"""Generated programs of several sessions get the same responses from a cluster as from one MariaDB.

No statement waits for a lock, so the order of the steps decides everything. Under `make chaos` the rounds go
on for an hour, or for WOLFSCALE_DIFFERENTIAL_SECONDS; `pytest -s` shows each difference when it is found.
A difference names its program: WOLFSCALE_DIFFERENTIAL_PROGRAM=kill:7 runs that alone, and shrinks it further.
Choose its test with `-k`, since each has a generator of its own.
"""

import os

import pytest
import trio

from tests.support.differential import own_writes
from tests.support.differential.brakes import LocalRead
from tests.support.differential.generator import generate
from tests.support.differential.program import Loss
from tests.support.differential.servers import COUNTERS, running_servers
from tests.support.differential.shrinking import CHOSEN, differences
from tests.support.seeds import CHAOS, chance_from

pytestmark = pytest.mark.cluster

SECONDS = float(os.environ.get("WOLFSCALE_DIFFERENTIAL_SECONDS", "3600")) if CHAOS and not CHOSEN else 0
SEEDS = range(1 + int(SECONDS // 1500))
"""No single test may take an hour."""
ROUNDS = ((Loss.NONE, 20), (Loss.SWITCHOVER, 8), (Loss.KILL, 8))
"""Each round has this many programs. The gate has time for half of them."""
OWN_WRITE_PROGRAMS = 5


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize(
    ("has_plans", "share"), [(True, 0.5), (True, 1), (False, 1)], ids=["half", "plans", "no_plans"]
)
async def test_generated_programs_run_as_on_one_mariadb(has_plans: bool, share: float, seed: int) -> None:
    chance, differing, total = chance_from(seed), [], 0
    async with running_servers(has_plans=has_plans) as servers:
        if CHOSEN:
            way, number = CHOSEN.split(":")
            differing, total = await differences(servers, [generate(int(number), Loss(way))]), 1
        deadline = trio.current_time() + SECONDS / (3 * len(SEEDS))
        while not total or trio.current_time() < deadline:
            for loss, count in ROUNDS:
                programs = [generate(chance.randrange(1 << 32), loss) for _ in range(count)]
                programs = programs[: int(share * count)]
                differing += await differences(servers, programs)
                total += len(programs)
        counts = await servers.counts()
    print(f"{total} programs: {dict(counts)}")
    assert not differing
    assert CHOSEN or [name for name in COUNTERS if not counts[name]] == (
        [] if has_plans else ["planned_reads"]
    )


@pytest.mark.parametrize("loss", Loss, ids=lambda loss: loss.value)
async def test_own_writes_are_read_on_a_follower_that_is_behind(loss: Loss) -> None:
    chance = chance_from(list(Loss).index(loss))
    async with running_servers() as servers:
        # A busy follower may leave any one read to the leader, or wait for all tables.
        for _ in range(OWN_WRITE_PROGRAMS):
            seed = int(CHOSEN.split(":")[1]) if CHOSEN else chance.randrange(1 << 32)
            if differing := await differences(servers, [own_writes.generate(seed, loss)]):
                break
            if not (lacking := lacking_reads(servers.brakes.local_reads, loss)):
                break
            print(f"no follower has yet run {lacking}")
    print(f"{len(servers.brakes.local_reads)} local reads")
    assert not differing
    assert not lacking


def lacking_reads(reads: list[LocalRead], loss: Loss) -> list[str]:
    """Name the kinds of reads that no held follower has run itself."""
    # The id 0 is read before any write.
    reads = [read for read in reads if not read.sql.endswith(" 0")]
    kinds = {
        "a read of a write from before the loss": loss is Loss.NONE or any(r.follows_loss for r in reads)
    }
    for source in own_writes.SOURCES:
        found = [read for read in reads if f"{source.split('.')[-1]} WHERE" in read.sql]
        kinds[f"{source} as text"] = any(not read.binary for read in found)
        kinds[f"{source} prepared"] = any(read.binary for read in found)
        kinds[f"{source} in autocommit"] = any(not read.in_transaction for read in found)
        kinds[f"{source} in a transaction"] = any(read.in_transaction for read in found)
    kinds["a read of another table without the write"] = any(read.is_behind for read in reads)
    return [kind for kind, has_run in kinds.items() if not has_run]
