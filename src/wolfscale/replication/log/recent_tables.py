"""This module reads from received entries which reads they concern, before the replica applies them."""

from wolfscale.mysql.binlog.errors import BinlogError
from wolfscale.mysql.binlog.events import MAX_STATEMENT_BYTES, GroupFlag, Statement, parse_gtid_event
from wolfscale.mysql.binlog.header import UNKNOWN_TYPES, EventType, is_unknown
from wolfscale.mysql.binlog.rows import mapped_table
from wolfscale.mysql.binlog.selection import EventSplitter
from wolfscale.mysql.binlog.two_phase_alter import is_dummy
from wolfscale.mysql.changed_tables import TableName, subject_of
from wolfscale.replication.log.fragments import Fragment
from wolfscale.replication.log.group_reader import GroupReader, LoggedGroup
from wolfscale.replication.log.group_tables import NAMING_EVENTS, XA_FLAGS, statement_of
from wolfscale.replication.log.interface import ReplicatedLog
from wolfscale.replication.log.positions import newest_group

STEP_ENTRIES = 256
"""One read takes this many entries at most. A reader that is further behind skips what is applied."""
_XA, _STATEMENT = int(XA_FLAGS), int(GroupFlag.STANDALONE | GroupFlag.DDL)
_GTID, _TABLE_MAP = int(EventType.GTID), int(EventType.TABLE_MAP)
_OF_NO_TABLE = frozenset(
    {"VIEW", "TRIGGER", "PROCEDURE", "FUNCTION", "PACKAGE", "EVENT", "ALGORITHM", "DEFINER", "SQL"}
    | {"ANALYZE", "SAVEPOINT", "ROLLBACK", "COMMIT"}
)
"""Statements with these subjects change nothing for a read that names only base tables."""


class Change:
    """A change collects what one group means for reads, slice by slice.

    Attributes:
        sequence: the group's GTID sequence.
        tables: the tables and databases that it names; None if it may concern any read, as privileges do.
        defines: whether it may change their definitions.
    """

    __slots__ = ("_splitter", "defines", "sequence", "tables")

    def __init__(self, sequence: int, *, is_known: bool = True) -> None:
        self.sequence, self.defines = sequence, False
        self.tables: set[TableName] | None = set() if is_known else None
        self._splitter = EventSplitter()

    def feed(self, piece: bytes | memoryview) -> None:
        """Examine the group's next slice."""
        if self.tables is None:
            return
        try:
            events = self._splitter.events(piece, NAMING_EVENTS, 2 * MAX_STATEMENT_BYTES)
            for named in map(self._named_by, events):
                if named is None:
                    self.tables = None
                    return
                self.tables |= named
        except BinlogError:
            self.tables = None
        # Any query may read a system table without naming it, as CONVERT_TZ() does.
        if any(table.schema.lower() == "mysql" for table in self.tables or ()):
            self.tables = None

    def _named_by(self, event: bytes) -> set[TableName] | None:
        if event[4] == _TABLE_MAP:
            return {mapped_table(event)}
        if event[4] == _GTID:
            flags = parse_gtid_event(event, 0).flags2
            self.defines = bool(flags & _STATEMENT)
            return None if flags & _XA else set()
        if event[4] in UNKNOWN_TYPES:
            return None if is_unknown(event) else set()
        statement = statement_of(event)
        if is_dummy(statement.sql.encode()):
            self.defines = False
            return set()
        if (tables := statement.changed_tables) is None:
            return None
        return _named_without_tables(statement) if self.defines and not tables else set(tables)


def _named_without_tables(statement: Statement) -> set[TableName] | None:
    subject = subject_of(statement.sql)
    if subject in {"DATABASE", "SCHEMA"}:
        return {TableName(statement.database, "")}  # MariaDB logs it as the statement's default database.
    return set() if subject in _OF_NO_TABLE else None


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
        self._large: dict[int, Change] = {}
        """These are the changes of the groups with several fragments, by GTID sequence."""
        self._term = 0
        """The last entry that was read is of this term."""
        self._final_index = 0
        """The entries up to this index were committed when they were read."""

    @property
    def has_more(self) -> bool:
        """Return whether `read` may find more groups."""
        return self._reader is not None and self._reader.has_more

    def read(self, applied_sequence: int, commit_index: int) -> list[Change]:
        """Return the changes of the next groups. One change of everything stands for all that are skipped."""
        log, reader, changes = self._log, self._reader, []
        if reader is not None and not self._continues_at(reader.next_index):
            reader = self._start_after(self._final_index)
        if reader is None or (
            self.sequence < applied_sequence and reader.next_index <= log.commit_index - STEP_ENTRIES
        ):
            reader = self._start_after(log.find_sequence(applied_sequence) or 0)
            if (reader := reader or self._start_after(log.commit_index)) is None:
                return []
            changes.append(Change(self.sequence, is_known=False))
        changes += map(self._change_of, reader.read(min(log.commit_index, reader.next_index + STEP_ENTRIES)))
        last = reader.next_index - 1
        self._term, self._final_index = log.term_at(last), min(last, commit_index)
        if changes:
            self.sequence = changes[-1].sequence
        return changes

    def _continues_at(self, index: int) -> bool:
        """Return whether the log still has the entries that were read."""
        log = self._log
        return log.first_index <= index <= log.commit_index + 1 and log.term_at(index - 1) == self._term

    def _start_after(self, index: int) -> GroupReader | None:
        """Continue after the newest group up to an index; return None if the log has none."""
        self._reader, self.sequence, self._large = None, 0, {}
        if (newest := newest_group(self._log, index)) is not None:
            self._reader = GroupReader(self._log, newest[1] + 1, self._on_part)
            self.sequence = newest[0].sequence
        return self._reader

    def _on_part(self, fragment: Fragment) -> None:
        sequence = fragment.gtid.sequence
        if fragment.body:  # A checkpoint has none.
            if not fragment.number:
                self._large[sequence] = Change(sequence)
            self._large[sequence].feed(fragment.body)

    def _change_of(self, group: LoggedGroup) -> Change:
        change = self._large.pop(group.gtid.sequence, None)
        if change is None or group.first_index == group.index:
            change = Change(group.gtid.sequence)
            for body in group.bodies or ():
                change.feed(body)
        return change
