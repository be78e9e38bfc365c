"""A primary's snapshot holds exactly the groups up to its position, whatever `binlog_snapshot_*` shows."""

import itertools

import pytest
import trio

from tests.facts.facts_on_one_server import Attempt, capturing_primary, session
from tests.support.seeds import CHAOS
from tests.support.waiting import until
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError
from wolfscale.proxy.rewrites.snapshot_position import with_own_position
from wolfscale.replication.comparison.reader import rows_of
from wolfscale.replication.log.file_names import file_number
from wolfscale.replication.log.file_positions import FilePosition, GroupEnds
from wolfscale.replication.log.fragments import decode_fragment
from wolfscale.replication.mariadb.primary_position import EngineCommits, PrimaryPosition, shown_position

pytestmark = pytest.mark.mariadb

SNAPSHOTS = 1000 if CHAOS else 60
FLUSHES = "SELECT 1 FROM information_schema.processlist WHERE info LIKE 'FLUSH%'"


async def shown_on(node):
    async def run(sql):
        return (await node.database.query(sql)).rows

    return await shown_position(run)


async def assert_exact(reader, first, locked=()):
    """Check one view of app.t, to which each group after the sequence `first` has added a row."""
    sequence = await reader.freeze(first, locked)
    assert await rows_of(reader, "SELECT COUNT(*) FROM app.t") == [(str(sequence - first),)]
    await reader.release()


async def test_fact_39_1_rotation_overtakes_a_waiting_commit():
    async with (
        capturing_primary() as (node, primary),
        node.reading() as reader,
        await primary.client() as admin,
    ):
        first, old = node.log.newest().sequence, await shown_on(node)
        node.log.held = True
        await primary.leave_waiting("INSERT INTO app.t VALUES (1, '')")
        await primary.captured_everything()
        end, commits = await node.database.binlog_end(), EngineCommits(node.database, node.log)
        assert not await commits.includes(first + 1, end)
        flush = Attempt(primary.nursery, admin, "FLUSH BINARY LOGS")

        async def has_rotated():
            # The new file's checkpoint must not wake the capture later.
            files = (
                decode_fragment(node.log.entries[-1].data).file,
                (await shown_on(node)).file,
            )
            return old.file not in files

        await until(has_rotated)
        shown = await shown_on(node)
        assert await node.database.value("SELECT COUNT(*) FROM app.t") == "0"

        async def assert_included_only_when_visible():
            assert await commits.includes(first + 1, end)
            assert await node.database.value("SELECT COUNT(*) FROM app.t") == "1"

        async def both_wait():
            return len((await node.database.query(FLUSHES)).rows) == 3

        # The log has committed the group, and the capture has not heard of that.
        node.log.commit_index = len(node.log.entries)
        assert GroupEnds(node.log).sequence_at(FilePosition(file_number(shown.file), shown.offset)) is None
        async with trio.open_nursery() as nursery:
            nursery.start_soon(assert_exact, reader, first)
            nursery.start_soon(assert_included_only_when_visible)
            await until(both_wait)
            node.log.held = False
            node.log.commit()
        assert await flush.wait() == ""
        await assert_exact(reader, first)
        assert (await node.database.binlog_end()).file == shown.file


@pytest.mark.parametrize("disturbance", ["FLUSH BINARY LOGS", "SHOW STATUS LIKE 'uptime'"])
async def test_fact_39_views_are_exact_beside_writers(disturbance):
    async with (
        capturing_primary("SET GLOBAL max_binlog_size = 4096") as (node, _primary),
        node.reading() as reader,
        trio.open_nursery() as nursery,
    ):
        first, ids = node.log.newest().sequence, itertools.count()

        async def repeat(sql):
            async with await session(node.database) as client:
                for number in ids:
                    await client.query(sql.format(number))

        for sql in ("INSERT INTO app.t VALUES ({}, '')",) * 2 + (disturbance,):
            nursery.start_soon(repeat, sql)
        for number in range(SNAPSHOTS):
            await assert_exact(reader, first, () if number % 10 else [TableName("app", "t")])
        assert node.log.newest().sequence > first
        nursery.cancel_scope.cancel()


