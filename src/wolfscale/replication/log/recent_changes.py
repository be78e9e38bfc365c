"""This module follows what the newest groups change: definitions always, tables on demand."""

from collections import deque
from contextlib import suppress

from wolfscale.mysql.binlog.errors import BinlogError
from wolfscale.mysql.changed_tables import TableName
from wolfscale.replication.log.fragments import decode_fragment, sequence_of_statement
from wolfscale.replication.log.group_reader import GroupReader, LoggedGroup
from wolfscale.replication.log.group_tables import group_statements, group_tables
from wolfscale.replication.log.interface import EVENTS, ReplicatedLog
from wolfscale.replication.log.positions import newest_group
from wolfscale.replication.log.rebound_names import rebound_names

MAX_ENTRIES, MAX_BYTES = 4096, 64 << 20
"""A reader that is further behind skips to the end of the log, which counts as a change of everything."""
MAX_STATEMENTS = 1024
"""The places of this many statements are remembered."""
MAX_REBOUND_NAMES = 65_536


class RecentTables:
    """This reader names the tables of the groups that a log has got since the reader was last used.

    The log may show entries that are not committed, and replace them later.

    Attributes:
        sequence: the GTID sequence of the newest group that was read.
    """

    def __init__(self, log: ReplicatedLog) -> None:
        self.sequence = 0
        self._log = log
        self._reader: GroupReader | None = None
        self._term = 0
        """The last entry that was read is of this term."""

    @property
    def has_more(self) -> bool:
        """Return whether `read` may find more groups."""
        return self._reader is not None and self._reader.has_more

    def read(self) -> list[tuple[int, frozenset[TableName] | None]]:
        """Return the next groups' GTID sequences with their tables, or with None if anything may differ."""
        log, reader = self._log, self._reader
        if reader is not None and self._continues_at(reader.next_index):
            found = [(group.gtid.sequence, _changed_rows(group)) for group in reader.read()]
        elif (newest := newest_group(log, log.commit_index)) is not None:
            reader = self._reader = GroupReader(log, newest[1] + 1)
            found = [(newest[0].sequence, None)]
        else:
            self._reader, self.sequence = None, 0
            return []
        self._term = log.term_at(reader.next_index - 1)
        if found:
            self.sequence = found[-1][0]
        return found

    def _continues_at(self, index: int) -> bool:
        """Return whether the log is near, and still has the entries that were read."""
        log, last = self._log, self._log.commit_index
        is_near = max(log.first_index, last - MAX_ENTRIES) <= index <= last + 1
        return is_near and log.term_at(index - 1) == self._term


def _changed_rows(group: LoggedGroup) -> frozenset[TableName] | None:
    try:
        found = None if group.bodies is None else group_tables(group.gtid, group.bodies)
    except BinlogError:
        return None
    if found is None or found.is_statement or found.is_xa:
        return None
    # Any query may read a system table without naming it, as CONVERT_TZ() does.
    return None if any(table.schema == "mysql" for table in found.tables or ()) else found.tables


class Rebindings:
    """This index knows the GTID sequence at which each name was last rebound; see `rebound_names`.

    Attributes:
        newest: a GTID sequence after which no name is rebound.
    """

    def __init__(self) -> None:
        self.newest = self._known_after = 0
        self._sequences: dict[str, int] = {}

    def note(self, sequence: int, names: frozenset[TableName] | None) -> None:
        """Note the names that a group rebinds; None stands for all."""
        if names is None or len(self._sequences) > MAX_REBOUND_NAMES:
            self._sequences.clear()
            self.newest = self._known_after = sequence
        for name in names or ():
            self.newest = self._sequences[str(name).lower()] = sequence

    def sequence_of(self, name: TableName) -> int:
        """Return a GTID sequence after which a name is not rebound."""
        return self._sequences.get(str(name).lower(), self._known_after)


class RecentStatements:
    """This index finds DDL and other statements among the committed groups, by their flags.

    Attributes:
        rebindings: the names that these statements rebind, as of the last call of `newest`.
    """

    def __init__(self, log: ReplicatedLog) -> None:
        self._log = log
        self.rebindings = Rebindings()
        self._seen_index = 0
        self._known_after = 0
        """All statements after this GTID sequence are in the index."""
        self._statements: deque[tuple[int, int]] = deque()

    def newest(self) -> int:
        """Return a GTID sequence after which no statement is committed."""
        log, first = self._log, self._seen_index + 1
        self._seen_index = last = log.commit_index
        if first <= last:
            is_near = first >= max(log.first_index, last - MAX_ENTRIES)
            entries = log.read(first, last, MAX_BYTES) if is_near else ()
            for entry in entries:
                if entry.kind == EVENTS and (sequence := sequence_of_statement(entry.data)):
                    self._statements.append((sequence, entry.index))
                    self._note_rebound(sequence, entry.index, entry.data)
            if len(entries) <= last - first and (group := newest_group(log, last)) is not None:
                self._statements.clear()
                self._known_after = group[0].sequence
                self.rebindings.note(self._known_after, None)
            while len(self._statements) > MAX_STATEMENTS:
                self._known_after = self._statements.popleft()[0]
        return self._statements[-1][0] if self._statements else self._known_after

    def _note_rebound(self, sequence: int, index: int, data: bytes) -> None:
        fragment, statements = decode_fragment(data), []
        # The rows of CREATE ... SELECT follow its statement.
        if fragment.number and (first := index - fragment.number) >= self._log.first_index:
            entry = self._log.read(first, first, 1)[0]
            fragment = decode_fragment(entry.data) if entry.kind == EVENTS else fragment
        if not fragment.number:
            with suppress(BinlogError):
                statements = group_statements([fragment.body])
        for names in map(rebound_names, statements) if statements else [None]:
            self.rebindings.note(sequence, names)

    def named_after(self, sequence: int) -> set[TableName] | None:
        """Return the tables that the statements after a GTID sequence name, or None if any may be changed."""
        self.newest()
        indexes = [index for logged, index in self._statements if logged > sequence]
        if sequence < self._known_after or (indexes and indexes[0] < self._log.first_index):
            return None
        named: set[TableName] = set()
        for index in indexes:
            fragment = decode_fragment(self._log.read(index, index, 1)[0].data)
            tables = None if fragment.number else group_tables(fragment.gtid, [fragment.body]).tables
            if tables is None:
                return None
            named |= tables
        return named
