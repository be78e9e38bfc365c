"""A follower that is behind applies in parallel, is killed, copied, locked and promoted, and stays equal."""

import math
import random
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

import pytest
import trio

from tests.faults.fault_backlog import BUSY_WORKERS, NEEDS_WORKERS, SCHEMA, write_backlog
from tests.faults.fault_kinds import KINDS, SETUP
from tests.faults.fault_rig import SERVING, Member, Rig, running_rig
from tests.support.seeds import CHAOS, chance_from
from tests.support.waiting import until
from wolfscale.mysql.errors import ServerError
from wolfscale.replication.binlog_server import dump
from wolfscale.replication.lifecycle import parallel_apply, row_searches
from wolfscale.replication.members.cluster import Peer

pytestmark = [pytest.mark.faults, NEEDS_WORKERS]

SEED = 39
BACKLOG = 4000 if CHAOS else 1000
KILLS = 10 if CHAOS else 2
RETRIED = (
    "SELECT variable_value FROM information_schema.global_status WHERE variable_name LIKE 'Slave_retried%'"
)


@pytest.fixture(autouse=True)
def soon_behind(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(parallel_apply, "BEHIND_SECONDS", 0.02)
    monkeypatch.setattr(parallel_apply, "MIN_BACKLOG", 0)
    monkeypatch.setattr(parallel_apply, "CURRENT_SECONDS", 3600)
    monkeypatch.setattr(parallel_apply, "TRIAL_POLLS", 1_000_000)


@asynccontextmanager
async def busy_rig(members: int = 2) -> AsyncIterator[tuple[Rig, Member]]:
    """A rig with the backlog's tables, and a follower."""
    async with running_rig(members) as rig:
        await rig.on_leader(*SCHEMA)
        await rig.level()
        yield rig, rig.members[2]


async def start_workers(rig: Rig, member: Member) -> None:
    """Hold the member up until it has worker threads; then it is level."""
    applier = member.database.applier

    async def has_workers() -> bool:
        if not applier.parallel:
            async with await member.database.connect() as reader:
                await reader.query("LOCK TABLES busy.done READ")
                await rig.on_leader("INSERT INTO busy.done VALUES ()")
                await until(member.database.replica.is_blocked)
                await trio.sleep(2 * parallel_apply.BEHIND_SECONDS)
            await rig.level()
            await trio.sleep(2 * parallel_apply.BEHIND_SECONDS)
        if not applier.parallel:
            return False
        await applier.status()  # waits for a switch that has begun
        # START SLAVE returns while a backup's lock can still stop the SQL thread before its first group.
        await rig.on_leader("INSERT INTO busy.done VALUES ()")
        await rig.level()
        return applier.parallel

    await rig.level()
    with pytest.MonkeyPatch.context() as patch:
        keep_workers(patch)  # they may start late, and meet the lock of the next turn
        await until(has_workers)


async def write(rig: Rig, chance: random.Random, transactions: int = BACKLOG) -> None:
    await write_backlog(lambda statements: rig.on_leader(*statements), transactions, chance)


async def release_backlog(rig: Rig, member: Member, chance: random.Random) -> None:
    """Give the member's worker threads a backlog; returns while several are in a transaction."""
    await start_workers(rig, member)
    async with await member.database.connect() as backup:
        await backup.query("BACKUP STAGE START")
        await backup.query("BACKUP STAGE BLOCK_COMMIT")
        await write_until_busy(rig, member, chance)


async def write_until_busy(rig: Rig, member: Member, chance: random.Random) -> None:
    """Write a backlog for a locked member, and wait until several worker threads are in a transaction."""

    async def are_busy() -> bool:
        return int(await member.database.value(BUSY_WORKERS) or 0) > 1

    with pytest.MonkeyPatch.context() as patch:
        keep_workers(patch)
        await write(rig, chance)
        await rig.until(are_busy)


def keep_workers(patch: pytest.MonkeyPatch) -> None:
    """Keep the node from stopping worker threads that it finds waiting for a lock."""

    async def nobody(*_: object) -> None:
        return None

    patch.setattr(parallel_apply, "lock_holders", nobody)


async def assert_equal_without_a_clone(rig: Rig) -> None:
    await rig.level()
    assert await rig.differences() == []
    assert [member.clone_reasons for member in rig.members.values() if member.clone_reasons] == []


async def test_follower_killed_while_worker_threads_apply_goes_on_from_its_exact_position() -> None:
    chance = chance_from(SEED)
    async with busy_rig() as (rig, follower):
        for _ in range(KILLS):
            await release_backlog(rig, follower, chance)
            await trio.sleep(chance.uniform(0, 0.1))
            follower.kill()
            await follower.wait_dead()
            follower.start()
            await assert_equal_without_a_clone(rig)


async def test_what_is_non_transactional_meets_no_worker_thread() -> None:
    chance = chance_from(SEED)
    async with busy_rig() as (rig, follower):
        await rig.on_leader(*SETUP)
        await rig.level()
        seen = []

        async def look(member: Member) -> None:
            assert member.records.current.unsettled is not None
            seen.append(await member.database.value("SELECT @@slave_parallel_mode"))

        follower.hook(after_mark=look, before_checkpoint=look)
        for statements in (*KINDS.values(), ("SELECT NEXTVAL(app.s)",)):
            await start_workers(rig, follower)
            await write(rig, chance, 100)
            await rig.on_leader(*statements)
            await write(rig, chance, 100)
            await rig.level()
        assert len(seen) > 2 * len(KINDS)
        assert set(seen) == {"none"}
        assert int(await follower.database.value(RETRIED) or 0) > 0
        await assert_equal_without_a_clone(rig)


async def test_position_under_a_backup_s_lock_is_that_of_the_data(monkeypatch: pytest.MonkeyPatch) -> None:
    keep_workers(monkeypatch)
    chance = chance_from(SEED)
    is_told = "SELECT SUBSTRING_INDEX(@@gtid_slave_pos, '-', -1) = MAX(seq_no) FROM mysql.gtid_slave_pos"
    async with busy_rig() as (rig, follower):
        await release_backlog(rig, follower, chance)
        async with await follower.database.connect() as backup:
            while follower.lifecycle.applied_sequence < rig.log.newest_sequence():
                for lock, unlock in (
                    (("BACKUP STAGE START", "BACKUP STAGE BLOCK_COMMIT"), "BACKUP STAGE END"),
                    (("FLUSH TABLES WITH READ LOCK",), "UNLOCK TABLES"),
                ):
                    for statement in lock:
                        await backup.query(statement)
                    rows = await backup.value("SELECT COUNT(*) FROM busy.done")
                    while await backup.value(is_told) != "1":
                        pass
                    assert await backup.value("SELECT COUNT(*) FROM busy.done") == rows
                    await backup.query(unlock)
        assert follower.database.applier.parallel
        await assert_equal_without_a_clone(rig)


async def test_follower_that_applies_in_parallel_is_promoted_past_a_backup() -> None:
    chance = chance_from(SEED)
    async with busy_rig() as (rig, follower):
        await start_workers(rig, follower)
        with await trio.to_thread.run_sync(follower.client) as backup:
            for stage in ("START", "BLOCK_COMMIT"):
                await trio.to_thread.run_sync(backup.query, f"BACKUP STAGE {stage}")
            await write_until_busy(rig, follower, chance)
            # Alive, the old leader would be given the leadership back, since it is current.
            old = rig.leader
            old.kill()
            rig.log.depose()
            await old.wait_dead()
            rig.log.elect(follower.number)
            await rig.until(lambda: follower.lifecycle.writable)
        old.start()
        assert await follower.database.value("SELECT @@slave_parallel_mode") == "none"
        await write(rig, chance, 100)
        await rig.level()
        assert await rig.differences() == []


async def test_worker_threads_end_if_they_are_slower_or_not_needed(monkeypatch: pytest.MonkeyPatch) -> None:
    chance = chance_from(SEED)
    wait_behind = parallel_apply.ParallelApply._wait_behind

    async def infinitely_fast(self: parallel_apply.ParallelApply) -> float:
        return await wait_behind(self) + math.inf

    monkeypatch.setattr(parallel_apply.ParallelApply, "_wait_behind", infinitely_fast)
    async with busy_rig() as (rig, follower):
        applier = follower.database.applier
        await start_workers(rig, follower)
        with monkeypatch.context() as patch:
            patch.setattr(parallel_apply, "CURRENT_SECONDS", 0)
            await rig.until(lambda: not applier.parallel)
        monkeypatch.setattr(parallel_apply, "TRIAL_POLLS", 1)

        async def is_serial() -> bool:
            await write(rig, chance, 100)
            return not applier.parallel

        await start_workers(rig, follower)
        await until(is_serial)
        await assert_equal_without_a_clone(rig)


async def test_error_of_a_worker_thread_costs_no_clone(caplog: pytest.LogCaptureFixture) -> None:
    chance = chance_from(SEED)
    async with busy_rig() as (rig, follower):
        database = follower.database
        await database.query("SET GLOBAL slave_transaction_retries = 0")

        async def has_failed() -> bool:
            await release_backlog(rig, follower, chance)
            for worker in await database.replica.busy_worker_ids():
                with suppress(ServerError):  # it has ended
                    await database.query(f"KILL {worker}")
            await rig.level()
            return "a parallel replication worker stopped" in caplog.text

        await until(has_failed)
        await assert_equal_without_a_clone(rig)


async def test_follower_that_is_held_up_is_not_sent_the_whole_backlog(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(dump, "AHEAD_BYTES", 1)
    monkeypatch.setattr(parallel_apply, "BEHIND_SECONDS", 3600)  # a switch would begin another dump
    async with busy_rig() as (rig, follower):
        async with await follower.database.connect() as reader:
            await reader.query("LOCK TABLES busy.done READ")
            await rig.on_leader("INSERT INTO busy.done VALUES ()")
            first = rig.log.newest_sequence()
            await until(follower.database.replica.is_blocked)
            await rig.on_leader("INSERT INTO busy.done VALUES ()")
            await rig.until(lambda: follower.binlog_server.served.sequence > first)
            served, heartbeats = follower.binlog_server.served, follower.binlog_server.statistics.heartbeats
            await rig.on_leader("INSERT INTO busy.done VALUES ()")
            await rig.until(lambda: follower.binlog_server.statistics.heartbeats > heartbeats)
            assert follower.binlog_server.served == served
        await assert_equal_without_a_clone(rig)


async def test_data_that_differs_is_found_and_cloned_from_a_follower_that_applies_in_parallel() -> None:
    chance = chance_from(SEED)
    async with busy_rig(3) as (rig, follower):
        donor, donors = rig.members[3], []
        open_clone = follower.open_clone

        async def note_donor(peer: Peer, request: bytes) -> trio.abc.Stream:
            donors.append((peer.name, donor.database.applier.parallel))
            return await open_clone(peer, request)

        follower.open_clone = note_donor
        follower.lifecycle.repair._source.leader = lambda: None  # as under a leader of an older release
        await start_workers(rig, follower)
        await follower.database.query("SET STATEMENT sql_log_bin = 0 FOR DELETE FROM busy.hot")
        await rig.on_leader("UPDATE busy.hot SET n = n + 1")
        await rig.until(lambda: bool(follower.clone_reasons))
        assert follower.clone_reasons[0] == "conflict in busy.hot"
        await follower.records.update(differs="it needs a clone")
        await rig.until(lambda: not follower.lifecycle.concerns.current)
        await start_workers(rig, donor)
        follower.kill_server()
        await rig.until(lambda: follower.lifecycle.state not in SERVING)
        while follower.lifecycle.state not in SERVING:
            await write(rig, chance, 100)
        assert donors == [(donor.name, True)]
        await rig.level()
        assert await rig.differences() == []


async def test_deadlock_of_two_worker_threads_with_a_reader_ends() -> None:
    async with busy_rig() as (rig, follower):
        await start_workers(rig, follower)
        async with await follower.database.connect() as reader:
            await reader.query("BEGIN")
            await reader.query("SELECT * FROM busy.hot LOCK IN SHARE MODE")
            # The first waits for the reader. The second has its row then, and waits for the first's commit.
            await rig.on_leader("UPDATE busy.hot SET n = n + 1")
            await rig.on_leader("INSERT INTO busy.parent VALUES (1, 1)")
            await rig.until(lambda: not follower.database.applier.parallel)
            assert (await reader.query("SELECT * FROM busy.parent LOCK IN SHARE MODE")).rows == []
        await assert_equal_without_a_clone(rig)


async def test_worker_thread_that_searches_rows_without_a_key_gets_an_index(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(row_searches, "TIMEOUT_SECONDS", 0.0)
    async with busy_rig() as (rig, follower):
        await rig.on_leader("INSERT INTO busy.keyless SELECT seq, seq FROM busy.seq_1_to_100000")
        await start_workers(rig, follower)
        await rig.on_leader(
            "UPDATE busy.keyless SET b = b + 1 ORDER BY a DESC", "INSERT INTO busy.done VALUES ()"
        )
        await rig.level()
        searches = [member.lifecycle._replica._follower.row_searches for member in rig.members.values()]
        await rig.until(lambda: not any(each.has_indexes for each in searches))
        await assert_equal_without_a_clone(rig)
