"""DDL on the source waits for a table that the snapshot has read, and the table's clients wait behind it.

The copy therefore releases each table as soon as it can, and gives up before it stalls the source for long.
"""

import itertools
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import trio

from wolfscale.importing.copy.catalog import Name
from wolfscale.importing.errors import ImportFailed
from wolfscale.importing.source import Position, open_snapshot, release_locks_early
from wolfscale.mysql.client import Connection
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError

PROBE_SECONDS = 1.0
STALL_SECONDS = 5
_TABLES_A_PROBE = 100


class Snapshot:
    """A snapshot knows on which tables its session holds metadata locks."""

    def __init__(self, session: Connection) -> None:
        self.session = session
        self._held: list[Name] = []
        self._can_release = False

    async def open(self) -> Position:
        """Begin the snapshot, and return its position; see `open_snapshot`."""
        self._can_release = await release_locks_early(self.session)
        position = await open_snapshot(self.session)
        await self.session.query("SAVEPOINT unlocked")
        return position

    @asynccontextmanager
    async def reading(self, table: Name) -> AsyncIterator[bool]:
        """Keep DDL from a table during the block, and yield whether it has rows."""
        has_rows = await self.session.value(f"SELECT 1 FROM {table.quoted} LIMIT 1") is not None
        self._held.append(table)
        yield has_rows
        if self._can_release:
            self._held.clear()
        # This would fail if anything had ended the snapshot.
        await self.session.query("ROLLBACK TO SAVEPOINT unlocked")

    async def close(self) -> None:
        """End the snapshot, and release all tables."""
        self._held.clear()
        await self.session.query("ROLLBACK")

    async def watch(self, probe: Connection) -> None:
        """Open the locked tables in turn, as the source's clients do, in a session of its own.

        Raises:
            ImportFailed: a table could not be opened for `STALL_SECONDS`.
        """
        await probe.query(f"SET lock_wait_timeout={STALL_SECONDS}")
        for turn in itertools.count():
            await trio.sleep(PROBE_SECONDS)
            turns = len(self._held) // _TABLES_A_PROBE + 1
            if not (tables := self._held[turn % turns :: turns]):
                await probe.ping()
                continue
            try:
                await probe.query(
                    " UNION ".join(f"SELECT 1 FROM {each.quoted} WHERE FALSE" for each in tables)
                )
            except ServerError as error:
                if tables[0] not in self._held:
                    continue
                if error.errno != Errno.LOCK_WAIT_TIMEOUT:
                    raise
                raise ImportFailed(
                    "DDL or LOCK TABLES on the source waited for the copy and held up other clients, so the "
                    "copy has given way: run the import again, at a time without migrations"
                ) from error
