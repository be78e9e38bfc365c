"""A primary whose commits are held back at some stage is killed, again and again, and comes back."""

import random

import pytest
import trio

from tests.faults.fault_rig import Rig, running_rig
from tests.faults.fault_workload import SCHEMA, Workload
from tests.support.cluster.writing import written_wholly
from tests.support.hold import Stage
from tests.support.replication.servers import waiting_commits
from tests.support.seeds import CHAOS, chance_from
from tests.support.waiting import until

pytestmark = pytest.mark.faults

CYCLES = 40 if CHAOS else 6
WRITES = 10
"""Acknowledged before each kill."""
SEED = 20


async def test_primary_killed_with_commits_held_at_each_stage_rejoins_equal() -> None:
    chance = chance_from(SEED)
    stages = [*Stage] * CYCLES
    async with running_rig() as rig:
        await rig.on_leader(*SCHEMA)
        # A primary that dies within moments of DDL is cloned, which is not what is tried here.
        await rig.settled()
        async with Workload(rig, lambda number: rig.members[number].client(), 6) as workload:
            for stage in stages[:CYCLES]:
                await _cycle(rig, workload, stage, chance)
                await _check(rig, workload)
        # Nothing but transactional groups was under way, so that recovery was exact each time.
        assert [reason for member in rig.members.values() for reason in member.clone_reasons] == []


async def _cycle(rig: Rig, workload: Workload, stage: Stage, chance: random.Random) -> None:
    with rig.pace.hurried():
        await workload.wait_acknowledged(WRITES)
        await trio.sleep(chance.uniform(0, 0.3))
        old = await rig.writable()
        rig.log.hold(stage)
        await until(lambda: waiting_commits(old.database))
        await trio.sleep(chance.uniform(0, 0.1))
    node_too = chance.random() < 0.7
    if node_too:
        old.kill()
        # Of what was not committed the next leader holds the first part, or all, or nothing.
        tail = len(rig.log.entries) - rig.log.commit_index
        rig.log.depose(keep=chance.randint(0, tail))
    else:
        old.kill_server()
    await old.wait_dead() if node_too else await rig.until(lambda: rig.log.leader != old.number)
    rig.log.release()
    if node_too:
        rig.log.elect(chance.choice(rig.alive).number)
        await trio.sleep(chance.uniform(0, 0.3))
        old.start()
    await rig.writable()


async def _check(rig: Rig, workload: Workload) -> None:
    await workload.stop()
    await rig.level()
    assert await rig.differences() == []
    for number in rig.numbers:
        assert not workload.record.acknowledged - await written_wholly(rig, number, workload)
    workload.resume()
