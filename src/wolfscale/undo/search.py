"""A search turns the events of the log into one line for each statement, and for each table's changes."""

import math
import re
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final, NamedTuple

from wolfscale.mysql.binlog.commit_marker import is_marker
from wolfscale.mysql.binlog.errors import BinlogError
from wolfscale.mysql.binlog.events import Statement, gtid_of
from wolfscale.mysql.binlog.header import EventType, parse_header
from wolfscale.mysql.binlog.rows import TABLE_ID, changed_rows, mapped_table
from wolfscale.mysql.binlog.two_phase_alter import is_dummy
from wolfscale.mysql.changed_tables import TableName, subject_of
from wolfscale.mysql.names import folded
from wolfscale.replication.log.group_tables import statement_of
from wolfscale.replication.mariadb.schema import SCHEMA
from wolfscale.reports.wording import counted

_VERBS: Final[dict[int, str]] = {
    EventType.WRITE_ROWS: "INSERT INTO",
    EventType.UPDATE_ROWS: "UPDATE",
    EventType.DELETE_ROWS: "DELETE FROM",
}
_DROPS: Final = re.compile(r"\b(DROP|REPLACE)\b", re.IGNORECASE)
_UNREADABLE: Final = "changes of rows"


class Found(NamedTuple):
    """A transaction has run a statement, or has changed `rows` rows of a table; 0 if that is not known."""

    began: int
    gtid: str
    text: str
    rows: int = 0
    statement: Statement | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Wanted:
    """An operator looks for changes of at least some rows, in a named table or in any."""

    table: str
    min_rows: int

    def has_table(self, table: TableName) -> bool:
        """Return whether a table has the wanted name, with or without its database and in any case."""
        return folded(self.table.replace("`", "")) in ("", folded(table.name), folded(str(table)))

    def has(self, found: Found) -> bool:
        """Return whether a line may be the wanted one; the log does not count the rows that DDL removes."""
        if found.statement is None:
            return not 0 < found.rows < self.min_rows
        if (tables := found.statement.changed_tables) is None:
            return not is_dummy(found.statement.sql.encode())
        if subject_of(found.text) in ("DATABASE", "SCHEMA"):
            return bool(_DROPS.search(found.text))
        # Words such as the IF of IF NOT EXISTS count as names, in no schema if the session has none.
        return any(table.schema not in ("", SCHEMA) and self.has_table(table) for table in tables)


class Search:
    """A search gets the events of whole groups, in order.

    Args:
        report: receives each line.
        since: the Unix time before which transactions are left out.
        until: the Unix time from which they are left out.
        is_wanted: says whether the rows of a table are worth counting.

    Attributes:
        first_time: the time of the first transaction that it has got; 0 before that.
    """

    def __init__(
        self,
        report: Callable[[Found], None],
        *,
        since: float,
        until: float = math.inf,
        is_wanted: Callable[[TableName], bool] = lambda _table: True,
    ) -> None:
        self._report = report
        self._since, self._until = since, until
        self.first_time = 0
        self._is_wanted = is_wanted
        self._began, self._gtid = 0, ""
        self._table_maps: dict[bytes, bytes] = {}
        self._counts: Counter[str] = Counter()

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
            statement = statement_of(event)
            if statement.sql not in ("BEGIN", "COMMIT") and not is_marker(event):
                self._report(Found(self._began, self._gtid, " ".join(statement.sql.split()), 0, statement))
        elif kind == EventType.TABLE_MAP:
            if (table := mapped_table(event)).schema != SCHEMA and self._is_wanted(table):
                self._table_maps[event[TABLE_ID]] = event
        elif kind in _VERBS and (table_map := self._table_maps.get(event[TABLE_ID])):
            try:
                rows = sum(each.count for each in changed_rows(table_map + event))
                self._counts[f"{_VERBS[kind]} {mapped_table(table_map)}"] += rows
            except BinlogError:
                self._counts[_UNREADABLE] = 0

    def end(self) -> None:
        """Report the rows of the last group."""
        counts, self._counts, self._table_maps = self._counts, Counter(), {}
        for what, rows in counts.items():
            self._report(
                Found(self._began, self._gtid, f"{what}: {counted(rows, 'row')}" if rows else what, rows)
            )
