"""This benchmark times a follower's backlog, with one thread that applies and with the default setting.

Two replicas get the same log from a node's binlog server, one after the other, while nothing else runs.
"""

import os
from collections.abc import Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass, replace
from unittest.mock import patch

import trio

from bench import page
from bench.scale import Scale
from bench.systems import Systems, compile_library
from tests.support.single_server import OPTIONS, MemoryEntry, MemoryLog, Node, Primary, fresh_node
from wolfscale.replication.binlog_server.binlog_server import BinlogServer
from wolfscale.replication.lifecycle.parallel_apply import ParallelApply
from wolfscale.replication.log.fragments import sequence_of
from wolfscale.replication.mariadb.replica.applied import AppliedTracker
from wolfscale.replication.mariadb.server.process import Account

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
    """Return statements that change random rows, in an order in which writers do not deadlock."""
    share = rows // count
    return "".join(
        f"SET @id = {number * share + 1} + FLOOR(RAND() * {share}); "
        f"UPDATE {table} SET k = k + 1 WHERE id = @id;"
        for number in range(count)
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class Backlog:
    """A backlog repeats one transaction; `warm_up` reads what is to be in memory before it begins."""

    name: str
    first_part: int
    statements: str
    warm_up: str = "DO 0"


BACKLOGS = (
    Backlog(name="one INSERT", first_part=20_000, statements="INSERT INTO added (pad) VALUES (MD5(RAND()));"),
    Backlog(
        name="four UPDATEs, in memory",
        first_part=4000,
        statements=_updates("small", SMALL_ROWS, 4),
        warm_up="SELECT MAX(pad), (SELECT SUM(k) FROM b.small FORCE INDEX (k)) FROM b.small",
    ),
    Backlog(name="four UPDATEs, read from disk", first_part=400, statements=_updates("large", LARGE_ROWS, 4)),
)


class _Log(MemoryLog):
    """This log finds a transaction without a scan and limits each read, as a node's log does."""

    def __init__(self) -> None:
        super().__init__()
        self._indexes: dict[int, int] = {}

    def propose(self, datas: Sequence[bytes], *, term: int) -> int:
        for index, data in enumerate(datas, len(self.entries) + 1):
            self._indexes[sequence_of(data)] = index
        return super().propose(datas, term=term)

    def find_sequence(self, sequence: int) -> int | None:
        return self._indexes.get(sequence)

    def read(self, first: int, last: int, max_bytes: int) -> Sequence[MemoryEntry]:
        end = first
        while end < last and (max_bytes := max_bytes - len(self.entries[end - 1].data)) > 0:
            end += 1
        return self.entries[first - 1 : end]


async def measure(systems: Systems, scale: Scale) -> page.Values:
    """Time each backlog on a replica with one thread, and on one with the default number."""
    await systems.stop()
    library = compile_library("slow_read", systems.directory)
    log = _Log()
    table = []
    async with AsyncExitStack() as stack:
        writer = await _started(stack, log, buffer_pool_mb=256)
        with patch.dict(os.environ, LD_PRELOAD=library, SLOW_READ_US=str(READ_MICROSECONDS)):
            serial, default = [await _started(stack, log, buffer_pool_mb=32) for _ in range(2)]
        serial.database.apply_threads = 1
        primary = await stack.enter_async_context(writer.primary(term=2))
        for backlog in BACKLOGS:
            for replica in (serial, default):
                await replica.database.query(backlog.warm_up)
            # The backlog grows until one thread has needed long enough, however fast the machine is.
            transactions, serial_seconds, part = 0, 0.0, backlog.first_part // scale.backlog_divisor
            while serial_seconds < scale.backlog_seconds:
                transactions += await _write(primary, backlog, part)
                serial_seconds += await _apply(serial)
                part = int(transactions * (1.15 * scale.backlog_seconds / serial_seconds - 1))
            seconds = await _apply(default)
            cells = (f"{serial_seconds:.1f}", f"{seconds:.1f}", f"{serial_seconds / seconds:.1f}")
            table.append([backlog.name, f"{transactions:,}", *cells])
            print(*table[-1], flush=True)
    return {
        "rows": page.rows(table),
        "threads": default.database.apply_threads,
        "read_ms": READ_MICROSECONDS / 1000,
    }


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


async def _write(primary: Primary, backlog: Backlog, transactions: int) -> int:
    """Commit at least this many transactions, and return their number."""
    each = transactions // WRITERS + 1
    loop = f"FOR turn IN 1..{each} DO START TRANSACTION; {backlog.statements} COMMIT; END FOR"
    async with trio.open_nursery() as nursery:
        for _ in range(WRITERS):
            nursery.start_soon(primary.execute, "USE b", loop)
    return each * WRITERS


async def _apply(node: Node) -> float:
    """Return the seconds from the start of the replica threads until they have applied the whole log."""
    database = node.database
    binlog_server = BinlogServer(node.log, user="feed", password="feed")
    tracker = AppliedTracker(database.connect, node.log)
    async with database.applier.running(), trio.open_nursery() as nursery:
        await nursery.start(binlog_server.run)
        nursery.start_soon(tracker.run)
        nursery.start_soon(ParallelApply(database, binlog_server, tracker).run)
        host, port = await binlog_server.wait_listening()
        began = trio.current_time()
        await database.attach(host, port, Account(user="feed", password="feed"))
        await database.replica.wait_applied(node.log.newest().sequence)
        seconds = trio.current_time() - began
        nursery.cancel_scope.cancel()
    async with database.applier.running():
        await database.applier.detach()
    return seconds
