"""How long a follower takes for a backlog, with one thread that applies and with several.

Both replicas get the same log from a node's own feed, one after the other, and nothing else runs meanwhile.
"""

import os
import statistics
import subprocess
from collections.abc import Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass, replace
from pathlib import Path
from unittest.mock import patch

import trio

from bench.report import made_by
from wolfscale.replication.feed.feed import Feed
from wolfscale.replication.lifecycle.parallel_apply import ParallelApply
from wolfscale.replication.mariadb.applied import AppliedTracker
from wolfscale.testing.single_server import OPTIONS, MemoryEntry, MemoryLog, Node, Primary, fresh_node

READ_MICROSECONDS = 1000
WRITERS = 8
SMALL_ROWS, LARGE_ROWS = 40_000, 200_000
"""The large table has five times the size of the buffer pool."""
SCHEMA = (
    "SET sql_log_bin = 0",
    "CREATE DATABASE b",
    "USE b",
    "CREATE TABLE small (id INT PRIMARY KEY, k INT, pad CHAR(100), KEY (k)) CHARSET latin1",
    f"INSERT INTO small SELECT seq, seq, '' FROM seq_1_to_{SMALL_ROWS}",
    "CREATE TABLE large (id INT PRIMARY KEY, k INT, a CHAR(250), b CHAR(250), c CHAR(250)) CHARSET latin1",
    f"INSERT INTO large SELECT seq, seq, '', '', '' FROM seq_1_to_{LARGE_ROWS}",
    "CREATE TABLE added (id INT AUTO_INCREMENT PRIMARY KEY, pad CHAR(32))",
)


def _updates(table: str, rows: int, count: int) -> str:
    """Statements that change random rows, in an order in which writers do not deadlock."""
    share = rows // count
    return "".join(
        f"SET @id = {number * share + 1} + FLOOR(RAND() * {share}); "
        f"UPDATE {table} SET k = k + 1 WHERE id = @id;"
        for number in range(count)
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class Backlog:
    name: str
    transactions: int
    statements: str


BACKLOGS = (
    Backlog(
        name="one INSERT", transactions=80_000, statements="INSERT INTO added (pad) VALUES (MD5(RAND()));"
    ),
    Backlog(name="four UPDATEs, in memory", transactions=30_000, statements=_updates("small", SMALL_ROWS, 4)),
    Backlog(
        name="the same, and one of a row that all change",
        transactions=15_000,
        statements=_updates("small", SMALL_ROWS, 4) + _updates("small", 1, 1),
    ),
    Backlog(
        name="four UPDATEs, read from disk", transactions=4_000, statements=_updates("large", LARGE_ROWS, 4)
    ),
    Backlog(
        name="the same, and one of a row that all change",
        transactions=2_000,
        statements=_updates("large", LARGE_ROWS, 4) + _updates("small", 1, 1),
    ),
)

Found = dict[Backlog, dict[int, list[float]]]
"""Backlog -> `apply_threads` -> seconds of each round."""


class _Log(MemoryLog):
    """Gives a reader about as much at a time as a node's log does."""

    def read(self, first: int, last: int, max_bytes: int) -> Sequence[MemoryEntry]:
        end = first
        while end < last and (max_bytes := max_bytes - len(self.entries[end - 1].data)) > 0:
            end += 1
        return self.entries[first - 1 : end]


async def catch_up(directory: Path, rounds: int) -> Found:
    """Measure each backlog with one thread, and with the default number."""
    library = directory / "slow_read.so"
    source = Path(__file__).with_name("slow_read.c")
    await trio.run_process(["gcc", "-shared", "-fPIC", "-o", library, source], stdin=subprocess.DEVNULL)
    found: Found = {}
    log = _Log()
    async with AsyncExitStack() as stack:
        writer = await _started(stack, log, buffer_pool_mb=256)
        with patch.dict(os.environ, LD_PRELOAD=str(library), SLOW_READ_US=str(READ_MICROSECONDS)):
            replicas = [await _started(stack, log, buffer_pool_mb=32) for _ in range(2)]
        replicas[0].database.apply_threads = 1
        primary = await stack.enter_async_context(writer.primary(term=2))
        for backlog in BACKLOGS * rounds:
            await _write(primary, backlog)
            for replica in replicas:
                threads, seconds = replica.database.apply_threads, await _apply(replica)
                found.setdefault(backlog, {}).setdefault(threads, []).append(seconds)
                print(f"{backlog.name}, apply_threads = {threads}: {seconds:.1f} s", flush=True)
    return found


async def _started(stack: AsyncExitStack, log: MemoryLog, *, buffer_pool_mb: int) -> Node:
    node = await stack.enter_async_context(fresh_node())
    node.log = log
    node.options = replace(
        OPTIONS, buffer_pool_mb=buffer_pool_mb, extra=(*OPTIONS.extra, "--innodb-log-file-size=96M")
    )
    node.reopen()
    await node.boot()
    async with await node.database.connect() as connection:
        for statement in SCHEMA:
            await connection.query(statement)
    return node


async def _write(primary: Primary, backlog: Backlog) -> None:
    loop = (
        f"FOR turn IN 1..{backlog.transactions // WRITERS} DO "
        f"START TRANSACTION; {backlog.statements} COMMIT; END FOR"
    )
    async with trio.open_nursery() as nursery:
        for _ in range(WRITERS):
            nursery.start_soon(primary.execute, "USE b", loop)


async def _apply(node: Node) -> float:
    """Return the seconds from the start of the replica threads until they have applied the whole log."""
    database = node.database
    feed = Feed(node.log, user="feed", password="feed")
    tracker = AppliedTracker(database.connect, node.log)
    async with trio.open_nursery() as nursery:
        await nursery.start(feed.run)
        nursery.start_soon(tracker.run)
        nursery.start_soon(ParallelApply(database, feed, tracker).run)
        host, port = await feed.wait_listening()
        began = trio.current_time()
        await database.replica.start(host=host, port=port, user="feed", password="feed")
        await database.replica.wait_applied(node.log.newest().sequence)
        seconds = trio.current_time() - began
        nursery.cancel_scope.cancel()
    await database.replica.stop()
    return seconds


def section(found: Found, rounds: int) -> str:
    """The report's section."""
    one, several = sorted(found[BACKLOGS[0]])
    lines = ["## A follower catches up", ""]
    lines += made_by(f"--only catch-up --rounds {rounds}", rounds)
    lines += [
        "Seconds for a backlog, by `[database] apply_threads`. The table on disk has five times the size of",
        f"the buffer pool, and each read of a page takes {READ_MICROSECONDS / 1000:.0f} ms longer.",
        "",
        f"| each transaction | transactions | {one} thread | {several} threads | times as fast |",
        "|---|--:|--:|--:|--:|",
    ]
    for backlog, seconds in found.items():
        serial, parallel = seconds[one], seconds[several]
        ratio = statistics.median(a / b for a, b in zip(serial, parallel, strict=True))
        medians = f"{statistics.median(serial):.1f} | {statistics.median(parallel):.1f}"
        lines.append(f"| {backlog.name} | {backlog.transactions:,} | {medians} | {ratio:.1f} |")
    return "\n".join(lines) + "\n"
