"""What a replica tells its peers about its lag in seconds."""

import pytest
import trio

from tests.faults.fault_kinds import SETUP
from tests.faults.fault_rig import running_rig
from tests.support.waiting import until
from wolfscale.replication.log.heavy_groups import estimated_rows, heavy_groups
from wolfscale.replication.mariadb.replica.applied_rows import row_counters

pytestmark = pytest.mark.faults


async def test_replica_behind_a_long_alter_tells_how_long_that_ran_on_the_leader() -> None:
    async with running_rig(members=2) as rig:
        await rig.on_leader(*SETUP)
        await rig.level()
        replica = rig.members[2]
        async with await replica.database.connect() as reader:
            await reader.query("BEGIN")
            await reader.query("SELECT * FROM app.t")
            await rig.on_leader("ALTER TABLE app.t ADD early INT")
            # MariaDB logs the time since the session's `timestamp` as the statement's execution time.
            await rig.on_leader("SET timestamp = UNIX_TIMESTAMP() - 3600", "ALTER TABLE app.t ADD late INT")
            await rig.until(lambda: (replica.notice.catch_up_seconds or 0) > 3000)
            assert replica.notice.catch_up_seconds < 4000
            assert replica.notice.slowest_sequence > replica.notice.applied_sequence + 1
            assert 0 < replica.notice.lag_seconds < 3000
        await rig.until(lambda: replica.notice.lag_seconds == replica.notice.catch_up_seconds == 0)
        assert rig.members[1].notice.lag_seconds is None


async def test_rows_of_a_large_transaction_are_estimated_and_counted_without_their_cascades() -> None:
    async with running_rig(members=2) as rig:
        await rig.on_leader(
            "CREATE DATABASE d",
            "CREATE TABLE d.up (id INT PRIMARY KEY, pad TEXT)",
            "CREATE TABLE d.kid (id INT PRIMARY KEY, FOREIGN KEY (id) REFERENCES up (id) ON DELETE CASCADE)",
            "INSERT INTO d.up SELECT seq, REPEAT('x', 1000) FROM d.seq_1_to_3500",
            "INSERT INTO d.kid SELECT id FROM d.up",
        )
        await rig.level()
        replica = rig.members[2]
        database, log = replica.database, replica.log
        index = log.commit_index + 1

        async def counters_at(rows: int):
            await trio.sleep(0.2)  # InnoDB renews its list only after a pause of its readers
            counters = await row_counters(database.query)
            return counters if counters and counters.undo_records == 2 * rows else None

        async with await database.connect() as first, await database.connect() as second:
            for session, row in ((first, 1001), (second, 3001)):
                await session.query("BEGIN")
                await session.query(f"SELECT id FROM d.up WHERE id = {row} LOCK IN SHARE MODE")
            await rig.on_leader("DELETE FROM d.up ORDER BY id")
            earlier = await until(lambda: counters_at(1000), "the first lock")
            await first.query("ROLLBACK")
            later = await until(lambda: counters_at(3000), "the second lock")
        assert later.since(earlier)[0] == pytest.approx(3000, rel=0.05)
        found = []
        while not found:
            found, index = heavy_groups(log, index, log.commit_index)
        assert estimated_rows(log, found[0]) == pytest.approx(3500, rel=0.2)
