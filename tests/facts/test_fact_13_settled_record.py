"""What the checkpoint record vouches for, and what it does not, on a real server."""

import os
from dataclasses import replace

import pytest
import trio

from tests.facts.facts_on_one_server import applied, capturing_primary, column, following
from tests.support import single_server
from tests.support.single_server import fresh_node
from tests.support.waiting import until
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.replication.mariadb.settings import Durability
from wolfscale.replication.recovery.checkpointer import Checkpointer, replica_position
from wolfscale.replication.recovery.decision import CloneNeeded, CloneReason, Position

pytestmark = pytest.mark.mariadb


async def test_fact_13_record_of_a_primary_is_a_round_older_than_what_was_acknowledged() -> None:
    async with capturing_primary() as (node, primary):
        recorded = []
        newest = []
        for number in range(4):
            await primary.execute(f"INSERT INTO app.t VALUES ({number}, '')")
            await primary.checkpointer.checkpoint()
            recorded.append(node.store.current.settled.gtid)
            newest.append(str(node.log.newest()))
        assert recorded[1:] == newest[:-1]


async def test_fact_13_group_that_waits_is_not_vouched_for_however_long() -> None:
    async with capturing_primary() as (node, primary):
        acknowledged = str(node.log.newest())
        node.log.held = True
        await primary.leave_waiting("INSERT INTO app.t VALUES (1, 'waits')")
        await primary.captured_everything()
        # MariaDB counts it already.
        assert await node.database.binlog_position() == node.log.newest()
        for _ in range(5):
            await primary.checkpointer.checkpoint()
        assert node.store.current.settled.gtid == acknowledged


async def test_fact_16_flushing_the_engines_writes_no_group_on_a_replica() -> None:
    async with capturing_primary() as (node, _primary):
        await node.boot_after_crash()
        await node.database.flush_engine_logs()
        assert await node.database.binlog_position() is None


async def test_fact_16_kill_beside_a_binlog_rotation_is_exact() -> None:
    async with capturing_primary() as (node, primary):
        for number in range(3):
            await primary.execute(f"INSERT INTO app.t VALUES ({number}, 'before')")
        await node.database.query("FLUSH BINARY LOGS")
        await primary.execute("INSERT INTO app.t VALUES (3, 'behind')")
        acknowledged = node.log.newest()
        node.log.held = True
        await primary.leave_waiting("INSERT INTO app.t VALUES (4, 'waits')")
        await primary.captured_everything()
        node.log.truncate()
        outcome = node.decide(await node.crash())
        assert isinstance(outcome, Position)
        assert outcome.gtid == acknowledged
        assert await column(node.database, "SELECT id FROM app.t ORDER BY id") == ["0", "1", "2", "3"]


async def test_fact_16_no_two_primaries_share_a_binlog_name_and_replicas_keep_none() -> None:
    async with fresh_node() as node:
        await node.boot()
        files = []
        # A leader without a successor is promoted again in its term.
        for term in (5, 5, 6, 9):
            async with node.primary(term):
                files.append((await node.database.binlog_end()).file)
            await node.boot_after_crash()
        assert files == [f"binlog-cluster.100000{number}" for number in (5000, 5500, 6000, 9000)]
        assert await node.database.value("SELECT @@GLOBAL.log_slave_updates") == "0"
        assert not set(files) & set(os.listdir(node.database.data_directory))


async def test_fact_16_torn_replication_files_do_not_stop_a_recovery() -> None:
    async with capturing_primary() as (node, _primary):
        await node.boot_after_crash()
        async with following(node):
            await applied(node.database, node.log.newest())
        last = node.log.newest()
        await node.database.kill()
        for name in ("master.info", "relay-log.info", "relay-wolfscale.index", "multi-master.info"):
            (node.database.data_directory / name).write_bytes(b"\0" * 100)
        outcome = await node.boot_after_crash()
        assert outcome.gtid == last


@pytest.mark.parametrize("moment", ["before it is sent", "after it is applied"])
async def test_fact_16_replica_killed_in_a_group_that_is_non_transactional_is_cloned(moment: str) -> None:
    async with capturing_primary() as (donor, primary), fresh_node() as node:
        node.log = donor.log
        await node.boot()
        await primary.execute("CREATE TABLE app.made (id INT) ENGINE=Aria")
        made = donor.log.newest()
        reader = replica_position(node.database, node.log.find_sequence)
        checkpointer = Checkpointer(node.database, node.store, node.ddl_marker, reader)
        reached = trio.Event()

        async def before(gtid: Gtid, index: int) -> None:
            await checkpointer.before_non_transactional(gtid, index)
            if gtid == made and moment == "before it is sent":
                reached.set()
                await trio.sleep_forever()

        async def after(gtid: Gtid, index: int) -> None:
            if gtid == made:
                await applied(node.database, gtid)
                reached.set()
                await trio.sleep_forever()
            await checkpointer.after_non_transactional(gtid, index)

        async with following(node, before, after):
            with trio.fail_after(60):
                await reached.wait()
            recovery = await node.crash()
        outcome = node.decide(recovery)
        assert isinstance(outcome, CloneNeeded)
        assert outcome.reason is CloneReason.UNSETTLED
        assert str(made) in str(outcome)


async def test_fact_16_replica_checkpoints_a_statement_although_its_wait_is_interrupted() -> None:
    async with capturing_primary() as (donor, primary), fresh_node() as node:
        node.log = donor.log
        await node.boot()
        await primary.execute("CREATE TABLE app.made (id INT) ENGINE=Aria")
        made, database = donor.log.newest(), node.database
        reader = replica_position(database, node.log.find_sequence)
        checkpointer = Checkpointer(database, node.store, node.ddl_marker, reader)
        await checkpointer.before_non_transactional(made, 7)

        async def interrupts() -> bool:
            waiting = await database.value(
                "SELECT MAX(id) FROM information_schema.processlist WHERE state LIKE '%MASTER_GTID_WAIT%'"
            )
            if waiting:
                await database.sessions.kill_query(int(waiting))
            return bool(waiting)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(checkpointer.after_non_transactional, made, 7)
            for _ in range(3):
                await until(interrupts)
            assert node.store.current.unsettled is not None
            async with following(node):
                await applied(database, made)
        assert (node.store.current.settled.gtid, node.store.current.unsettled) == (str(made), None)


async def test_fact_16_ddl_marker_is_on_the_disk_before_the_statement_and_alone_says_clone() -> None:
    async with capturing_primary() as (node, _primary):
        await node.ddl_marker.begin("a session runs a statement that is no plain transaction")
        # Killed before it reached the log, or the binlog: nothing else names it.
        recovery = await node.crash()
        assert recovery.tail.groups == 0
        outcome = node.decide(recovery)
        assert isinstance(outcome, CloneNeeded)
        assert outcome.reason is CloneReason.UNSETTLED
        assert "DDL-in-progress marker" in str(outcome)


async def test_fact_16_full_durability_keeps_the_rule_about_what_is_non_transactional(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    full = replace(single_server.OPTIONS, durability=Durability.FULL)
    monkeypatch.setattr(single_server, "OPTIONS", full)
    async with capturing_primary("CREATE TABLE app.aria (id INT) ENGINE=Aria") as (node, primary):
        assert await node.database.value("SELECT @@GLOBAL.sync_binlog") == "1"
        node.log.held = True
        await primary.leave_waiting("INSERT INTO app.aria VALUES (1)")
        await primary.captured_everything()
        node.log.commit()
        outcome = node.decide(await node.crash())
        assert isinstance(outcome, CloneNeeded)
        assert outcome.reason is CloneReason.UNSETTLED
