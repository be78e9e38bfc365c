"""A node publishes the GTID sequence at which each table was last changed, while a proxy asks for that.

Neither of a split transaction's snapshots has an exactly known position. Both lie between two sequence
numbers, and a table that was last changed at or before the lower one is the same in both.

A worker reads the numbers from the memory that it shares with its node. A standalone proxy gets what is new
with the response to each of its requests.
"""

import zlib
from collections.abc import Iterable
from time import monotonic, monotonic_ns

from wolfscale.mysql.changed_tables import TableName
from wolfscale.proxy.cluster.follow_requests import FollowRequests
from wolfscale.proxy.cluster.node_calls import NodeCalls, Slots
from wolfscale.proxy.cluster.shared_numbers import TABLE_SLOTS, SharedNumbers
from wolfscale.proxy.errors import ControlLost

WATCH_SECONDS = 1.0
"""A node keeps publishing for this long after a request."""
BUSY_NANOSECONDS = 25_000_000
"""A table that has changed this recently will likely change again before a transaction gains from a split."""
MAX_TABLES = 65_536
"""The sources of this many tables are remembered until the next barrier."""


def folded(table: TableName) -> TableName:
    """Return a table's name in lower case, so that comparisons hold for any `lower_case_table_names`."""
    return TableName(table.schema.lower(), table.name.lower())


def slot_of(table: TableName) -> int:
    """Return the slot of a table's number. Tables that share a slot count as changed together."""
    return zlib.crc32(".".join(folded(table)).encode(errors="replace")) % TABLE_SLOTS


class PublishedChanges:
    """This object reads and writes the published numbers, each of which only grows."""

    __slots__ = ("_barrier", "_changed", "_changed_at", "_examined", "_visible")

    def __init__(self, numbers: SharedNumbers) -> None:
        self._changed, self._examined = numbers.tables, numbers.examined
        self._changed_at = numbers.table_times
        self._barrier, self._visible = numbers.barrier, numbers.visible

    @property
    def examined(self) -> int:
        """Return the GTID sequence up to which all changes are published."""
        return self._examined[0]

    @property
    def barrier(self) -> int:
        """Return the sequence of the newest group that may have changed anything, definitions included.

        That is DDL, the end of an XA transaction, or a group that was skipped.
        """
        return self._barrier[0]

    @property
    def visible(self) -> int:
        """Return a GTID sequence that every new snapshot of a leader includes."""
        return self._visible[0]

    def note_change(self, slot: int, sequence: int) -> None:
        """Publish that a group has changed the tables of a slot."""
        if sequence > self._changed[slot]:
            self._changed[slot], self._changed_at[slot] = sequence, monotonic_ns()

    def note(self, *, examined: int = 0, barrier: int = 0, visible: int = 0) -> None:
        """Publish newer positions, after the changes that lie before them."""
        self._barrier[0] = max(self._barrier[0], barrier)
        self._visible[0] = max(self._visible[0], visible)
        self._examined[0] = max(self._examined[0], examined)


class TableChanges(PublishedChanges):
    """A proxy has one of these objects for each node, and asks the node for what is missing.

    Args:
        node: the sender of calls to the node.
        numbers: the memory that the node shares with this process, or None.

    Attributes:
        requests: the task that keeps the node publishing; its `run` must be running.
    """

    __slots__ = (
        "_forgotten",
        "_is_shared",
        "_missed",
        "_node",
        "_sources",
        "_sources_at",
        "_watched_until",
        "requests",
    )

    def __init__(self, node: NodeCalls, numbers: SharedNumbers | None = None) -> None:
        super().__init__(numbers or SharedNumbers())
        self.requests = FollowRequests(self.catch_up)
        self._node = node
        self._is_shared = numbers is not None
        self._watched_until = 0.0
        self._sources: dict[TableName, Slots] = {}
        self._sources_at = self._forgotten = self._missed = 0

    @property
    def is_watched(self) -> bool:
        """Return whether the node is publishing, as far as this process knows."""
        return monotonic() < self._watched_until

    @property
    def is_behind(self) -> bool:
        """Return whether the node still lacks a commit for which a read has waited in vain."""
        return self._examined[0] < self._missed

    async def catch_up(self, sequence: int = 0) -> None:
        """Have the node publish for a while, and wait until it has examined a committed GTID sequence.

        Raises:
            ControlLost: the node is too far behind, or is of an older release.
        """
        asked_at, after = monotonic(), None if self._is_shared else self.examined
        try:
            news = await self._node.table_changes(after=after, through=sequence)
        except ControlLost:
            self._missed = max(self._missed, sequence)
            raise
        self._watched_until = asked_at + WATCH_SECONDS
        if news is not None:
            self._forgotten = max(self._forgotten, news.forgotten)
            for slot, changed_at in news.changed:
                self.note_change(slot, changed_at)
            self.note(examined=news.examined, barrier=news.barrier, visible=news.visible)

    def changed_after(self, slots: Iterable[int], sequence: int) -> bool:
        """Return whether an examined group after a GTID sequence may have changed one of these slots."""
        changed = self._changed
        if max(self._barrier[0], self._forgotten) > sequence:
            return True
        return any(changed[slot] > sequence for slot in slots)

    def are_busy(self, slots: Iterable[int]) -> bool:
        """Return whether a change of one of these slots was published within `BUSY_NANOSECONDS`."""
        changed_at, since = self._changed_at, monotonic_ns() - BUSY_NANOSECONDS
        return any(changed_at[slot] > since for slot in slots)

    def slots_of(self, table: TableName) -> Slots | None:
        """Return the slots of a table with its schema, or None if `learn` must come first."""
        return self._sources.get(table) if self._sources_at == self._barrier[0] else None

    async def learn(self, tables: list[TableName]) -> None:
        """Ask the node for the slots of some tables.

        Raises:
            ControlLost: the node's MariaDB cannot tell now.
        """
        sources = await self._node.table_sources(tables)
        if sources.barrier != self._sources_at or len(self._sources) > MAX_TABLES:
            self._sources, self._sources_at = {}, sources.barrier
        self._sources.update(zip(tables, sources.slots, strict=True))
