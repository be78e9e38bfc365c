"""This module decides whether one connection has written an event group, and never guesses.

From MariaDB 11.5 on, each group names its connection. Before that, a group does so in any Query event: its
DDL, a savepoint such as the commit marker, or the COMMIT of a non-transactional table. Or its first statement
has a tag. A group that names nobody can only be ruled out (MARIADB.md, 43).
"""

from dataclasses import dataclass

import trio

from wolfscale.mysql.binlog.events import thread_of_group, thread_of_query
from wolfscale.mysql.binlog.header import UNKNOWN_TYPES, EventType, is_unknown
from wolfscale.mysql.binlog.rows import ROWS_EVENTS, TABLE_ID, mapped_table
from wolfscale.mysql.binlog.selection import EventSplitter
from wolfscale.mysql.binlog.statement_tag import TAIL_BYTES, tags_of_annotation
from wolfscale.mysql.changed_tables import TableName
from wolfscale.replication.log.group_reader import GroupReader, LoggedGroup

_TELLING = UNKNOWN_TYPES | {EventType.QUERY, EventType.ANNOTATE_ROWS, EventType.TABLE_MAP, *ROWS_EVENTS}
_ENOUGH_BYTES = 1024
"""An event has its connection id or its table's name within this many bytes; a tag may be at its end."""


class _Clues:
    """A group's events show these facts about its writer.

    Attributes:
        thread_id: the connection id in a Query event, or None.
        tags: the tags of the first statement, which may have none; None if its text is not logged.
        mapped: the tables that its statements may have changed, by their ids.
        first_changed: the table of its first rows, or None.
        has_unknown: whether it has an unknown event, so that these facts may be incomplete.
    """

    def __init__(self) -> None:
        self.thread_id: int | None = None
        self.tags: frozenset[bytes] | None = None
        self.mapped: dict[bytes, TableName] = {}
        self.first_changed: TableName | None = None
        self.has_unknown = False

    def feed(self, event: bytes) -> None:
        """Examine the next event, which may lack its middle."""
        if event[4] == EventType.QUERY:
            self.thread_id = thread_of_query(event)
        elif event[4] == EventType.TABLE_MAP:
            self.mapped[event[TABLE_ID]] = mapped_table(event)
        elif event[4] == EventType.ANNOTATE_ROWS:
            if not self.mapped:
                self.tags = frozenset(filter(None, tags_of_annotation(event)))
        elif event[4] in UNKNOWN_TYPES:
            self.has_unknown |= is_unknown(event)
        elif self.first_changed is None:
            self.first_changed = self.mapped.get(event[TABLE_ID])


@dataclass(frozen=True, slots=True, kw_only=True)
class Writer:
    """A writer is a connection whose last statement has got no response.

    Attributes:
        thread_id: the connection's id; 0 if unknown.
        definition: it can only have written non-transactional groups.
        marked: the group in question has a commit marker, so groups that name no connection are not its own.
        tag: the tag of its statement, if that is DML which commits by itself.
        table: the InnoDB table that this DML names as its target; None if that is not certain.
    """

    thread_id: int
    definition: bool = False
    marked: bool = False
    tag: bytes = b""
    table: TableName | None = None

    async def has_written(self, group: LoggedGroup, reader: GroupReader) -> bool | None:
        """Return whether the connection has written a group, or None if that cannot be told."""
        thread_id = thread_of_group(next(reader.bodies(group)))
        if self.thread_id and thread_id is not None:
            return thread_id == self.thread_id
        if self.thread_id and self.definition and group.transactional:
            return False
        clues, splitter = _Clues(), EventSplitter()
        for piece in reader.bodies(group):
            for event in splitter.events(piece, _TELLING, _ENOUGH_BYTES, TAIL_BYTES):
                clues.feed(event)
            if self.tag and clues.tags:
                return self.tag in clues.tags
            if self.thread_id and clues.thread_id is not None:
                return clues.thread_id == self.thread_id
            if group.bodies is None:
                await trio.lowlevel.checkpoint()  # A long group must not delay the node's heartbeats.
        is_ruled_out = (self.thread_id and self.marked) or (group.transactional and self._rules_out(clues))
        return False if is_ruled_out and not clues.has_unknown else None

    def _rules_out(self, clues: _Clues) -> bool:
        """Return whether the tables of a transaction without a tag show that another statement wrote it."""
        if self.table is None or clues.first_changed is None:
            return False
        # A statement's group maps its target, even if only its triggers and functions have changed rows.
        if self.table not in clues.mapped.values():
            return True
        # The text is theirs if they change a row first, but they cannot change the statement's own table.
        return bool(self.tag) and clues.tags is not None and clues.first_changed == self.table
