"""On full machines whose leaders are frozen and killed, reads stay fresh, go forward, and have snapshots.

The leader is frozen once and killed once, and so on for WOLFSCALE_OVERLOAD_SECONDS.
"""

import gc
import os
import random
import time
from contextlib import AsyncExitStack
from functools import partial

import pytest
import trio

from tests.network.network_cluster import MARKS
from tests.soak import node_logs
from tests.soak.cluster import RECOVERY_SECONDS
from tests.soak.faults import Faults
from tests.soak.injections import Period
from tests.soak.shape import Shape
from tests.soak.staging import staged
from tests.soak.timeline import Timeline, log_events
from tests.soak.watch import Watch
from tests.soak.workloads.base import Stage, Workload
from tests.soak.workloads.fresh_reads import FreshReads
from tests.soak.workloads.histories import Transfers, Writers
from tests.soak.workloads.overload import Overload
from tests.soak.workloads.probes import Probes
from tests.support.cluster.comparing import assert_identical
from tests.support.cluster.under_test import WORKERS
from tests.support.requirements import Requirement
from tests.support.seeds import chance_from
from tests.support.waiting import until
from wolfscale.demo.conditions import writable_node

pytestmark = [*MARKS, pytest.mark.soak, pytest.mark.requires(Requirement.MOUNTS, Requirement.CPU_QUOTAS)]

SECONDS = float(os.environ.get("WOLFSCALE_OVERLOAD_SECONDS") or 0)
SHAPE = Shape(voters=3, witness=None, learner=None, proxy=None, released=None, veteran=1, workers=WORKERS)
MEMBER_CORES = 0.5
"""Three members leave a quarter of two cores to the clients."""


class EagerReads(FreshReads):
    WRITES_A_SECOND = 30
    SPACING_SECONDS = 0.3


class EagerTransfers(Transfers):
    CLIENTS = 9
    PAUSE_SECONDS = 0.0


async def lose_leaders(faults: Faults, workloads: dict[type, Workload]) -> None:
    stage, end = faults.stage, trio.current_time() + SECONDS

    def is_overcome() -> bool:
        return bool(stage.timeline.problems) or not stage.faults.during(Period(began=time.time()))

    await workloads[Overload].wait_served()
    while not stage.timeline.problems:
        for strike in (faults.frozen, faults.killed):
            leader = await stage.cluster.wait_writable()
            others = stage.cluster.followers(leader)
            async with strike(leader):
                is_served = partial(workloads[Probes].are_served, others, since=time.time())
                await stage.expect(is_served, f"the nodes {others} take writes")
            await until(is_overcome, f"node-{leader} to serve again", seconds=RECOVERY_SECONDS, every=0.1)
            for workload in workloads.values():
                await workload.wait_served()
        if trio.current_time() >= end:
            break


async def check_histories(stage: Stage, chance: random.Random) -> None:
    cluster, watch = stage.cluster, Watch(stage)
    cluster.limit_members(MEMBER_CORES)
    await cluster.start()
    kinds = (Overload, Probes, EagerReads, Writers, EagerTransfers)
    workloads = {kind: kind(stage, random.Random(chance.getrandbits(64))) for kind in kinds}
    for workload in workloads.values():
        await workload.prepare()
    await cluster.wait_at_rest()
    watch.probes = workloads[Probes]
    async with trio.open_nursery() as nursery, AsyncExitStack() as running:
        nursery.start_soon(watch.run)
        running.callback(nursery.cancel_scope.cancel)
        for workload in workloads.values():
            await running.enter_async_context(workload.running())
        with workloads[Overload].pressing():
            await lose_leaders(Faults(stage, chance), workloads)
    stage.timeline.tell("soak", ", ".join(workload.summary() for workload in workloads.values()))
    leader = writable_node(await cluster.wait_at_rest())
    for workload in workloads.values():
        await workload.check(leader)
    counters = [await cluster.proxy_counters(number) for number in cluster.numbers]
    for name in ("local_transaction_reads", "snapshots_retaken"):
        stage.timeline.tell("soak", f"{name}: {(total := sum(each[name] for each in counters))}")
        assert total or stage.timeline.problems, name
    await assert_identical(cluster)
    for node in cluster.plan.nodes:
        lines = log_events(node.name, node.log_path)
        for complaint in node_logs.complaints(lines, empty_starts=int(node.number != 1)):
            stage.timeline.problem(complaint)


@pytest.mark.timeout(2 * SECONDS + 1500)
def test_histories_under_overload_with_lost_leaders_are_those_of_a_single_server():
    async def run() -> None:
        async with staged("the overloaded cluster", SHAPE, Timeline(), limits_pauses=False) as stage:
            await check_histories(stage, chance_from(0))

    trio.run(run)
    gc.collect()
