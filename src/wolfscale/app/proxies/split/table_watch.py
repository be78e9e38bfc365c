"""A node publishes from its log which tables change, for its proxies' split transactions and fresh reads."""

from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from time import monotonic

import trio

from wolfscale.app.proxies.name_lookup import session_columns
from wolfscale.changes import Changes
from wolfscale.errors import WolfScaleError
from wolfscale.mysql.catalog import Catalog, Query, is_table
from wolfscale.mysql.changed_tables import TableName
from wolfscale.proxy.cluster.node_calls import News, Sources
from wolfscale.proxy.cluster.shared_numbers import SharedNumbers
from wolfscale.proxy.cluster.table_changes import (
    MAX_TABLES,
    WATCH_SECONDS,
    PublishedChanges,
    slot_of,
)
from wolfscale.proxy.cluster.view import Views
from wolfscale.replication.log.interface import ReplicatedLog
from wolfscale.replication.log.positions import CommittedSequence, newest_group
from wolfscale.replication.log.recent_changes import MAX_ENTRIES, RecentTables

LOG_SECONDS, SERVER_SECONDS = 0.05, 0.25
"""A client waits this long for the log, and once for a table's definition; then the leader reads."""
LOOKUP_SECONDS = 5.0
"""The lookup of a table's definition goes on for this long, also when no client waits for it any more."""

_Parents = dict[TableName, list[TableName] | None]
"""This mapping has the tables whose changes cascade to each table, or None if that is not plain InnoDB."""


