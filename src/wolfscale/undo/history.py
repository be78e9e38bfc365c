"""A history takes from the log the transactions that are to be undone, and what has happened since."""

import sqlite3
from collections.abc import Collection, Iterator
from typing import Final

from wolfscale.mysql.binlog.events import Statement, is_statement, parse_gtid_event
from wolfscale.mysql.binlog.header import EventType, parse_header
from wolfscale.mysql.binlog.rows import ROWS_EVENTS, TABLE_ID, Image, mapped_table, row_values, table_of
from wolfscale.mysql.binlog.two_phase_alter import is_dummy
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.names import lower_case
from wolfscale.replication.log.group_tables import XA_FLAGS, statement_of
from wolfscale.replication.mariadb.schema import SCHEMA
from wolfscale.undo import records
from wolfscale.undo.errors import Inexact
from wolfscale.undo.records import Record
from wolfscale.undo.spool import check_room

MAX_ROW_BYTES: Final = 256 << 20
"""In hexadecimal, a row of this size still fits into a statement."""
_SHOWN_CHARACTERS: Final = 100


class History:
    """A history gets the log's events from the first of some transactions on.

    Attributes:
        times: the Unix time of each of the transactions that has been found, by its GTID.
        table_maps: the Table_map event of each table whose rows they have changed.
        undone: the records of what has been undone of them, each with the GTID of that piece.
        of_undos: those of the transactions that are themselves pieces of an undo.
        relatives: the owner names here the tables that foreign keys connect with theirs, in lower case.
        redefinitions: the number of later statements that may have made a foreign key, or changed a relative.
    """

    def __init__(self, gtids: Collection[str], spool: sqlite3.Connection) -> None:
        self.times: dict[str, int] = {}
        self.table_maps: dict[TableName, bytes] = {}
        self.undone: dict[Record, str] = {}
        self.of_undos: set[str] = set()
        self.relatives: set[str] = set()
        self.redefinitions = 0
        self._wanted = frozenset(gtids)
        self._spool = spool
        self._gtid, self._flags = "", 0
        self._maps: dict[bytes, bytes] = {}
        self._uncommitted: list[tuple[Image | None, Image | None]] = []
        """The current group has changed these records, but may end in ROLLBACK (MARIADB.md, 42.3)."""
        self._involved: set[str] = set()
        """These tables include those that cascades could reach at the time (MARIADB.md, 42.1)."""
        spool.execute("CREATE TABLE events (gtid, schema_name, table_name, event)")

    def events(self) -> Iterator[tuple[str, TableName, bytes]]:
        """Yield the rows events of the transactions in order, each after its GTID and its table."""
        for gtid, schema, name, event in self._spool.execute("SELECT * FROM events ORDER BY rowid"):
            yield gtid, TableName(schema, name), event

    def visit(self, event: bytes) -> None:
        """Take the next event.

        Raises:
            Inexact: the event shows that the transactions cannot be undone.
        """
        kind, is_wanted = event[4], self._gtid in self._wanted
        if kind == EventType.GTID:
            self._begin(event)
        elif kind == EventType.TABLE_MAP:
            self._maps[event[TABLE_ID]] = event
            if is_wanted:
                self._involved.add(lower_case(str(mapped_table(event))))
        elif kind in ROWS_EVENTS:
            self._take_rows(self._maps[event[TABLE_ID]], event)
        elif kind in (EventType.QUERY, EventType.QUERY_COMPRESSED):
            if is_wanted and not (own := statement_of(event)).sql.startswith(("SAVEPOINT ", "COMMIT")):
                raise Inexact(
                    f"{self._gtid} contains a statement, and only row changes can be undone: {_shown(own)}"
                )
            if is_statement(self._flags):
                self._take_ddl(statement_of(event))
        elif kind == EventType.XID:
            self._commit()
        elif is_wanted and kind != EventType.ANNOTATE_ROWS:
            raise Inexact(f"{self._gtid} has an event of type {kind}, which an undo cannot read")

    def _begin(self, event: bytes) -> None:
        header = parse_header(event)
        begin = parse_gtid_event(event, header.server_id)
        self._gtid, self._flags, self._maps = str(begin.gtid), begin.flags2, {}
        self._uncommitted.clear()
        if self._gtid in self._wanted:
            self.times[self._gtid] = header.timestamp
            if self._flags & XA_FLAGS:
                raise Inexact(f"{self._gtid} is part of an XA transaction")

    def _take_rows(self, table_map: bytes, event: bytes) -> None:
        table = mapped_table(table_map)
        if table == records.TABLE:
            self._uncommitted += row_values(table_of(table_map), event)[1]
        # The nodes' other rows stay: without its idempotency key, a repeated request would run again.
        if self._gtid in self._wanted and (table.schema != SCHEMA or table == records.TABLE):
            if len(event) > MAX_ROW_BYTES:
                raise Inexact(f"a row of {table} takes more than {MAX_ROW_BYTES >> 20} MiB in the log")
            check_room()
            self.table_maps.setdefault(table, table_map)
            if table == records.TABLE and event[4] == EventType.WRITE_ROWS:
                self.of_undos.add(self._gtid)
            self._spool.execute("INSERT INTO events VALUES (?, ?, ?, ?)", (self._gtid, *table, event))

    def _commit(self) -> None:
        for before, after in self._uncommitted:
            if before is not None:
                self.undone.pop(Record.in_image(before), None)
            if after is not None and (record := Record.in_image(after)).gtid in self._wanted:
                self.undone[record] = self._gtid

    def _take_ddl(self, statement: Statement) -> None:
        if not self._involved or is_dummy(statement.sql.encode()):
            return
        named = statement.changed_tables
        if named is None or any(lower_case(str(table)) in self._involved for table in named):
            raise Inexact(f"later DDL may have changed its tables, in {self._gtid}: {_shown(statement)}")
        may_refer = bool(named) and "REFERENCES" in statement.sql.upper()
        self.redefinitions += may_refer or any(lower_case(str(table)) in self.relatives for table in named)


def _shown(statement: Statement) -> str:
    return " ".join(statement.sql.split())[:_SHOWN_CHARACTERS]
