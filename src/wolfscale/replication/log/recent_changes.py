"""This module follows which definitions the newest committed groups change."""

from collections import deque
from contextlib import suppress

from wolfscale.mysql.binlog.errors import BinlogError
from wolfscale.mysql.binlog.selection import has_unknown_event
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.names import lower_case
from wolfscale.replication.log.fragments import decode_fragment, sequence_of_statement
from wolfscale.replication.log.group_tables import group_statements, group_tables
from wolfscale.replication.log.interface import EVENTS, ReplicatedLog
from wolfscale.replication.log.positions import newest_group
from wolfscale.replication.log.rebound_names import rebound_names

MAX_ENTRIES, MAX_BYTES = 4096, 64 << 20
"""A reader that is further behind skips to the end of the log, which counts as a change of everything."""
MAX_STATEMENTS = 1024
"""The places of this many statements are remembered."""
MAX_REBOUND_NAMES = 65_536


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
            self.newest = self._sequences[lower_case(str(name))] = sequence

    def sequence_of(self, name: TableName) -> int:
        """Return a GTID sequence after which a name is not rebound."""
        return self._sequences.get(lower_case(str(name)), self._known_after)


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
                statements = [] if has_unknown_event([fragment.body]) else group_statements([fragment.body])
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
