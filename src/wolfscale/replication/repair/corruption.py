"""A member checks the tables that an error calls corrupt, and reports those that are.

An error is only a hint, since any client can raise one with SIGNAL, and most name no schema.
"""

import re
from collections import deque
from collections.abc import Callable, Iterable
from contextlib import suppress

import trio

from wolfscale.common import logs
from wolfscale.common.tasks.timers import sleep_aligned
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.error_numbers import is_corruption
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.literals import identifier
from wolfscale.replication.comparison.comparison import TRANSIENT_ERRNOS
from wolfscale.replication.comparison.reader import (
    LocalReader,
    Reader,
    ReaderLost,
    catalog_of,
    quoted,
    rows_of,
)
from wolfscale.replication.comparison.rows import describe
from wolfscale.replication.members.notice import Cause
from wolfscale.replication.repair.context import RepairContext

log = logs.logger("wolfscale.replication.repair")

SHARE, PAUSE_SECONDS = 0.02, 5.0
"""A table is checked for no more than this share of the time, and after this pause at the least."""
MAX_HINTS = 16
_POLL_SECONDS = 1.0
_CHECKED = "table_schema NOT IN ('information_schema', 'performance_schema', 'sys')"


def suspects(tables: Iterable[TableName], error: str, context: str) -> list[TableName]:
    """Return the tables that an error may mean, the likeliest first.

    Args:
        tables: the server's tables.
        error: the error's message.
        context: the statement and its default schema, as far as they are known.
    """

    def is_in(name: str, text: str) -> bool:
        return name in text and re.search(rf"(?<![\w$]){re.escape(name)}(?![\w$])", text) is not None

    both = f"{error} {context}"
    named = [table for table in tables if is_in(table.name, both)]
    return sorted(named, key=lambda table: (not is_in(table.schema, both), not is_in(table.name, error)))


class CorruptionChecks:
    """This object runs one check at a time. One task calls `run`.

    Args:
        context: the member's components.
        position: returns the server's GTID sequence number, or None while it does not serve.
    """

    def __init__(self, context: RepairContext, position: Callable[[], int | None]) -> None:
        self._context = context
        self._position = position
        self._hints: deque[tuple[str, str]] = deque(maxlen=MAX_HINTS)
        self._rests_until: dict[TableName, float] = {}

    def suspect(self, error: str, context: str = "") -> None:
        """Have the table checked that an error of this server calls corrupt; see `suspects`."""
        if all(error != known for known, _ in self._hints):
            self._hints.append((error, context))

    async def run(self) -> None:
        """Check suspected tables, and whether the corrupt ones are so still, until cancelled."""
        while True:
            await sleep_aligned(_POLL_SECONDS)
            if self._position() is None:
                self._rests_until.clear()
                continue
            with suppress(ServerError, ConnectionLost, ReaderLost, OSError):  # the error will come again
                await self._check_due()

    async def _check_due(self) -> None:
        context, now = self._context, trio.current_time()
        self._rests_until = {table: end for table, end in self._rests_until.items() if end > now}
        if self._hints:
            hint = self._hints.popleft()
            tables = await context.database.tables(_CHECKED)
            for table in suspects(tables, *hint):
                if await self._check(table):
                    break
        found = {
            one.name for one in context.findings.current.differing if context.cluster.name in one.corrupt
        }
        for table in found | context.concerns.tables({Cause.CORRUPTION}):
            await self._check(table)

    async def _check(self, table: TableName) -> bool:
        """Check a table unless that was done lately, and return whether it is corrupt."""
        concerns, began = self._context.concerns, trio.current_time()
        is_known = table in concerns.tables({Cause.CORRUPTION})
        if table in self._rests_until:
            return is_known
        is_corrupt = await self._is_corrupt(table)
        now = trio.current_time()
        self._rests_until[table] = now + max(PAUSE_SECONDS, (now - began) / SHARE)
        if (position := self._position()) is None or is_corrupt in (None, is_known):
            return is_known
        if is_corrupt:
            log.error("a table is corrupt", table=str(table))
            await concerns.add(Cause.CORRUPTION, [table], position)
        else:
            await concerns.remove(lambda each: (each.cause, each.table) == (Cause.CORRUPTION, table))
        return not is_known

    async def _is_corrupt(self, table: TableName) -> bool | None:
        """Return whether the server finds a table corrupt, or None if it could not check."""
        context = self._context
        async with LocalReader.open(
            context.database, context.cluster.log, context.binlog_server, yields=True
        ) as reader:
            try:
                await _read_whole(reader, table)
            except ServerError as error:
                return None if error.errno in TRANSIENT_ERRNOS else is_corruption(error.errno, error.message)
        return False


async def _read_whole(reader: Reader, name: TableName) -> None:
    """Read a table's rows and indexes. CHECK TABLE would make InnoDB refuse even the pages that are whole."""
    if (table := await describe(reader, name, "")) is None:
        return
    async for chunk, _ in table.chunks(reader):
        await rows_of(reader, table.checksums(chunk))
    parts = (await catalog_of(reader).indexes([name]))[name]
    for index in dict.fromkeys(part.key for part in parts if part.type == "BTREE" and not part.is_ignored):
        await rows_of(reader, f"SELECT COUNT(*) FROM {quoted(name)} FORCE INDEX ({identifier(index)})")
