"""A single fault meets a whole cluster, and lasts until the other nodes' clients are served."""

import itertools
import random
import time
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import dataclass
from functools import partial

import trio

from tests.soak import bad_clients, planned, sickness
from tests.soak.cluster import RECOVERY_SECONDS
from tests.soak.faults import Faults
from tests.soak.injections import Period
from tests.soak.slow_members import called_slow, noticed
from tests.soak.workloads.base import Stage
from tests.soak.workloads.probes import Probes
from tests.support.waiting import until
from wolfscale.api.switching import NOT_CAUGHT_UP
from wolfscale.demo.cluster import Part
from wolfscale.demo.conditions import Statuses, writable_node

CURRENT_SECONDS = 1.0
"""A member that lags by less counts as current, which the promise of a short failover requires."""
LINGER_SECONDS = 1.5
"""A fault goes on for so long once the others are served, so that reads of their writes meet it."""
SWITCH_ATTEMPTS = 3
ROTATING_AT_FIRST, ROTATING_A_ROUND = 1, 5
"""The first round is all that the gate has time for."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Single:
    """This describes a single fault.

    Attributes:
        strike: Given the faults and a node, this keeps the fault up during a block.
        leads: The fault hits the leader, and otherwise a voting follower.
        promised_seconds: By the manual, the other nodes' writes pause for no longer, if it says.
        ends_node: The member that is never ended alone must be spared.
        spares_released: So must the member of the last release, which is known to fail here.
    """

    strike: Callable[[Faults, int], AbstractAsyncContextManager]
    leads: bool
    promised_seconds: float | None
    ends_node: bool = False
    spares_released: bool = False


async def wait_settled(stage: Stage) -> int:
    """Wait until no fault excuses anything, and all servers are current; return the leader."""
    cluster = stage.cluster

    def is_settled(found: Statuses) -> bool:
        return (
            cluster.is_whole(found)
            and not called_slow(found)
            and all((found[n].applied.lag_seconds or 0) < CURRENT_SECONDS for n in cluster.shape.servers)
        )

    stage.is_catching_up = True
    await until(
        lambda: stage.timeline.problems or not stage.faults.during(Period(began=time.time())),
        "all faults to be overcome",
        seconds=RECOVERY_SECONDS,
        every=0.1,
    )
    found = await cluster.wait_for(is_settled, "all servers to be current", RECOVERY_SECONDS)
    stage.is_catching_up = False
    return writable_node(found)


@asynccontextmanager
async def _switched(faults: Faults, leader: int) -> AsyncIterator[None]:
    """Switch over. The manual lets the leader refuse while the successor lags, so the operator
    tries again.
    """
    stage = faults.stage
    successor = next(n for n in stage.cluster.shape.servers if n != leader)
    for attempt in range(1, SWITCH_ATTEMPTS + 1):
        refusals = (NOT_CAUGHT_UP,) if attempt < SWITCH_ATTEMPTS else ()
        if await faults.ask_for_switchover(successor, f"node-{successor}", None, refusals):
            break
        await wait_settled(stage)
    yield


@asynccontextmanager
async def _switched_without_output(faults: Faults, leader: int) -> AsyncIterator[None]:
    # The switchover gives each node something to log.
    with sickness.blocked_output(faults.stage):
        async with _switched(faults, leader):
            yield


def _on_both(name: str, strike: Callable, leader_seconds: float, **more) -> dict[str, Single]:
    # An unresponsive follower holds commits back for its lease, and DDL for the locks that it has deferred.
    return {
        f"{name}-leader": Single(strike=strike, leads=True, promised_seconds=leader_seconds, **more),
        f"{name}-follower": Single(strike=strike, leads=False, promised_seconds=3, **more),
    }


def _deadly(statements: Sequence[str]) -> Single:
    strike = partial(bad_clients.deadly_statement, statements)
    return Single(strike=strike, leads=False, promised_seconds=None)


SILENCES = {**_on_both("freeze", Faults.frozen, 4), **_on_both("isolate", Faults.isolated, 4)}
ROTATING = {
    "switch-over": Single(strike=_switched, leads=True, promised_seconds=12),
    "stalled-reader": Single(strike=bad_clients.stalled_readers, leads=False, promised_seconds=3),
    "deadly-transaction": _deadly(bad_clients.TRANSACTION),
    **_on_both("kill", Faults.killed, 2, ends_node=True),
    "deadly-read": _deadly(bad_clients.READ),
    **_on_both("slow-disk", partial(noticed, sickness.slow_disk), 12),
    "slow-lookups": Single(
        strike=sickness.killed_with_name_server, leads=True, promised_seconds=2, ends_node=True
    ),
    **_on_both("balanced-restart", planned.stopped_behind_balancer, 12, ends_node=True),
    **_on_both("starve", partial(noticed, sickness.starved), 20),
    "blocked-output": Single(strike=_switched_without_output, leads=True, promised_seconds=12),
    "hung-workers-leader": Single(strike=sickness.replaced_workers, leads=True, promised_seconds=20),
    "hung-workers-follower": Single(strike=sickness.replaced_workers, leads=False, promised_seconds=3),
    "switch-over-beside-dump": Single(strike=planned.switched_beside_dump, leads=True, promised_seconds=12),
    "deadly-leaders-read": _deadly(bad_clients.LEADERS_READ),
    **_on_both("hung-disk", partial(noticed, sickness.hung_disk), 30),
    "frozen-disk-leader": Single(
        strike=partial(noticed, sickness.frozen_disk), leads=True, promised_seconds=30
    ),
    **_on_both("kill-mariadb", partial(Faults.killed, part=Part.MARIADB), 2, ends_node=True),
    **_on_both("restart", Faults.stopped, 12, ends_node=True),
    # The proxy of 0.7.0 takes such a KILL for the loss of its server, and runs the read again.
    "killed-read": Single(
        strike=bad_clients.killed_statement, leads=False, promised_seconds=3, spares_released=True
    ),
}
SINGLES = SILENCES | ROTATING


def singles_of(round_number: int) -> list[str]:
    """Name the single faults of a round. The leader stops responding only once, since its repair
    takes long.
    """
    last = ROTATING_AT_FIRST + ROTATING_A_ROUND * (round_number - 1)
    in_turn = itertools.islice(itertools.cycle(ROTATING), max(0, last - ROTATING_A_ROUND), last)
    silence = "freeze-leader" if round_number % 2 else "isolate-leader"
    return ["freeze-follower", "isolate-follower", *in_turn, silence]


async def strike_alone(name: str, faults: Faults, probes: Probes, chance: random.Random) -> None:
    """Inject a single fault, wait until it is overcome, and judge the pause of the other nodes' clients."""
    single, stage, shape = SINGLES[name], faults.stage, faults.stage.cluster.shape
    spared = [shape.learner]
    spared += [shape.veteran] if single.ends_node else []
    spared += [shape.released] if single.spares_released else []
    order = chance.sample(shape.servers, len(shape.servers))

    def victims(leader: int) -> list[int]:
        return [n for n in order if (n == leader) == single.leads and n not in spared]

    if not victims(leader := await wait_settled(stage)):
        await strike_alone("switch-over", faults, probes, random.Random(name))
        leader = await wait_settled(stage)
    if not victims(leader):
        stage.timeline.finding(f"{name} is left out, since node-{leader} still leads")
        return
    number, began = victims(leader)[0], time.time()
    others = set(shape.entrances) - {number}
    stage.timeline.tell("soak", f"a single fault: {name}")
    async with single.strike(faults, number):
        is_served = partial(probes.are_served, others, since=time.time())
        await stage.expect(is_served, f"the other nodes take writes in spite of {name}")
        await trio.sleep(LINGER_SECONDS)
    await wait_settled(stage)
    pause = probes.longest_pause(others, Period(began=began, ended=time.time()))
    stage.availability.on_pause(name, pause, single.promised_seconds)
