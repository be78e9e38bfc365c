"""A history takes from the log the transactions that are to be undone, and what has happened since."""

import math
import sqlite3
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Final

from wolfscale.backup.undo import ddl, records
from wolfscale.backup.undo.errors import Inexact, Unlogged
from wolfscale.backup.undo.foreign_keys import ForeignKeys
from wolfscale.backup.undo.records import Record
from wolfscale.backup.undo.search import Found, Search, column_names, shown_statement
from wolfscale.backup.undo.selection import Selection
from wolfscale.backup.undo.spool import check_room
from wolfscale.backup.undo.tables import read_foreign_keys
from wolfscale.mysql.binlog.events import GroupFlag, Statement, is_statement, parse_gtid_event
from wolfscale.mysql.binlog.gtid import parse_gtid
from wolfscale.mysql.binlog.header import CHECKSUM_BYTES, UNKNOWN_TYPES, EventType, parse_header
from wolfscale.mysql.binlog.rows import (
    BODY_AT,
    FLAGS_AT,
    ROWS_EVENTS,
    STATEMENT_END,
    TABLE_ID,
    Image,
    hides_rows,
    mapped_table,
    row_values,
    table_of,
)
from wolfscale.mysql.binlog.two_phase_alter import is_dummy
from wolfscale.mysql.catalog import Catalog
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.names import lower_case
from wolfscale.replication.log.group_tables import XA_FLAGS
from wolfscale.replication.mariadb.schema import SCHEMA

MAX_ROW_BYTES: Final = 256 << 20
"""In hexadecimal, a row of this size still fits into a statement."""


@dataclass(slots=True, kw_only=True)
class _Group:
    """Only the end of a group shows whether it is selected, and whether its rows count."""

    gtid: str = ""
    began: int = 0
    flags: int = 0
    is_covered: bool = False
    earlier_events: int = 0
    maps: dict[bytes, bytes] = field(default_factory=dict)
    changed: dict[TableName, bytes] = field(default_factory=dict)
    mapped: set[TableName] = field(default_factory=set)
    opened: set[TableName] = field(default_factory=set)
    """The statement in hand has a Table_map event for these tables."""
    records: list[tuple[Image | None, Image | None]] = field(default_factory=list)
    refusal: Inexact | None = None
    is_annotated: bool = False
    has_xid: bool = False
    is_rolled_back: bool = False

    @property
    def may_be_mixed(self) -> bool:
        """Return whether the transaction may have written to another engine's table (MARIADB.md, 42.4)."""
        return not (self.flags & GroupFlag.TRANSACTIONAL and (self.has_xid or self.is_annotated))


