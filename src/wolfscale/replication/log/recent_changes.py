"""This module remembers which tables the newest event groups changed. It reads the log only on demand."""

from collections import deque
from typing import NamedTuple

import trio

from wolfscale.mysql.changed_tables import TableName
from wolfscale.replication.log.file_names import number_for_readers
from wolfscale.replication.log.file_positions import FilePosition, newest_position
from wolfscale.replication.log.group_reader import GroupReader, LoggedGroup
from wolfscale.replication.log.group_tables import GroupsDropped, group_tables
from wolfscale.replication.log.interface import ReplicatedLog

MAX_GROUPS = 4096
"""The tables of this many groups are remembered."""
MAX_SKIPPED = 256
"""Up to this many groups that nobody asks about are read, only to learn that none of them is DDL."""


class _Change(NamedTuple):
    sequence: int
    end: FilePosition
    tables: frozenset[TableName]


def folded(table: TableName) -> TableName:
    """Return a table's name in lower case, so that comparisons hold for any `lower_case_table_names`."""
    return TableName(table.schema.lower(), table.name.lower())


class RecentChanges:
    """This index of the newest committed groups may be used by any number of tasks.

    Attributes:
        barrier: the GTID sequence of the newest group that may have changed anything, definitions included:
            DDL, the end of an XA transaction, or a group that was not examined.
    """

    def __init__(self, log: ReplicatedLog) -> None:
        self.barrier = 0
        self._log = log
        self._reader = GroupReader(log, 0)
        self._changes: deque[_Change] = deque(maxlen=MAX_GROUPS)

    async def read(self, after: int, through: int) -> None:
        """Read the log to its end, and wait until that includes the GTID sequence `through`.

        Args:
            after: an applied GTID sequence; the groups up to it may be skipped.
            through: a GTID sequence that the leader has committed.

        Raises:
            GroupsDropped: the log does not hold the group `after`.
        """
        changes = self._changes
        while True:
            if (
                not changes
                or after - changes[-1].sequence > MAX_SKIPPED
                or self._reader.next_index < self._log.first_index
            ):
                self._skip_to(after)
            for group in self._reader.read():
                self._add(group)
            if self._reader.has_more:
                await trio.lowlevel.checkpoint()
            elif changes[-1].sequence < through:
                await self._log.changes.wait()
            else:
                return

    def sequence_at(self, position: FilePosition) -> int:
        """Return the GTID sequence of the group that ends at a binlog position, or 0 if none is known.

        Any other position that the primary shows may lie beyond a commit that still waits (MARIADB.md, 39.1).
        """
        found = next((change for change in reversed(self._changes) if change.end <= position), None)
        return found.sequence if found is not None and found.end == position else 0

    def changed(self, after: int, through: int) -> set[TableName] | None:
        """Return the `folded` tables that the groups in a range name, or None if any table may differ."""
        if after < max(self.barrier, self._changes[0].sequence):
            return None
        tables: set[TableName] = set()
        for change in reversed(self._changes):
            if change.sequence <= after:
                break
            if change.sequence <= through:
                tables |= change.tables
        return tables

    def _skip_to(self, sequence: int) -> None:
        index = self._log.find_sequence(sequence)
        if index is None or not self._log.first_index <= index <= self._log.commit_index:
            raise GroupsDropped(f"the log does not hold the transaction with sequence {sequence}")
        self._reader = GroupReader(self._log, index + 1)
        self._changes.clear()
        self._changes.append(_Change(sequence, newest_position(self._log, index), frozenset()))
        self.barrier = max(self.barrier, sequence)

    def _add(self, group: LoggedGroup) -> None:
        found = None if group.bodies is None else group_tables(group.gtid, group.bodies)
        tables = None if found is None or found.is_statement or found.is_xa else found.tables
        if tables is None:
            self.barrier = group.gtid.sequence
        end = FilePosition(number_for_readers(group.file, group.gtid.server_id), group.end_position)
        self._changes.append(_Change(group.gtid.sequence, end, frozenset(map(folded, tables or ()))))
