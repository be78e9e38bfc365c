"""A recovery deletes the files that a crash has left of a table, and no others."""

from pathlib import Path

import pytest
import trio

from tests.faults.crash_tracer import POLL_SECONDS, tracing
from tests.support.single_server import fresh_node, run_until_killed
from tests.support.waiting import until
from wolfscale.mysql.changed_tables import TableName
from wolfscale.replication.recovery.node_record import InterruptedDdl
from wolfscale.replication.recovery.orphans import HEADER_BYTES, remove_orphans, suspect_tablespaces

PLAIN = "CREATE TABLE `t-1` (id INT PRIMARY KEY, body TEXT)"
PARTITIONED = (
    f"{PLAIN} PARTITION BY RANGE (id) (PARTITION a VALUES LESS THAN (5), PARTITION b VALUES LESS THAN (10))"
)
SEARCHED = "CREATE TABLE `t-1` (id INT PRIMARY KEY, body TEXT, FULLTEXT words (body))"
CASES = {
    "drop": (PLAIN, "DROP TABLE `t-1`"),
    "truncate": (PLAIN, "TRUNCATE TABLE `t-1`"),
    "rebuild": (PLAIN, "CREATE FULLTEXT INDEX words ON `t-1` (body)"),
    "copy": (PLAIN, "ALTER TABLE `t-1` MODIFY id BIGINT"),
    "index": (SEARCHED, "DROP INDEX words ON `t-1`"),
    "drop of a searched table": (SEARCHED, "DROP TABLE `t-1`"),
    "partition": (PARTITIONED, "ALTER TABLE `t-1` DROP PARTITION a"),
    "reorganize": (
        PARTITIONED,
        "ALTER TABLE `t-1` REORGANIZE PARTITION a, b INTO (PARTITION c VALUES LESS THAN (10))",
    ),
    "drop of a partitioned table": (PARTITIONED, "DROP TABLE `t-1`"),
}
BACKLOG = (
    "CREATE TABLE big (id INT PRIMARY KEY, n INT, KEY (n)) SELECT seq id, seq n FROM seq_1_to_50000",
    "DELETE FROM big",
)
"""InnoDB's purge has this much to do before it comes to the statement."""


def test_suspects_are_blank_or_internal_or_of_the_named_tables(tmp_path: Path) -> None:
    schema = tmp_path / "app"
    schema.mkdir()
    page = bytes(37) + b"\x07" + bytes(HEADER_BYTES)
    named = ["#sql-ib12.ibd", "FTS_00000000000000bc_CONFIG.ibd", "named.ibd", "named#P#a.ibd"]
    for name in (*named, "other.ibd", "named_too.ibd", "FTS_own.ibd"):
        (schema / name).write_bytes(page)
    (schema / "zeros.ibd").write_bytes(bytes(4 * HEADER_BYTES))
    (schema / "nothing.ibd").write_bytes(b"")
    (schema / "zeros.MAD").write_bytes(bytes(HEADER_BYTES))
    (tmp_path / "ibdata1").write_bytes(bytes(HEADER_BYTES))
    found = {path.name: id for path, id in suspect_tablespaces(tmp_path, {"app/named"}).items()}
    assert found == dict.fromkeys(named, 7) | {"nothing.ibd": None, "zeros.ibd": None}


@pytest.mark.mariadb
async def test_recovery_removes_the_orphan_and_keeps_every_table() -> None:
    async with fresh_node() as node:
        await node.boot()
        async with node.primary(5) as primary:
            await primary.execute(
                "CREATE DATABASE app",
                "CREATE TABLE app.`kept-1` (id INT)",
                "INSERT INTO app.`kept-1` VALUES (1)",
            )
            await primary.checkpoint()
            await node.database.kill()
        orphan = node.database.data_directory / "app" / "gone.ibd"
        orphan.write_bytes(bytes(65536))
        await node.crash()
        assert not orphan.exists()
        assert await node.database.value("SELECT id FROM app.`kept-1`") == "1"


@pytest.mark.mariadb
async def test_only_copy_of_a_table_and_an_administrators_file_stay():
    async with fresh_node() as node:
        await node.boot()
        async with await node.database.connect() as session:
            for each in ("SET sql_log_bin = 0", "CREATE DATABASE app", "USE app"):
                await session.query(each)
            for table in ("renamed", "saved"):
                await session.query(f"CREATE TABLE {table} SELECT 1 AS id")
            await session.query("FLUSH TABLES renamed, saved FOR EXPORT")
            schema = node.database.data_directory / "app"
            saved = (schema / "saved.ibd").read_bytes()
            for each in ("UNLOCK TABLES", "DROP TABLE saved"):
                await session.query(each)
        (schema / "renamed.ibd").rename(schema / "#sql-ib1.ibd")
        for name in ("saved.ibd", "dropped.ibd"):
            (schema / name).write_bytes(saved)
        await remove_orphans(node.database, [InterruptedDdl(tables=(TableName("app", "dropped"),))])
        assert sorted(path.name for path in schema.glob("*.ibd")) == ["#sql-ib1.ibd", "saved.ibd"]


@pytest.mark.faults
@pytest.mark.parametrize("case", CASES)
async def test_fact_16_kill_before_innodb_deletes_a_file_leaves_none(case):
    definition, statement = CASES[case]
    async with fresh_node() as node:
        await node.boot()

        async def prepare(schema, *more):
            session = await node.database.connect()
            start = ("SET sql_log_bin = 0", f"CREATE DATABASE {schema}", f"USE {schema}", definition)
            for each in (*start, "INSERT INTO `t-1` SELECT seq, 'words' FROM seq_1_to_9", *more):
                await session.query(each)
            await node.database.flush_engine_logs()
            return session

        async with await prepare("plain") as session, tracing(node.database.process_id) as trace:
            await session.query(statement)
            unlinks = [each for each in dict.fromkeys(trace.calls()) if str(each).startswith("unlink")]
        assert unlinks
        for number, call in enumerate(unlinks[:3] if definition is SEARCHED else unlinks):
            snapshot = await node.database.connect()
            await snapshot.query("START TRANSACTION WITH CONSISTENT SNAPSHOT")
            session = await prepare(f"d{number}", *BACKLOG)
            async with (
                snapshot,
                tracing(node.database.process_id, call) as trace,
                trio.open_nursery() as nursery,
            ):
                nursery.start_soon(run_until_killed, session, statement)
                await until(lambda: trace.stopped_at() or not nursery.child_tasks, every=POLL_SECONDS)
                await node.database.kill()
            await node.crash()
            async with await node.database.connect() as session:
                # The second statement waits for the purge, which deletes the files that InnoDB still knows.
                for each in ("SET sql_log_bin = 0", "SET GLOBAL innodb_max_purge_lag_wait = 0"):
                    await session.query(each)
                await session.query(f"DROP DATABASE d{number}")
            assert not (node.database.data_directory / f"d{number}").exists()
            await node.store.update(recovering=False)
