"""A recovery finds the tables that keep a part of a statement which was running at the crash."""

import os
import time

import pytest

from tests.support.single_server import fresh_node, run_until_killed
from tests.support.waiting import until
from wolfscale.replication.recovery.decision import CloneReason, Position
from wolfscale.replication.recovery.scope import CLOCK_SECONDS, may_be_half_changed

KEEPING = ("MyISAM", "CSV", "Aria TRANSACTIONAL=0 ROW_FORMAT=FIXED", "MyISAM PARTITION BY HASH (id)")


def test_write_is_seen_although_the_clock_of_files_is_a_tick_behind(tmp_path):
    (path := tmp_path / "t.MYD").touch()
    os.utime(path, (100, 100))
    assert may_be_half_changed(path, 100.01)
    assert not may_be_half_changed(path, 101)


async def checkpoint_later(primary):
    """Checkpoint a transaction that is clearly later than all writes so far."""
    later = time.time() + 2 * CLOCK_SECONDS
    while primary.node.store.current.settled_at < later:
        await primary.execute("INSERT app.other VALUES (1)")
        await primary.checkpointer.checkpoint_now(primary.node.log.newest().sequence)


@pytest.mark.mariadb
@pytest.mark.parametrize("engine", [*KEEPING, "Aria", "InnoDB"])
async def test_table_without_transactions_is_in_doubt_only_if_its_statement_was_killed(engine):
    async def sleeps():
        rows = (await node.database.query("SHOW PROCESSLIST")).mappings()
        return any(row["State"] == "User sleep" for row in rows)

    async with fresh_node() as node:
        await node.boot()
        async with node.primary(5) as primary:
            await primary.execute(
                "CREATE DATABASE app",
                "CREATE TABLE app.other (id INT) ENGINE=InnoDB",
                "CREATE TABLE app.finished ENGINE=MyISAM SELECT 1 AS id",
                f"CREATE TABLE app.visits (id INT NOT NULL) ENGINE={engine}",
            )
            await checkpoint_later(primary)
            insert = "INSERT app.visits SELECT IF(seq < 50000, seq, SLEEP(1000)) FROM app.seq_1_to_50000"
            primary.nursery.start_soon(run_until_killed, await primary.client(), insert)
            await until(sleeps)
            if engine == "Aria":  # as its next checkpoint would
                (node.database.data_directory / "app/visits.MAD").touch()
            await checkpoint_later(primary)
            recovery = await node.crash()
        outcome = node.decide(recovery)
        if engine in KEEPING:
            assert outcome.reason is CloneReason.UNSETTLED
            assert "app.visits" in outcome.detail
            assert {key for key in recovery.traces.written.tables if "app." in key} == {"app.visits"}
        else:
            assert isinstance(outcome, Position), outcome
            assert outcome.gtid == node.log.newest()
            assert not (await node.database.query("SELECT * FROM app.visits")).rows