class History:
    """A history gets the log's events from the start of a selection on.

    It keeps the rows events of the selected transactions, and the later ones of their tables and ancestors.

    Attributes:
        missing: the named transactions that it has not found.
        begins_at: the time of its first transaction; 0 if that is the cluster's first.
        times: the Unix time of each selected transaction, by its GTID.
        statements: the DDL that the search has found among them.
        table_maps: the Table_map event of each table whose rows they have changed.
        mixed: those of them that may have written to another engine's table, under an earlier GTID.
        of_undos: those of them that are themselves pieces of an undo.
        undone: the records of what has been undone of any transaction, each with the GTID of that piece.
        whole: the transactions that are kept with all their events, since records may count their changes.
        unmoved: for each table whose later changes it keeps, how many leading columns DDL has left in place.
        relatives: the owner names here the tables that foreign keys connect with theirs, in lower case.
        own_pieces: the owner names here the pieces that it has written.
        revision: the number of events that outdate a plan: other pieces, and DDL that concerns its keys.
    """

    def __init__(self, selection: Selection, spool: sqlite3.Connection) -> None:
        self.missing = set(selection.gtids)
        self.begins_at: int | None = None
        self.times: dict[str, int] = {}
        self.statements: list[Found] = []
        self.table_maps: dict[TableName, bytes] = {}
        self.mixed: set[str] = set()
        self.of_undos: set[str] = set()
        self.undone: dict[Record, str] = {}
        self.whole: set[str] = set()
        self.unmoved: dict[TableName, float] = {}
        self.relatives: set[str] = set()
        self.own_pieces: set[str] = set()
        self.revision = 0
        self._selection = selection
        self._is_selecting = True
        self._spool = spool
        self._search: Search | None = None
        self._found: list[Found] = []
        self._foreign_keys: ForeignKeys | None = None
        self._group = _Group()
        self._events = 0
        self._layouts: dict[bytes, int] = {}
        self._maps: list[bytes] = []
        self._reached: set[TableName] = set()
        """A later update of another table may have cascaded to these (MARIADB.md, 42.1)."""
        self._involved: set[str] = set()
        """These tables include those that cascades could reach at the time (MARIADB.md, 42.1)."""
        spool.execute("CREATE TABLE events (number INTEGER PRIMARY KEY, gtid, layout, event)")

    async def prepare(self, catalog: Catalog) -> None:
        """Ask the leader, once, what must be known before the first event."""
        if self._foreign_keys is not None:
            return
        if (wanted := self._selection.wanted) is not None:
            names = await column_names(catalog, wanted) if wanted.columns else {}
            self._search = Search(self._found.append, wanted=wanted, names=names)
        self.whole = await records.transactions(catalog)
        self._foreign_keys = await read_foreign_keys(catalog)

    def events(self, after: int) -> Iterator[tuple[int, str, bytes, bytes]]:
        """Yield the rows events in order, each after its number, its GTID and its Table_map event."""
        sql = "SELECT * FROM events WHERE number > ? ORDER BY number"
        for number, gtid, layout, event in self._spool.execute(sql, (after,)):
            yield number, gtid, self._maps[layout], event

    def visit(self, event: bytes) -> None:
        """Take the next event.

        Raises:
            Inexact: the event shows that the transactions cannot be undone.
        """
        kind, group = event[4], self._group
        if kind == EventType.GTID:
            self._end_group()
            group = self._begin_group(event)
        elif kind == EventType.TABLE_MAP:
            group.maps[event[TABLE_ID]] = event
            group.opened.add(table := mapped_table(event))
            if group.is_covered:
                group.mapped.add(table)
        elif kind in ROWS_EVENTS:
            self._take_rows(group.maps[event[TABLE_ID]], event)
        elif kind in (EventType.QUERY, EventType.QUERY_COMPRESSED):
            self._take_statement(ddl.whole_statement(event))
        elif kind == EventType.XID:
            group.has_xid = True
        elif kind == EventType.ANNOTATE_ROWS:
            group.is_annotated = True
        elif hides_rows(event):
            # It may be a change that the selection wants, or a later change of the selected rows.
            if group.is_covered or self.times or group.gtid in self.whole:
                raise _unreadable(group, kind)
        elif group.is_covered and group.refusal is None and kind not in UNKNOWN_TYPES:
            group.refusal = _unreadable(group, kind)
        if group.is_covered and self._search is not None:
            self._search.visit(event)

    def reach_end(self) -> None:
        """Note that the log ends here for now, so later transactions are not selected; see `visit`."""
        self._end_group()
        self._is_selecting = False

    def _begin_group(self, event: bytes) -> _Group:
        header = parse_header(event)
        begin = parse_gtid_event(event, header.server_id)
        gtid, began = begin.gtid, header.timestamp
        if self.begins_at is None:
            self.begins_at = began if gtid.sequence > 1 else 0
        self.missing.discard(gtid)
        is_covered = self._is_selecting and self._selection.covers(gtid, began)
        self._group = group = _Group(
            gtid=str(gtid),
            began=began,
            flags=begin.flags2,
            is_covered=is_covered,
            earlier_events=self._events,
        )
        if group.flags & XA_FLAGS:
            group.refusal = Inexact(f"{gtid} is part of an XA transaction")
        return group

    def _take_rows(self, table_map: bytes, event: bytes) -> None:
        group, table = self._group, mapped_table(table_map)
        if event[4] == EventType.UPDATE_ROWS and self.times:
            self._reached |= group.opened - {table}
        if event[FLAGS_AT] & STATEMENT_END:
            group.opened.clear()
        if table == records.TABLE:
            group.records += row_values(table_of(table_map), event)[1]
        elif table.schema == SCHEMA:
            return  # the nodes' other rows stay: without its idempotency key, a request would run again
        if group.is_covered or table in self.unmoved or group.gtid in self.whole:
            if len(event) > MAX_ROW_BYTES:
                raise Inexact(f"a row of {table} takes more than {MAX_ROW_BYTES >> 20} MiB in the log")
            check_room()
            group.changed.setdefault(table, table_map)
            layout = self._layouts.setdefault(table_map[BODY_AT:-CHECKSUM_BYTES], len(self._maps))
            if layout == len(self._maps):
                self._maps.append(table_map)
            self._events += 1
            row = self._events, group.gtid, layout, event
            self._spool.execute("INSERT INTO events VALUES (?, ?, ?, ?)", row)

    def _take_statement(self, statement: Statement) -> None:
        group = self._group
        group.is_rolled_back = statement.sql == "ROLLBACK"
        if group.refusal is None and not statement.sql.startswith(("SAVEPOINT ", "COMMIT")):
            group.refusal = Unlogged(
                f"{group.gtid} contains a statement, and only row changes can be undone: "
                f"{shown_statement(statement.sql)}"
            )
        if is_statement(group.flags) and self._involved and not is_dummy(statement.sql.encode()):
            self._take_ddl(statement)

    def _take_ddl(self, statement: Statement) -> None:
        named = ddl.named_tables(statement)
        names = {lower_case(str(table)) for table in named or ()}
        is_own = bool(names & self._involved)
        if named is None or (is_own and not ddl.keeps_rows(statement)):
            gtid, shown = self._group.gtid, shown_statement(statement.sql)
            raise Inexact(f"later DDL may have changed its tables, in {gtid}: {shown}")
        for table in (each for each in self.unmoved if lower_case(str(each)) in names):
            # Today's foreign keys would not show what has cascaded through one that is gone.
            hides_cascade = table in self._reached and ddl.may_drop_foreign_key(statement)
            unmoved = 0 if hides_cascade else ddl.unmoved_columns(statement)
            self.unmoved[table] = min(self.unmoved[table], unmoved)
        may_refer = bool(names) and "REFERENCES" in statement.sql.upper()
        self.revision += is_own or may_refer or bool(names & self.relatives)

    def _end_group(self) -> None:
        group = self._group
        if group.is_covered and self._is_selected(group):
            self._select(group)
        elif group.changed and (
            group.is_rolled_back or self._is_cancelled(group) or self.unmoved.keys().isdisjoint(group.changed)
        ):
            self._spool.execute("DELETE FROM events WHERE number > ?", (group.earlier_events,))
        if group.records and not group.is_rolled_back:
            self.revision += group.gtid not in self.own_pieces
            for before, after in group.records:
                if before is not None:
                    self.undone.pop(Record.in_image(before), None)
                if after is not None:
                    self.undone[Record.in_image(after)] = group.gtid
        self._group = _Group()

    def _is_cancelled(self, group: _Group) -> bool:
        """Return whether a group is a piece that takes back only changes from the first selected one on.

        Its records show those as undone, so neither counts. A piece that takes an earlier change back is a
        later change like any other: it may restore a row under a key that a cascade has freed.
        """
        if not (group.records and self.times):
            return bool(group.records)
        first = parse_gtid(next(iter(self.times))).sequence
        undone = (Record.in_image(after).gtid for _, after in group.records if after is not None)
        return all(parse_gtid(gtid).sequence >= first for gtid in undone)

    def _is_selected(self, group: _Group) -> bool:
        if self._search is None or (wanted := self._selection.wanted) is None:
            return True
        self._search.end()
        found = list(filter(wanted.has, self._found))
        self._found.clear()
        statements = [each for each in found if each.statement is not None]
        self.statements += statements
        return bool(found) and not (statements or group.records or group.is_rolled_back)

    def _select(self, group: _Group) -> None:
        self.times[group.gtid] = group.began
        for table, table_map in group.changed.items():
            if table not in self.table_maps:
                self.table_maps[table] = table_map
                self._watch(table)
        if group.refusal is not None:
            raise group.refusal
        self._involved.update(lower_case(str(table)) for table in group.mapped)
        if any(before is None for before, _ in group.records):
            self.of_undos.add(group.gtid)
        elif group.changed and group.may_be_mixed:
            self.mixed.add(group.gtid)

    def _watch(self, table: TableName) -> None:
        if table != records.TABLE:
            for each in (table, *(self._foreign_keys.ancestors(table) if self._foreign_keys else ())):
                self.unmoved.setdefault(each, math.inf)


def _unreadable(group: _Group, kind: int) -> Inexact:
    return Inexact(f"{group.gtid} has an event of type {kind}, which an undo cannot read")