async def test_fact_39_2_dump_gets_its_own_position_beside_other_readings():
    asked = [f"SHOW STATUS LIKE 'Binlog_snapshot_{end}'" for end in ("%", "file", "POSITION", "none")]
    async with capturing_primary() as (node, _), await session(node.database) as dump:
        await dump.query("SET sql_mode = 'ANSI,ONLY_FULL_GROUP_BY', NAMES binary")
        await dump.query("START TRANSACTION WITH CONSISTENT SNAPSHOT")
        own = {sql: (await dump.query(sql)).rows for sql in asked}
        async with await session(node.database) as other, trio.open_nursery() as nursery:
            await other.query("INSERT INTO app.t VALUES (1, '')")

            async def disturb():
                while True:
                    await shown_on(node)

            nursery.start_soon(disturb)
            for sql in asked * SNAPSHOTS:
                rewritten = with_own_position(sql.encode()).decode()
                assert rewritten != sql
                assert (await dump.query(rewritten)).rows == own[sql]
            nursery.cancel_scope.cancel()


_EVENT = "EVENT app.{} ON SCHEDULE EVERY 1 DAY STARTS '2037-01-01' DO DO 1"


@pytest.mark.parametrize(
    ("table", "sql"),
    [
        ("event", f"CREATE {_EVENT.format('new')}"),
        ("event", f"/* dump */ /*!50106 CREATE*/ /*!50117 DEFINER=root*/ /*!50106 {_EVENT.format('new')}*/"),
        ("event", "SET STATEMENT lock_wait_timeout = 9 FOR ALTER EVENT app.e COMMENT 'new'"),
        ("event", "BEGIN NOT ATOMIC EXECUTE IMMEDIATE 'drop event app.e'; END"),
        ("event", "DROP DATABASE app"),
        ("proc", "DROP SCHEMA app"),
        ("proc", "CREATE OR REPLACE DATABASE app"),
    ],
)
async def test_fact_39_4_programs_are_unlocked_before_their_change_is_committed(table, sql):
    async with capturing_primary() as (node, primary), node.reading() as reader:
        await primary.execute(f"CREATE {_EVENT.format('e')}", "CREATE PROCEDURE app.p() DO 1")
        locked, read = (
            [TableName("mysql", table)],
            f"SELECT name, comment FROM mysql.{table} WHERE db = 'app'",
        )
        first, before = node.log.newest().sequence, await rows_of(reader, read)
        node.log.held = True
        await primary.leave_waiting(sql)
        await primary.captured_everything()
        assert await rows_of(reader, read) != before
        with pytest.raises(ServerError) as busy:
            await reader.freeze(first, locked)
        assert busy.value.errno == Errno.LOCK_WAIT_TIMEOUT
        node.log.held = False
        node.log.commit()
        assert await reader.freeze(first, locked) == first + 1


async def test_fact_39_4_other_waiting_statements_keep_no_reader_from_the_events():
    async with capturing_primary() as (node, primary), node.reading() as reader:
        first, node.log.held = node.log.newest().sequence, True
        await primary.leave_waiting("CREATE TABLE app.event (id INT KEY) COMMENT 'DROP EVENT e'")
        assert await reader.freeze(first, [TableName("mysql", "event")]) == first


@pytest.mark.parametrize(("command", "is_changing"), [("Busy", True), ("Sleep", False)])
async def test_fact_39_4_thread_that_hides_its_statement_may_change_programs(command, is_changing):
    # No client can keep a thread `Busy`, so the server reads a process list with such a row.
    listed = f"(SELECT 0 id, '{command}' command, NULLIF(_utf8mb3'', '') info) threads"
    async with capturing_primary() as (node, _primary), node.reading() as reader:
        position = PrimaryPosition(
            lambda sql: rows_of(reader, sql.replace("information_schema.processlist", listed)), node.log
        )
        assert await position.is_changing_programs() is is_changing
