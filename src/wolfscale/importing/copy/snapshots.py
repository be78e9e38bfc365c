"""The pieces of a round are read in snapshots of one position, under metadata locks that are older.

DDL on the source waits for such a lock, and the table's clients wait behind it. A piece then gives way.
"""

from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass

import trio

from wolfscale.importing.copy.catalog import prepare
from wolfscale.importing.copy.pieces import Piece
from wolfscale.importing.errors import SourceUnavailable
from wolfscale.importing.source import Position, Source, open_snapshots
from wolfscale.mysql.client import Connection
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError
from wolfscale.replication.comparison.reader import quoted

PROBE_SECONDS = 0.25
STALL_SECONDS = 1


@dataclass(frozen=True, slots=True)
class Snapshot:
    """A snapshot is a transaction on the source that keeps DDL from some tables."""

    session: Connection
    tables: Piece

    async def lock(self) -> None:
        """Take the tables' metadata locks."""
        await self._open_tables(self.session)
        await self.session.query("SAVEPOINT locked")

    async def check(self) -> None:
        """Raise `ServerError` if the transaction has ended, as Galera's DDL makes it."""
        await self.session.query("ROLLBACK TO SAVEPOINT locked")

    async def watch(self, source: Source) -> None:
        """Open the tables as the source's clients do, until that is held up.

        Raises:
            SourceUnavailable: the snapshot must give way.
        """
        async with await source.connect() as probe:
            while True:
                await trio.sleep(PROBE_SECONDS)
                await self._open_tables(probe)

    async def _open_tables(self, session: Connection) -> None:
        await session.query(f"SET SESSION lock_wait_timeout={STALL_SECONDS}")
        try:
            await session.query(" UNION ".join(f"SELECT 1 FROM {quoted(t)} WHERE FALSE" for t in self.tables))
        except ServerError as error:
            if error.errno != Errno.LOCK_WAIT_TIMEOUT:
                raise
            others = " or a table that is read with it" if self.tables[1:] else ""
            raise SourceUnavailable(
                f"DDL or LOCK TABLES on the source needs {quoted(self.tables[0])}{others}"
            ) from error


@asynccontextmanager
async def snapshots_of(
    source: Source, pieces: Sequence[Piece]
) -> AsyncIterator[tuple[Position, list[Snapshot]]]:
    """Yield a position, and a snapshot there for as many of the first pieces as the source allows.

    Raises:
        SourceUnavailable, ServerError, ProtocolError: the source is busy or lost, or a table has gone.
    """
    async with AsyncExitStack() as stack:
        sessions = [await stack.enter_async_context(await source.connect()) for _ in pieces]
        for session in sessions:
            await prepare(session)
        # Snapshots do not cover definitions, and a session loses its own locks when it begins one.
        async with await source.connect() as session:
            guard = Snapshot(session, [table for piece in pieces for table in piece])
            await session.query("START TRANSACTION READ ONLY")
            await guard.lock()
            position, agreeing = await open_snapshots(*sessions)
            snapshots = list(map(Snapshot, agreeing, pieces, strict=False))
            for snapshot in snapshots:
                await snapshot.lock()
            await guard.check()
        for session in set(sessions).difference(agreeing):
            await session.aclose()
        yield position, snapshots