class TableWatch:
    """This class publishes the changes of tables while proxies ask for them, and responds to their calls.

    Args:
        log: the node's committed log.
        received: the same log with all its entries.
        has_readers: returns whether reads outside split transactions need the changes.
        query: runs a statement on the node's MariaDB, with the node's account.
        views: the views with the applied position of the node's MariaDB.
        numbers: the memory that the node shares with its workers.
    """

    def __init__(
        self,
        log: ReplicatedLog,
        received: ReplicatedLog,
        has_readers: Callable[[], bool],
        query: Query,
        views: Views,
        numbers: SharedNumbers,
    ) -> None:
        self._log, self._received = log, received
        self._committed = CommittedSequence(log)
        self._has_readers = has_readers
        self._query = query
        self._views = views
        self._published = PublishedChanges(numbers)
        self._tables = RecentTables(received)
        self._recent: deque[tuple[int, list[int]]] = deque(maxlen=MAX_ENTRIES)
        """These are the newest groups' sequences and slots, for proxies that share no memory."""
        self._until = 0.0
        self._work = Changes()
        self._lookup: tuple[TableName, _Parents] | None = None
        """This table is being looked up, for this mapping."""
        self._lookups = Changes()
        self._parents: _Parents = {}
        self._parents_at = 0

    async def run(self) -> None:
        """Publish what an entry changes before the leader learns that it has arrived, until cancelled."""
        with self._received.changes.calling(self._on_received), self._log.changes.calling(self._on_commit):
            self._on_received()
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self.look_up_tables)
                await self._scan_rest()

    async def look_up_tables(self) -> None:
        """Read the definitions that `sources` needs, one at a time, until cancelled; `run` includes this.

        If a lookup ended with its client's wait, each client in a queue would have only the rest of its time,
        and under overload no lookup would ever finish.
        """
        while True:
            await self._lookups.wait_until(lambda: self._lookup is not None)
            assert self._lookup is not None
            table, known = self._lookup
            with trio.move_on_after(LOOKUP_SECONDS), suppress(WolfScaleError, OSError):
                known[table] = await self._read_parents(table)
            self._lookup = None
            self._lookups.notify()

    async def changes(self, after: int | None, through: int) -> News | None:
        """Publish for a while, and wait until the GTID sequence `through` is examined.

        Returns:
            The changes after the sequence `after`; None for a worker, which gives none.

        Raises:
            WolfScaleError: the log does not reach that sequence in time.
        """
        published = self._published
        self._until = monotonic() + 2 * WATCH_SECONDS
        with _within(LOG_SECONDS):
            await self._examine_all()
            while published.examined < through:
                await self._log.changes.wait()
                await self._examine_all()
        if after is None:
            return None
        changed = {slot: sequence for sequence, slots in self._recent if sequence > after for slot in slots}
        oldest = self._recent[0][0] if self._recent else 0
        return News(
            examined=published.examined,
            barrier=published.barrier,
            visible=self._views.progress.applied_sequence,
            is_shown=True,
            changed=list(changed.items()),
            forgotten=oldest if oldest > after else 0,
        )

    async def sources(self, tables: Sequence[TableName]) -> Sources:
        """Return the slots of some tables.

        Raises:
            WolfScaleError: the node's MariaDB lacks the newest definitions, or does not respond in time.
        """
        with _within(SERVER_SECONDS):
            await self._examine_all()
            barrier = self._published.barrier
            if self._views.progress.applied_sequence < barrier:
                raise WolfScaleError("this node's MariaDB may lack a definition")
            if barrier != self._parents_at or len(self._parents) > MAX_TABLES:
                self._parents, self._parents_at = {}, barrier
            known = self._parents
            slots = [tuple(map(slot_of, await self._sources(table, known))) for table in tables]
            # The server may have applied DDL while it was asked.
            await self._examine_all()
        if self._published.barrier != barrier:
            raise WolfScaleError("a definition has just changed")
        return Sources(barrier=barrier, slots=slots)

    def _is_wanted(self) -> bool:
        return monotonic() < self._until or (self._has_readers() and not self._views.current.is_leader)

    def _on_received(self) -> None:
        if self._is_wanted():
            self._scan()
        else:
            self._published.note_received(self._newest_received(), is_scanned=False)

    def _on_commit(self) -> None:
        if monotonic() < self._until:
            self._examine()

    def _newest_received(self) -> int:
        log = self._received
        if recent := log.recent_sequence(log.commit_index):
            return recent
        newest = newest_group(log, log.commit_index)
        return 0 if newest is None else newest[0].sequence

    def _scan(self) -> None:
        published = self._published
        for sequence, tables in self._tables.read():
            slots = [slot_of(table) for table in tables or ()]
            for slot in slots:
                published.note_change(slot, sequence)
            self._recent.append((sequence, slots))
            if tables is None:
                published.note(barrier=sequence)
        newest = self._newest_received()
        published.note_received(newest, is_scanned=newest == self._tables.sequence)
        if self._tables.has_more:
            self._work.notify()

    def _examine(self) -> None:
        self._scan()
        self._published.note(examined=min(self._tables.sequence, self._committed.value))

    async def _examine_all(self) -> None:
        self._examine()
        while self._tables.has_more:
            await trio.lowlevel.checkpoint()
            self._examine()

    async def _scan_rest(self) -> None:
        while True:
            await self._work.wait_until(lambda: self._is_wanted() and self._tables.has_more)
            self._examine()

    async def _sources(self, table: TableName, known: _Parents) -> list[TableName]:
        """Return an InnoDB table and all tables whose changes cascade to it; nothing for any other table.

        MariaDB logs no rows for a cascade, and need not name the tables that it reaches.
        """
        sources = [table]
        for source in sources:
            if source not in known:
                await self._wait_known(source, known)
            parents = known[source]
            if parents is None:
                return []
            sources.extend(set(parents).difference(sources))
        return sources

    async def _wait_known(self, table: TableName, known: _Parents) -> None:
        await self._lookups.wait_until(lambda: self._lookup is None or table in known)
        if table not in known:
            self._lookup = lookup = table, known
            self._lookups.notify()
            await self._lookups.wait_until(lambda: self._lookup is not lookup)
        if table not in known:
            raise WolfScaleError(f"this node's MariaDB has not shown the definition of {table}")

    async def _read_parents(self, table: TableName) -> list[TableName] | None:
        catalog = Catalog(self._query)
        plain = await catalog.names(f"{is_table(table)} AND engine = 'InnoDB' AND table_type = 'BASE TABLE'")
        if not plain or (await self._query(session_columns(table))).rows:
            return None
        return [key.parent for key in await catalog.cascades(table)]


@contextmanager
def _within(seconds: float) -> Iterator[None]:
    with trio.move_on_after(seconds) as scope:
        yield
    if scope.cancelled_caught:
        raise WolfScaleError("this node is too far behind the leader")
