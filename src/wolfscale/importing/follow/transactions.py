"""The source's transactions are committed on the leader together with their position, so each counts once.

Small transactions wait in memory and share a commit. A large one is passed on alone, as it arrives or,
from its first savepoint on, at its end.
"""

import time

import trio
from msgspec.structs import replace

from wolfscale.importing.errors import ImportFailed, Superseded
from wolfscale.importing.follow.reader import Savepoint
from wolfscale.importing.follow.unsent import Unsent
from wolfscale.importing.generated import RESTORE_ZONE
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
        self._whole = bytearray()
        self._unsent = Unsent()
        self._has_rows = self._has_begun = False

    @property
    def reached(self) -> Applied:
        """Return the record for all transactions that have ended, committed here or not."""
        return self._reached

    @property
    def has_rows(self) -> bool:
        """Return whether the open transaction of the source has changed imported rows."""
        return self._has_rows

    async def add(self, step: bytes | Savepoint) -> None:
        """Add a statement's events or a savepoint to the open transaction, or roll back to a savepoint.

        Raises:
            ImportFailed: the savepoint is unknown, or the temporary directory is full.
        """
        unsent = self._unsent
        if isinstance(step, bytes):
            unsent.push(step)
            self._has_rows = True
        elif not step.rolls_back:
            unsent.push(step.name)
        elif not unsent.roll_back(step.name) and self._has_rows:
            raise ImportFailed(
                f"the source has rolled back to the savepoint {step.name!r}, which its binary log lacks or "
                "spells in several ways: run `wolfscale import cancel`, and start again"
            )
        while unsent.memory_bytes > BATCH_BYTES:
            if unsent.has_savepoint:
                unsent.spill()
            else:
                await self._send_alone(unsent.clear())

    def close(self) -> None:
        """Delete the open transaction's temporary file; the object must not be used again."""
        self._unsent.clear()

    async def end(
        self, position: Position, current_at: float, *, commits: bool, has_left_out: bool = False
    ) -> None:
        """End the open transaction, if there is one, at a position."""
        counts = commits and self._has_rows
        if counts:
            for events in self._unsent.spilled():
                await self._send_alone(events)
            self._whole += self._unsent.clear()
        else:
            self._unsent.clear()
            if self._has_begun:
                await self._session.query("ROLLBACK")
                self._has_begun = False
        self._has_rows = False
        reached = self._reached
        current_at = max(reached.current_at, min(current_at, time.time()))
        attempt = reached.attempt if position == reached.position else None
        self._reached = Applied(
            position=position,
            current_at=current_at,
            changes=reached.changes + (counts or has_left_out),
            attempt=attempt,
        )
        if self._has_begun or len(self._whole) > BATCH_BYTES:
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
        await self._send(bytes(self._whole))
        after_ddl = [RESTORE_ZONE] if self._stored.attempt else []
        # A rows event leaves its own time in the session.
        for statement in ("SET timestamp=DEFAULT", *others, storing(reached), *after_ddl, "COMMIT"):
            await self._session.query(statement)
        self._whole, self._has_begun = bytearray(), False
        self._stored, self._stored_at = reached, trio.current_time()

    async def _send_alone(self, events: bytes) -> None:
        """Apply events of the open transaction, after a commit of those that have ended."""
        if not self._has_begun:
            await self.commit()
            await self._begin()
        await self._send(events)

    async def _send(self, events: bytes) -> None:
        if events:
            await self._session.query(binlog_statement(events))

    async def _begin(self) -> None:
        await self._session.query("BEGIN")
        if await locked(self._session, Applied) != self._stored:
            raise Superseded("the import's position has been changed by a command")
        self._has_begun = True
