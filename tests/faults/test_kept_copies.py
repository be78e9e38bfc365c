"""After a crash or a last resort, no member gives up a copy that may be the right one."""

import pytest
import trio

from tests.faults.fault_comparing import unlogged
from tests.faults.fault_rig import running_rig
from wolfscale.mysql.changed_tables import TableName
from wolfscale.replication.lifecycle.last_resort_step import LastResortStep
from wolfscale.replication.members.notice import Cause
from wolfscale.replication.recovery.node_record import DdlMarkerScope
from wolfscale.replication.recovery.scope import Scope

pytestmark = pytest.mark.faults

LOSE = "DELETE FROM t WHERE id > 6"


def names(tables):
    return [TableName("demo", table) for table in tables]


async def prepare(rig, tables="t"):
    for table in tables:
        await rig.on_leader(
            f"CREATE TABLE demo.{table} (PRIMARY KEY (id)) SELECT seq id FROM demo.seq_1_to_9"
        )
    await rig.settled()
    return rig.members.values()


async def counts(rig, table="t"):
    return [int(await one.database.value(f"SELECT COUNT(*) FROM demo.{table}")) for one in rig.alive]


async def crash(member, tables):
    """Kill a member, and leave these tables in doubt as a statement does that the log lacks."""
    member.kill()
    await member.wait_dead()
    scope = DdlMarkerScope(named=Scope.of(names(tables), definitions=True))
    await member.records.update(intent="DDL", intent_scope=scope)


async def stay(_member):
    await trio.sleep_forever()


async def verdict_on(rig, table):
    return await rig.until(lambda: rig.leader.lifecycle.findings.current.verdict_on(TableName("demo", table)))


async def test_rows_that_an_alter_cannot_explain_are_kept_until_a_third_member_returns():
    async with running_rig() as rig:
        leader, crashing, third = await prepare(rig)
        await third.stop()
        await unlogged(leader, LOSE)
        crashing.hook(after_mark=stay)
        await rig.on_leader("ALTER TABLE demo.t ADD note INT")
        await rig.until(lambda: crashing.records.current.unsettled)
        crashing.kill()
        await crashing.wait_dead()
        crashing.hook()
        crashing.start()
        assert not (await verdict_on(rig, "t")).sound
        assert await counts(rig) == [6, 9]
        third.start()
        await rig.until(lambda: any(each.sound for each in third.lifecycle.findings.current.differing))
        assert (await verdict_on(rig, "t")).members == (leader.name,)


async def test_rows_that_a_crash_may_explain_are_replaced_unless_a_third_member_objects():
    async with running_rig() as rig:
        leader, crashing, _ = await prepare(rig, "tu")
        await unlogged(leader, LOSE)
        await unlogged(crashing, "TRUNCATE u")
        await crash(crashing, "tu")
        crashing.start()
        # A comparison before the repair has ended has only two members, and decides nothing.
        await rig.until(lambda: any(each.sound for each in leader.lifecycle.findings.current.differing))
        assert (await verdict_on(rig, "t")).members == (leader.name,)
        assert (await counts(rig), await counts(rig, "u")) == ([6, 9, 9], [9, 9, 9])


async def test_last_resort_has_only_its_doubt_repaired_and_nothing_that_it_skipped(monkeypatch):
    run = LastResortStep.run

    async def skip_and_run(step, needed):
        await rig.leader.lifecycle.concerns.add(Cause.SKIPPED, names("t"), rig.log.newest_sequence())
        await run(step, needed)

    monkeypatch.setattr(LastResortStep, "run", skip_and_run)
    monkeypatch.setattr("wolfscale.replication.lifecycle.clone_need.TIMEOUT_SECONDS", 0.0)
    async with running_rig() as rig:
        to_clone, chosen, late = await prepare(rig, "tuv")
        await unlogged(chosen, LOSE, "TRUNCATE u", "TRUNCATE v")
        await late.stop()
        await crash(chosen, "u")
        await crash(to_clone, "")
        await to_clone.records.update(intent_scope=None)
        rig.log.depose()
        chosen.start()
        rig.log.elect(chosen.number)
        await rig.on_leader("RENAME TABLE demo.t TO demo.t2")
        await rig.on_leader("RENAME TABLE demo.u TO demo.u2")
        late.start()
        await verdict_on(rig, "t2")
        # Nothing has put v in doubt, so it was not even read.
        assert [await counts(rig, table) for table in ("t2", "u2", "v")] == [[6, 9], [0, 0], [0, 9]]
        assert not late.lifecycle.statistics.clones
        to_clone.start()
        await rig.until(lambda: "accept-skipped" in to_clone.notice.reason)
        store = chosen.lifecycle.concerns.last_resorts
        assert await store.accept([each.id for each in store.current.unaccepted])
        await rig.level()
        assert await counts(rig, "t2") == [6, 6, 9]
