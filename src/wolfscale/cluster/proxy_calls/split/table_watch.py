"""A node publishes from its log which tables change, for its proxies' split transactions and fresh reads."""

from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from time import monotonic

import trio

from wolfscale.cluster.proxy_calls.split.table_sources import TableSources
from wolfscale.common.tasks.changes import Changes
from wolfscale.errors import WolfScaleError
from wolfscale.mysql.catalog import Query
from wolfscale.mysql.changed_tables import TableName
from wolfscale.proxy.cluster.node_calls import News, Sources
from wolfscale.proxy.cluster.shared_numbers import SharedNumbers
from wolfscale.proxy.cluster.table_changes import (
    DATABASES_SLOT,
    WATCH_SECONDS,
    PublishedChanges,
    slot_of,
    slots_of,
)
from wolfscale.proxy.cluster.view import Views
from wolfscale.replication.log.interface import ReplicatedLog
from wolfscale.replication.log.positions import CommittedSequence, newest_group
from wolfscale.replication.log.recent_changes import MAX_ENTRIES
from wolfscale.replication.log.recent_tables import Change, RecentTables

LOG_SECONDS, SERVER_SECONDS = 0.05, 0.25
"""A client waits this long for the log, and once for a table's definition; then the leader reads."""
SCAN_SECONDS = 0.005
"""A scan stops after this long, and goes on when the node has done its other work."""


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
        self._views = views
        self._published = PublishedChanges(numbers)
        self._tables = RecentTables(received)
        self._recent: deque[tuple[int, list[int]]] = deque(maxlen=MAX_ENTRIES)
        """These are the newest groups' sequences and slots, for proxies that share no memory."""
        self._until = 0.0
        self._work = Changes()
        self.definitions = TableSources(query, views.progress, self._published)

    async def run(self) -> None:
        """Publish what an entry changes before the leader learns that it has arrived, until cancelled."""
        with self._received.changes.calling(self._on_received), self._log.changes.calling(self._on_commit):
            self._on_received()
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self.definitions.run)
                await self._scan_rest()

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
            changed=list(changed.items()),
            forgotten=oldest if oldest > after else 0,
        )

    async def sources(self, tables: Sequence[TableName]) -> Sources:
        """Return the slots of some tables.

        Raises:
            WolfScaleError: the node's MariaDB lacks the newest definitions, or does not respond in time.
        """
        with _within(SERVER_SECONDS):
            found = None
            while True:
                self._examine()
                if self._tables.has_more:
                    raise WolfScaleError("this node has yet to examine its log")
                barrier = self._published.barrier
                # DDL may have arrived while the server was asked.
                if found is not None and found.barrier == barrier:
                    return found
                slots = [slots_of(await self.definitions.of(table)) for table in tables]
                found = Sources(barrier=barrier, slots=slots)

    def _is_wanted(self) -> bool:
        return monotonic() < self._until or (self._has_readers() and not self._views.current.is_leader)

    def _on_received(self) -> None:
        if self._is_wanted():
            self._scan()
        else:
            self._published.note_received(self._newest_received(), is_scanned=False)
        log = self._received
        if last := log.commit_index:
            self._views.progress.note_logged(self._published.received, log.term_at(last))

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
        tables, until = self._tables, monotonic() + SCAN_SECONDS
        while True:
            for change in tables.read(self._views.progress.applied_sequence, self._log.commit_index):
                self._publish(change)
            if not tables.has_more:
                break
            if monotonic() > until:
                self._work.notify()
                break
        newest = self._newest_received()
        self._published.note_received(newest, is_scanned=newest == tables.sequence)

    def _publish(self, change: Change) -> None:
        sequence, tables = change.sequence, change.tables or ()
        slots = [slot_of(table) if table.name else DATABASES_SLOT for table in tables]
        if change.defines:  # only a statement has names as a client spelled them
            slots += set(slots_of(table for table in tables if table.name)).difference(slots)
        for slot in slots:
            self._published.note_change(slot, sequence)
        self._recent.append((sequence, slots))
        if change.defines or change.tables is None:
            for slot in slots_of(tables):
                self.definitions.note_ddl(slot, sequence)
            self._published.note_barrier(sequence, is_wholesale=change.tables is None)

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


@contextmanager
def _within(seconds: float) -> Iterator[None]:
    with trio.move_on_after(seconds) as scope:
        yield
    if scope.cancelled_caught:
        raise WolfScaleError("this node is too far behind the leader")
