"""A follower is killed while it applies a group that is non-transactional, and rejoins equal."""

import pytest
import trio

from tests.faults.fault_kinds import KINDS, SETUP, TRIED
from tests.faults.fault_rig import Member, Rig, running_rig
from tests.support.seeds import chance_from

pytestmark = pytest.mark.faults

SEED = 4
MAX_APPLY_SECONDS = 0.01


async def test_follower_killed_while_it_applies_each_kind_rejoins_equal() -> None:
    chance = chance_from(SEED)
    async with running_rig(members=2) as rig:
        await rig.on_leader(*SETUP)
        await rig.level()
        follower = rig.members[2]
        for kind in TRIED:
            await _kill_while_sent(rig, follower, KINDS[kind], chance.uniform(0, MAX_APPLY_SECONDS))
            # What may be half done is never gone on from.
            assert any("which is DDL or another" in text for text in follower.clone_reasons), kind
            follower.clone_reasons.clear()
            assert follower.lifecycle.statistics.clones == kind.startswith("XA"), kind
            assert await rig.differences() == [], kind


async def test_follower_killed_between_mark_and_group_rejoins_equal() -> None:
    async with running_rig(members=2) as rig:
        await rig.on_leader(*SETUP)
        await rig.level()
        follower = rig.members[2]
        dead = trio.Event()

        async def kill(member: Member) -> None:
            member.kill()
            dead.set()
            await trio.sleep_forever()

        follower.hook(after_mark=kill)
        await rig.on_leader(*KINDS["CREATE SELECT"])
        await dead.wait()
        await _back(rig, follower)
        assert "which is DDL or another" in follower.clone_reasons[0]
        assert await rig.differences() == []


async def test_follower_killed_when_a_group_is_applied_and_not_checkpointed_rejoins_equal() -> None:
    async with running_rig(members=2) as rig:
        await rig.on_leader(*SETUP)
        await rig.level()
        follower = rig.members[2]
        for kind in ("CREATE SELECT", "CREATE SEQUENCE", "Aria insert", "XA COMMIT"):
            dead = trio.Event()

            async def kill(member: Member, dead: trio.Event = dead) -> None:
                # The log may hold more, such as the mark of a new sequence, but this hook keeps that back.
                sent, _ = member.binlog_server.gate.pending
                await rig.until(lambda: member.lifecycle.applied_sequence == sent.sequence)
                member.kill()
                dead.set()
                await trio.sleep_forever()

            follower.hook(before_checkpoint=kill)
            await rig.on_leader(*KINDS[kind])
            await dead.wait()
            await _back(rig, follower)
            assert await rig.differences() == [], kind


async def _kill_while_sent(
    rig: Rig, follower: Member, statements: tuple[str, ...], after_seconds: float
) -> None:
    dead = trio.Event()

    async def kill(member: Member) -> None:
        await trio.sleep(after_seconds)
        member.kill()
        dead.set()
        await trio.sleep_forever()

    follower.hook(before_checkpoint=kill)
    await rig.on_leader(*statements)
    await dead.wait()
    await _back(rig, follower)


async def _back(rig: Rig, member: Member) -> None:
    """Start a killed member again and wait until it has caught up."""
    await member.wait_dead()
    member.hook()
    member.start()
    await rig.level()
