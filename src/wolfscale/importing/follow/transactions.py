"""The source's transactions are committed on the leader together with their position, so each counts once.

Small transactions wait in memory and share a commit. A large one is passed on as it arrives, alone.
"""

import itertools
import time
from collections.abc import Sequence

import trio
from msgspec.structs import replace

from wolfscale.importing.errors import Superseded
from wolfscale.importing.follow.reader import Part
from wolfscale.importing.records import Applied, locked, storing
from wolfscale.importing.source import Position
from wolfscale.mysql.binlog.row_changes import binlog_statement
from wolfscale.mysql.client import Connection

BATCH_BYTES = 1 << 20
IDLE_SECONDS, MOVED_SECONDS = 1.0, 0.1
"""Without changes to apply, the record is stored this often; sooner if the position has moved."""


class Transactions:
    """This class owns the record `Applied`. After an error, it and its session must not be used again.

    Args:
        session: a session on the leader.
        applied: the record as it is stored.
    """

    def __init__(self, session: Connection, applied: Applied) -> None:
        self._session = session
        self._stored = self._reached = applied
        self._stored_at = float("-inf")
        self._whole: list[Part] = []
        self._whole_bytes = 0
        self._parts: list[Part] = []
        self._parts_bytes = 0
        self._has_rows = self._has_begun = False

    @property
    def reached(self) -> Applied:
        """Return the record for all transactions that have ended, committed here or not."""
        return self._reached

    @property
    def has_rows(self) -> bool:
        """Return whether the open transaction of the source has changed imported rows."""
        return self._has_rows

    async def add(self, part: Part) -> None:
        """Add a part to the open transaction."""
        self._parts.append(part)
        self._parts_bytes += len(part.data)
        self._has_rows |= part.has_rows
        if self._parts_bytes > BATCH_BYTES:
            if not self._has_begun:
                await self.commit()
                await self._begin()
            await self._send(self._parts)
            self._parts, self._parts_bytes = [], 0

    async def end(self, position: Position, current_at: float, *, commits: bool) -> None:
        """End the open transaction, if there is one, at a position."""
        counts = commits and self._has_rows
        if counts:
            self._whole += self._parts
            self._whole_bytes += self._parts_bytes
        elif self._has_begun:
            await self._session.query("ROLLBACK")
            self._has_begun = False
        self._parts, self._parts_bytes, self._has_rows = [], 0, False
        reached = self._reached
        current_at = max(reached.current_at, min(current_at, time.time()))
        attempt = reached.attempt if position == reached.position else None
        self._reached = Applied(
            position=position, current_at=current_at, changes=reached.changes + counts, attempt=attempt
        )
        if self._has_begun or self._whole_bytes > BATCH_BYTES:
            await self.commit()

    async def commit_if_due(self) -> None:
        """Commit the transactions that have ended, or only their position if that is due."""
        seconds = IDLE_SECONDS if self._reached.position == self._stored.position else MOVED_SECONDS
        if not self._has_begun and (self._whole or trio.current_time() > self._stored_at + seconds):
            await self.commit()

    async def commit(self, *others: str, **changes: object) -> None:
        """Commit the transactions that have ended, with other statements and with changes of the record.

        Raises:
            Superseded: somebody else has changed the record.
        """
        self._reached = reached = replace(self._reached, **changes)
        if reached == self._stored and not others:
            return
        if not self._has_begun:
            await self._begin()
        await self._send(self._whole)
        # A rows event leaves its own time in the session.
        for statement in ("SET timestamp=DEFAULT", *others, storing(reached), "COMMIT"):
            await self._session.query(statement)
        self._whole, self._whole_bytes, self._has_begun = [], 0, False
        self._stored, self._stored_at = reached, trio.current_time()

    async def _send(self, parts: Sequence[Part]) -> None:
        """Apply adjacent events by one statement; a query cannot hold two, as BINLOG ends its response."""
        for has_rows, adjacent in itertools.groupby(parts, key=lambda part: part.has_rows):
            data = [part.data for part in adjacent]
            for statement in [binlog_statement(b"".join(data))] if has_rows else data:
                await self._session.query(statement)

    async def _begin(self) -> None:
        await self._session.query("BEGIN")
        if await locked(self._session, Applied) != self._stored:
            raise Superseded("the import's position has been changed by a command")
        self._has_begun = True
