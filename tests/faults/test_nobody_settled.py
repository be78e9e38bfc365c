"""Everybody dies while nobody's data is beyond doubt: the cluster comes back by itself, and identical.

test_crash_points.py covers the DDL of tables and procedures, and compares with a plain MariaDB.
"""

import random
from functools import partial

import pytest
import trio

from tests.faults.fault_kinds import KINDS, SETUP, TRIED
from tests.faults.fault_rig import Member, Rig, running_rig
from tests.support.hold import Stage
from tests.support.seeds import CHAOS, chance_from
from wolfscale.errors import WolfScaleError
from wolfscale.replication.lifecycle import clone_need
from wolfscale.replication.lifecycle.last_resort_step import LastResortStep
from wolfscale.replication.recovery.node_record import CheckpointedPosition, RecordStore

pytestmark = pytest.mark.faults

SEED = 6
MAX_APPLY_SECONDS = 0.01
IN_MIGRATIONS = {"CREATE TABLE", "ALTER TABLE", "DROP TABLE", "TRUNCATE", "CREATE SELECT", "CREATE PROCEDURE"}
OUTCOMES = {
    "CREATE USER": "SELECT COUNT(*) FROM mysql.global_priv WHERE user = 'writer'",
    "GRANT": "SELECT COUNT(*) FROM mysql.db WHERE user = 'reader'",
    "CREATE SEQUENCE": "SELECT next_not_cached_value FROM app.s",
    "XA COMMIT": "SELECT COUNT(*) FROM app.prepared WHERE id = 60",
}
"""Each of these queries returns 1 once its kind has run."""


async def test_members_that_all_die_when_only_the_primary_has_done_each_kind_come_back_identical() -> None:
    await _die_and_come_back(TRIED, sent=False)


async def test_members_that_all_die_while_they_apply_each_kind_come_back_identical() -> None:
    await _die_and_come_back(TRIED if CHAOS else ["XA COMMIT"], sent=True)


async def _die_and_come_back(kinds: list[str], *, sent: bool) -> None:
    chance = chance_from(SEED)
    async with running_rig() as rig:
        await rig.on_leader(*SETUP)
        await rig.level()
        for kind in (each for each in kinds if each not in IN_MIGRATIONS):
            old = await _die_during(rig, KINDS[kind], chance, sent=sent)
            for member in rig.members.values():
                member.start()
            # Where the replicas were not sent it, nobody stands later than the primary, which has done it.
            rig.log.elect(chance.choice([*rig.members]) if sent else old.number)
            await _accept_keyless_table(rig, kind)
            await rig.level()
            assert await rig.differences() == [], kind
            if kind in OUTCOMES:
                assert await rig.leader.database.value(OUTCOMES[kind]) == "1", kind
            # Otherwise there was somebody to clone from.
            doubted = [bool(member.clone_reasons) for member in rig.members.values()]
            assert all(doubted), f"{kind}: {[m.clone_reasons for m in rig.members.values()]}"
            for member in rig.members.values():
                member.clone_reasons.clear()


async def test_member_that_is_alone_comes_back_with_what_it_had_half_done() -> None:
    async with running_rig(members=1) as rig:
        await rig.on_leader(*SETUP)
        [member] = rig.members.values()
        for kind in (each for each in KINDS if each not in IN_MIGRATIONS):
            await _die_during(rig, KINDS[kind], chance_from(SEED), sent=False)
            member.start()
            rig.log.elect(member.number)
            await _accept_keyless_table(rig, kind)
            await rig.level()
            assert member.clone_reasons, kind
            member.clone_reasons.clear()
            assert await rig.differences() == [], kind
            if kind in OUTCOMES:
                assert await member.database.value(OUTCOMES[kind]) == "1", kind


async def test_leader_whose_data_diverged_yields_to_one_whose_data_is_only_in_doubt() -> None:
    async with running_rig() as rig:
        await rig.on_leader(*SETUP)
        await rig.level()
        await _die_during(rig, KINDS["CREATE TABLE"], chance_from(SEED), sent=True)
        diverged = rig.members[1]
        await RecordStore.open(diverged.directory / "record").update(
            settled=CheckpointedPosition(gtid="0-99-999999"), unsettled=None, tenure=None, last_binlog=None
        )
        for member in rig.members.values():
            member.start()
        rig.log.elect(diverged.number)
        await rig.level()
        assert any("diverged" in reason for reason in diverged.clone_reasons)
        assert await rig.differences() == []


async def test_last_resort_is_given_up_when_a_member_with_good_data_returns_and_is_elected(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    applying = trio.Event()

    async def apply_for_hours(*_: object, **__: object) -> None:
        applying.set()
        await trio.sleep_forever()

    monkeypatch.setattr(clone_need, "TIMEOUT_SECONDS", 0.0)
    monkeypatch.setattr(LastResortStep, "_apply", apply_for_hours)
    async with running_rig(members=2) as rig:
        await rig.on_leader(*SETUP)
        await rig.level()
        doubtful, good = rig.members.values()
        await rig.settled(good)
        good.kill()
        await _die_during(rig, KINDS["CREATE TABLE"], chance_from(SEED), sent=False)
        doubtful.start()
        rig.log.elect(doubtful.number)
        await rig.until(applying.is_set)
        good.start()
        rig.log.elect(good.number)
        await rig.level()
        assert await rig.differences() == []
        assert not good.clone_reasons
        assert doubtful.records.current.lineage == good.records.current.lineage == 0


async def _accept_keyless_table(rig: Rig, kind: str) -> None:
    """Check that the last resort names a table without key and transactions and no other, and clear that."""
    store = (await rig.writable()).lifecycle.concerns.last_resorts
    choices = store.current.unaccepted
    assert [str(name) for each in choices for name in each.skipped] == ["app.keyless"] * ("Aria" in kind), (
        kind
    )
    await store.accept([each.id for each in choices])


async def _die_during(rig: Rig, statements: tuple[str, ...], chance: random.Random, *, sent: bool) -> Member:
    """Kill everybody while the primary waits for the ACK and both replicas are uncheckpointed.

    Args:
        rig: the members.
        statements: what is run.
        chance: when they are killed.
        sent: the replicas have been sent the group, otherwise they have only marked it.

    Returns:
        The member that was primary.
    """
    leader = await rig.writable()
    followers = [member for member in rig.alive if member is not leader]
    reached: set[int] = set()

    async def stay_uncheckpointed(member: Member) -> None:
        reached.add(member.number)
        await trio.sleep_forever()

    for member in followers:
        if sent:
            member.hook(before_checkpoint=stay_uncheckpointed)
        else:
            member.hook(after_mark=stay_uncheckpointed)
    rig.log.hold(Stage.COMMITTED)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(partial(_run_in_vain, leader, statements))
        await rig.until(lambda: len(reached) == len(followers))
        await rig.until(lambda: rig.log.commit_index > rig.log.acknowledged_index)
        await trio.sleep(chance.uniform(0, MAX_APPLY_SECONDS))
        for member in rig.members.values():
            member.kill()
        rig.log.depose()
    for member in rig.members.values():
        await member.wait_dead()
        member.hook()
    rig.log.release()
    return leader


async def _run_in_vain(member: Member, statements: tuple[str, ...]) -> None:
    try:
        async with await member.database.connect() as connection:
            for statement in statements:
                await connection.query(statement)
    except WolfScaleError:
        return
    raise AssertionError(f"{statements[-1]} was answered without an acknowledgement")
