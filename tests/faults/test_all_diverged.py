"""Every member's data differs from the log in its own way: the cluster goes on with one's, loses nothing."""

import errno

import pytest
import trio

from tests.faults.fault_kinds import KINDS
from tests.faults.fault_rig import Member, Rig, running_rig
from tests.support.hold import Stage
from tests.support.replication.servers import waiting_commits
from tests.support.waiting import until
from wolfscale.errors import WolfScaleError
from wolfscale.replication.lifecycle import recovery_step
from wolfscale.replication.lifecycle.last_resort_step import LastResortStep
from wolfscale.replication.recovery.node_record import DataState

pytestmark = pytest.mark.faults

SETUP = (
    "CREATE DATABASE app",
    "CREATE TABLE app.numbers (id INT PRIMARY KEY, v INT) ENGINE=InnoDB",
)


async def _acknowledged(rig: Rig) -> list[str | None]:
    return [
        row[0] for row in (await rig.leader.database.query("SELECT id FROM app.numbers ORDER BY id")).rows
    ]


async def test_members_that_all_hold_what_the_log_does_not_come_back_identical() -> None:
    async with running_rig() as rig:
        await rig.on_leader(*SETUP)
        tables = rig.log.newest_sequence()
        await rig.on_leader("INSERT INTO app.numbers VALUES (1, 1), (2, 2)")
        await rig.level()
        leader = await rig.writable()
        # A primary that dies before it has checkpointed its DDL is in doubt for that reason.
        await rig.settled(leader, sequence=tables)
        for follower in rig.alive:
            if follower is not leader:
                # An administrator, past the proxy and past read_only.
                await follower.database.query(f"INSERT INTO app.numbers VALUES ({follower.number * 100}, 0)")
        await rig.on_leader("INSERT INTO app.numbers VALUES (3, 3)")
        await rig.level()
        await _commit_alone(rig, leader)
        await _kill_all(rig)
        for member in rig.members.values():
            member.start()
        rig.log.elect(2)
        await rig.level()
        assert all(any("diverged" in text for text in m.clone_reasons) for m in rig.members.values())
        assert await rig.differences() == []
        assert {"1", "2", "3"} <= {*await _acknowledged(rig)}
        await rig.on_leader("INSERT INTO app.numbers VALUES (5, 5)")
        await rig.level()
        assert await rig.differences() == []


async def _commit_alone(rig: Rig, leader: Member) -> None:
    """Have the primary commit what no quorum has, as switching semi-synchronous replication off does."""
    rig.log.hold(Stage.NOT_CAPTURED)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(_run_in_vain, leader, "INSERT INTO app.numbers VALUES (4, 4)")
        await rig.until(lambda: leader.lifecycle.writable)
        await rig.until(lambda: waiting_commits(leader.database))
        await leader.database.query("SET GLOBAL rpl_semi_sync_master_enabled=0")
        await rig.until(lambda: leader.database.value("SELECT 1 FROM app.numbers WHERE id = 4"))


async def _run_in_vain(member: Member, statement: str) -> None:
    try:
        await member.database.query(statement)
    except WolfScaleError:
        return


async def _kill_all(rig: Rig) -> None:
    for member in rig.members.values():
        member.kill()
    rig.log.depose(keep=0)
    for member in rig.members.values():
        await member.wait_dead()
    rig.log.release()


async def test_replicas_that_cannot_apply_the_log_go_on_when_the_primary_s_data_is_lost() -> None:
    async with running_rig() as rig:
        await rig.on_leader(*SETUP, "INSERT INTO app.numbers VALUES (1, 1), (2, 2)")
        await rig.level()
        leader = await rig.writable()
        followers = [member for member in rig.alive if member is not leader]
        for follower in followers:
            async with await follower.database.connect() as connection:
                await connection.query("SET SESSION sql_log_bin=0")
                await connection.query("DELETE FROM app.numbers WHERE id = 1")
            follower.kill()
            await follower.wait_dead()
        await rig.on_leader(
            "UPDATE app.numbers SET v = 10 WHERE id = 1", "INSERT INTO app.numbers VALUES (3, 3)"
        )
        await _kill_all(rig)
        await leader.records.update(data=DataState.UNFINISHED)
        for member in rig.members.values():
            member.start()
        rig.log.elect(leader.number)
        await rig.sound()
        assert all(any("conflict in app.numbers" in text for text in m.clone_reasons) for m in followers)
        assert await rig.differences() == []
        assert {"1", "2", "3"} <= {*await _acknowledged(rig)}


async def test_member_killed_while_its_doubtful_data_is_taken_is_in_doubt_again(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Otherwise the log would be applied to it as to whole data, and fail for ever."""
    async with running_rig(members=1) as rig:
        await rig.on_leader(*SETUP)
        [member] = rig.members.values()
        rig.log.hold(Stage.COMMITTED)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(_run_in_vain, member, KINDS["CREATE TABLE"][-1])
            await rig.until(lambda: rig.log.commit_index > rig.log.acknowledged_index)
            await _kill_all(rig)
        reached = trio.Event()

        async def stay(*_: object, **__: object) -> None:
            reached.set()
            await trio.sleep_forever()

        with monkeypatch.context() as patch:
            patch.setattr(LastResortStep, "_apply", stay)
            member.start()
            rig.log.elect(member.number)
            with trio.fail_after(60):
                await reached.wait()
            await _kill_all(rig)
        member.start()
        rig.log.elect(member.number)
        await rig.level()
        assert any("applying the log while its data was in doubt" in text for text in member.clone_reasons)
        await rig.on_leader("INSERT INTO app.numbers VALUES (1, 1)")


async def test_member_whose_server_does_not_start_holds_up_nobody_who_is_in_doubt() -> None:
    async with running_rig(members=2) as rig:
        await rig.on_leader(*SETUP, "INSERT INTO app.numbers VALUES (1, 1)")
        await rig.level()
        broken, doubtful = rig.members.values()
        await _kill_all(rig)
        (broken.directory / "mysql" / "ibdata1").write_bytes(b"no data file")
        await doubtful.records.update(intent="DDL")
        for member in (broken, doubtful):
            member.start()
        rig.log.elect(broken.number)
        await rig.level()
        assert any("unusable" in text for text in broken.clone_reasons)
        assert await rig.differences() == []
        assert await _acknowledged(rig) == ["1"]


async def test_member_with_a_full_disk_keeps_its_data_although_nobody_has_waited_for_it(monkeypatch) -> None:
    async with running_rig() as rig:
        await rig.on_leader(*SETUP, "INSERT INTO app.numbers VALUES (1, 1)")
        await rig.level()
        full, *doubtful = rig.members.values()
        await rig.settled(full, sequence=rig.log.newest_sequence())
        await _kill_all(rig)
        recover = recovery_step.recover

        async def recover_unless_full(database, *arguments, **options):
            if database is full.database:
                raise OSError(errno.ENOSPC, "No space left on device")
            return await recover(database, *arguments, **options)

        monkeypatch.setattr(recovery_step, "recover", recover_unless_full)
        for member in doubtful:
            await member.records.update(intent="DDL")
        earlier = len(full.clone_reasons)
        for member in (full, *doubtful):
            member.start()
        rig.log.elect(doubtful[0].number)
        await until(lambda: full.clone_reasons[earlier:], "the member to say that it does not start")
        kept = full.directory / "mysql" / "app" / "not-in-a-clone"
        kept.touch()
        monkeypatch.undo()
        await rig.level()
        assert kept.exists()
        assert await rig.differences() == []
