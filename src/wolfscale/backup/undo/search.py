"""A search turns the events of the log into one line for each statement, and for each table's changes."""

import math
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from wolfscale.backup.undo.ddl import named_tables, whole_statement
from wolfscale.backup.undo.tables import OF_USERS
from wolfscale.common.logs import HIDDEN
from wolfscale.common.reports.wording import counted
from wolfscale.mysql.binlog.commit_marker import is_marker
from wolfscale.mysql.binlog.errors import BinlogError
from wolfscale.mysql.binlog.events import Statement, gtid_of
from wolfscale.mysql.binlog.header import CHECKSUM_BYTES, HEADER_BYTES, EventType, parse_header
from wolfscale.mysql.binlog.rows import (
    FLAGS_AT,
    STATEMENT_END,
    TABLE_ID,
    hides_rows,
    mapped_table,
    row_values,
    table_of,
)
from wolfscale.mysql.binlog.statement_tag import without_tag
from wolfscale.mysql.binlog.two_phase_alter import is_dummy
from wolfscale.mysql.catalog import Catalog
from wolfscale.mysql.changed_tables import TableName, subject_of
from wolfscale.mysql.names import folded
from wolfscale.replication.mariadb.schema import SCHEMA

ColumnNames = Mapping[TableName, Sequence[str]]

_VERBS: Final[dict[int, str]] = {
    EventType.WRITE_ROWS: "INSERT INTO",
    EventType.UPDATE_ROWS: "UPDATE",
    EventType.DELETE_ROWS: "DELETE FROM",
}
_DROPS: Final = re.compile(r"\b(DROP|REPLACE)\b", re.IGNORECASE)
_QUOTE: Final = re.compile("['\"]")
_SHOWN_CHARACTERS: Final = 200
_UNREADABLE: Final = "changes of rows"
UNKNOWN_CHANGES: Final = "changes that WolfScale cannot read"
"""A transaction with this line may have changed anything, so every search shows it."""


class Found(NamedTuple):
    """A transaction has run a statement, or has changed `rows` rows of a table; 0 if that is not known.

    Of changed rows, `columns` are those that updates have changed, and `sql` is the first statement, as far
    as the log has it. Print a statement only through `shown_statement`.
    """

    began: int
    gtid: str
    text: str
    rows: int = 0
    statement: Statement | None = None
    columns: Sequence[str] = ()
    sql: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Wanted:
    """An operator looks for the changes that meet all of these conditions.

    Attributes:
        table: the name of their table, with or without its database.
        min_rows: how many rows of it one transaction has changed at least.
        columns: an update has changed all of these in a row.
        text: the logged part of the statement contains this, in any case and with any spacing. That part may
            be short, or a trigger's statement (MARIADB.md, 43.2), so only a search may ask for it.
    """

    table: str = ""
    min_rows: int = 0
    columns: Sequence[str] = ()
    text: str = ""

    def has_table(self, table: TableName) -> bool:
        """Return whether a table has the wanted name, in any case."""
        return folded(self.table.replace("`", "")) in ("", folded(table.name), folded(str(table)))

    def has_text(self, sql: str) -> bool:
        """Return whether a statement has the wanted text."""
        return not self.text or _spaced(self.text).lower() in _spaced(sql).lower()

    def has(self, found: Found) -> bool:
        """Return whether a line may be the wanted one; the log does not count the rows that DDL removes."""
        if found.statement is None:
            return not 0 < found.rows < self.min_rows
        if not self.has_text(found.text):
            return False
        if (tables := named_tables(found.statement)) is None:
            return not is_dummy(found.statement.sql.encode())
        if subject_of(found.text) in ("DATABASE", "SCHEMA"):
            return bool(_DROPS.search(found.text))
        # Words such as the IF of IF NOT EXISTS count as names, in no schema if the session has none.
        return any(table.schema not in ("", SCHEMA) and self.has_table(table) for table in tables)


async def column_names(catalog: Catalog, wanted: Wanted) -> ColumnNames:
    """Return today's columns of the wanted tables, since the log has only their numbers."""
    columns = await catalog.columns(list(filter(wanted.has_table, await catalog.names(OF_USERS))))
    return {table: [column.name for column in own] for table, own in columns.items()}


@dataclass(slots=True)
class _Changes:
    """A group has inserted, updated or deleted these rows of a table."""

    sql: str
    rows: int = 0
    columns: dict[int, str] = field(default_factory=dict)


