"""A round of the copy brings the cluster to a new position, and loads some pending tables as of there."""

import time
from collections import Counter
from collections.abc import Awaitable, Callable, Collection
from functools import partial

import trio

from wolfscale.cluster.client.target import Target
from wolfscale.importing.copy.loaders import Insert, open_loaders
from wolfscale.importing.copy.pending import PendingTables
from wolfscale.importing.copy.pieces import Piece, pieces_of
from wolfscale.importing.copy.rows import copy_rows
from wolfscale.importing.copy.snapshots import Snapshot, snapshots_of
from wolfscale.importing.errors import SourceUnavailable
from wolfscale.importing.records import Copying, Plan
from wolfscale.importing.source import Position, Source, end_of_binlog
from wolfscale.mysql.catalog import Catalog, TableStatus
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.errors import ProtocolError, ServerError

PIECE_BYTES = 16 << 20
PIECE_SHARE = 0.001
"""Small tables share a piece of that size or of this part of all data, which bounds the number of rounds."""

INTERRUPTIONS = (SourceUnavailable, ProtocolError, ServerError)
"""After one of these errors, another round may succeed."""


class Rounds:
    """This class runs the rounds of one command.

    Args:
        plan: the import.
        source: the server that has its databases.
        target: the cluster, where the tables have no triggers yet.
        pending: the tables that are left.
        catch_up: applies the source's binary log to the other tables, exactly up to a position.

    Attributes:
        copied: the number of tables that these rounds have completed.
    """

    def __init__(
        self,
        plan: Plan,
        source: Source,
        target: Target,
        pending: PendingTables,
        catch_up: Callable[[Position], Awaitable[None]],
    ) -> None:
        self.copied = 0
        self._plan = plan
        self._source = source
        self._target = target
        self._pending = pending
        self._catch_up = catch_up
        self._statistics: dict[TableName, TableStatus] = {}
        self._loaded_rows = Counter[TableName]()
        self._loaded_bytes = 0
        self._first_report: Copying | None = None

    async def run(self, jobs: int, *, shares_pieces: bool) -> bool:
        """Run a round with this many readers and loaders, or return False if no table is left.

        Raises:
            ImportFailed: the operator must act.
            INTERRUPTIONS: a piece has failed; the others are complete.
        """
        self._loaded_rows.clear()
        await self._pending.discard_rows()
        # Most of the binary log is applied before anything is locked.
        async with await self._source.connect() as theirs:
            end = await end_of_binlog(theirs)
        await self._catch_up(end)
        if not (pieces := await self._pieces(shares_pieces=shares_pieces)):
            await self._pending.begin(())  # A later table may get the name of one that was dropped.
            return False
        # The loaders may wait for a leader, and nothing would watch the source's locks meanwhile.
        async with (
            open_loaders(self._target, jobs) as loaders,
            snapshots_of(self._source, pieces[:jobs]) as (position, snapshots),
        ):
            failures = await self._load(position, snapshots, loaders)
        if failures:
            raise failures[0]
        return True

    def progress(self) -> Copying | None:
        """Return the progress as the source's statistics let it be estimated, once they are known."""
        followed = self._statistics.keys() - self._plan.unfollowed
        if not (total := sum(self._statistics[name].data_bytes for name in followed)):
            return None
        left = sum(
            each.data_bytes * max(0.0, 1 - self._loaded_rows[name] / max(each.rows, 1))
            for name, each in self._statistics.items()
            if name in self._pending.names
        )
        now, share = time.time(), min(1 - left / total, 0.99)
        first = self._first_report = self._first_report or Copying(at=now, share=share)
        seconds = (now - first.at) * (1 - share) / (share - first.share) if share > first.share else None
        return Copying(at=now, share=share, loaded_bytes=self._loaded_bytes, seconds_left=seconds)

    async def _pieces(self, *, shares_pieces: bool) -> list[Piece]:
        schema = await self._pending.schema()
        tables = self._pending.names & schema.tables
        if not tables <= self._statistics.keys():
            async with await self._source.connect() as theirs:
                self._statistics = await Catalog(theirs.query).tables(self._plan.databases)
        sizes = Counter({name: each.data_bytes for name, each in self._statistics.items()})
        max_bytes = max(PIECE_BYTES, int(PIECE_SHARE * sizes.total())) if shares_pieces else 0
        return pieces_of({name: sizes[name] for name in tables}, schema.parents, max_bytes)

    async def _load(
        self, position: Position, snapshots: Collection[Snapshot], loaders: trio.abc.SendChannel[Insert]
    ) -> list[Exception]:
        """Load each piece as far as it gets, and return what has ended some of them."""
        failures: list[Exception] = []
        whole: set[TableName] = set()
        caught_up, recording = trio.Event(), trio.Lock()

        async def load(snapshot: Snapshot) -> None:
            try:
                async with snapshot.session, trio.open_nursery() as nursery:
                    nursery.start_soon(snapshot.watch, self._source)
                    await caught_up.wait()
                    for table in filter(begun.__contains__, snapshot.tables):
                        await copy_rows(snapshot.session, table, loaders, partial(self._count, table))
                        await snapshot.check()
                        whole.add(table)
                    nursery.cancel_scope.cancel()
            except* INTERRUPTIONS as group:
                failures.append(group)
            await caught_up.wait()
            async with recording:
                before = len(self._pending.names)
                await self._pending.complete(frozenset(whole))
                self.copied += before - len(self._pending.names)

        async with trio.open_nursery() as nursery:
            for each in snapshots:
                nursery.start_soon(load, each)
            await self._catch_up(position)
            begun = await self._pending.begin([table for each in snapshots for table in each.tables])
            caught_up.set()
        return failures

    def _count(self, table: TableName, rows: int, size: int) -> None:
        self._loaded_rows[table] += rows
        self._loaded_bytes += size