class Search:
    """A search gets the events of whole groups, in order.

    Rows whose statement the log lacks are reported whatever text is wanted.

    Args:
        report: receives each line.
        since: the Unix time before which transactions are left out.
        until: the Unix time from which they are left out.
        wanted: selects the rows that are counted.
        names: the tables' columns; others are shown by their numbers.

    Attributes:
        first_time: the time of the first transaction that it has got; 0 before that.
    """

    def __init__(
        self,
        report: Callable[[Found], None],
        *,
        since: float = 0,
        until: float = math.inf,
        wanted: Wanted | None = None,
        names: ColumnNames | None = None,
    ) -> None:
        self._report = report
        self._since, self._until = since, until
        self.first_time = 0
        self._wanted, self._names = wanted or Wanted(), names or {}
        self._columns = {folded(each.replace("`", "")) for each in self._wanted.columns}
        self._began, self._gtid = 0, ""
        self._sql, self._has_text = "", True
        self._table_maps: dict[bytes, bytes] = {}
        self._changes: dict[str, _Changes] = {}

    def visit(self, event: bytes) -> None:
        """Take the next event."""
        kind = event[4]
        # A group ends with one of several events, but the next always begins with its GTID.
        if kind == EventType.GTID:
            self.end()
            self._began, self._gtid = parse_header(event).timestamp, str(gtid_of(event))
            self.first_time = self.first_time or self._began
        elif not self._since <= self._began < self._until:
            return
        elif kind in (EventType.QUERY, EventType.QUERY_COMPRESSED):
            statement = whole_statement(event)
            if statement.sql not in ("BEGIN", "COMMIT") and not is_marker(event):
                self._report(Found(self._began, self._gtid, _spaced(statement.sql), 0, statement))
        elif kind == EventType.ANNOTATE_ROWS:
            self._sql = without_tag(event[HEADER_BYTES:-CHECKSUM_BYTES].decode(errors="replace"))
            self._has_text = self._wanted.has_text(self._sql)
        elif kind == EventType.TABLE_MAP:
            if (table := mapped_table(event)).schema != SCHEMA and self._wanted.has_table(table):
                self._table_maps[event[TABLE_ID]] = event
        elif kind in _VERBS:
            if self._has_text and (table_map := self._table_maps.get(event[TABLE_ID])):
                self._count(table_map, event)
            if event[FLAGS_AT] & STATEMENT_END:
                self._sql, self._has_text = "", True
        elif hides_rows(event):
            self._changes.setdefault(UNKNOWN_CHANGES, _Changes(self._sql))
            # The event may have ended its statement, whose text must then not hide the next rows.
            self._sql, self._has_text = "", True

    def end(self) -> None:
        """Report the rows of the last group."""
        changes, self._changes, self._table_maps = self._changes, {}, {}
        self._sql, self._has_text = "", True
        for what, each in changes.items():
            text = f"{what}: {counted(each.rows, 'row')}" if each.rows else what
            columns = [name for _, name in sorted(each.columns.items())]
            self._report(Found(self._began, self._gtid, text, each.rows, None, columns, _spaced(each.sql)))

    def _count(self, table_map: bytes, event: bytes) -> None:
        table = mapped_table(table_map)
        names = self._names.get(table, ())
        try:
            _, rows = row_values(table_of(table_map), event)
        except BinlogError:
            self._changes.setdefault(_UNREADABLE, _Changes(self._sql))
            return
        wanted = {n for n, name in enumerate(names) if folded(name) in self._columns} if self._columns else ()
        if len(wanted) < len(self._columns):
            return
        count, columns = 0, set[int]()
        for before, after in rows:
            changed = (
                {n for n, value in enumerate(after) if value != before[n]} if before and after else set()
            )
            if changed.issuperset(wanted):
                count += 1
                columns |= changed
        if count:
            changes = self._changes.setdefault(f"{_VERBS[event[4]]} {table}", _Changes(self._sql))
            changes.rows += count
            changes.columns |= {n: names[n] if n < len(names) else f"@{n + 1}" for n in columns}


def shown_statement(sql: str) -> str:
    """Return the beginning of a statement up to its first quote, which may open a password or a key."""
    head, *hidden = _QUOTE.split(_spaced(sql)[:_SHOWN_CHARACTERS], maxsplit=1)
    return head + HIDDEN * len(hidden)


def _spaced(sql: str) -> str:
    return " ".join(sql.split())
