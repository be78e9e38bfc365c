"""This module builds the statements that cut a table into chunks, and checksum or list the rows of a chunk.

The server turns each row into the text of an SQL tuple. That text is what is hashed, what is saved and what
another server inserts, so equal checksums mean equal rows to the byte.
"""

import re
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass

from wolfscale.mysql.catalog import IndexPart, TableColumn, TableStatus
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.client import Row
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.generated_columns import depending_on_zone
from wolfscale.mysql.literals import identifier, literal
from wolfscale.replication.comparison.reader import Scanner, catalog_of, quoted, rows_of
from wolfscale.replication.recovery.scope import SYSTEM_SCHEMA

CHUNK_BYTES = 4 << 20
MAX_CHUNK_ROWS, MIN_CHUNK_ROWS = 20_000, 16

IndexedColumns = tuple[tuple[TableColumn, IndexPart], ...]

_WITHOUT_OWN_ROWS = frozenset({"MRG_MyISAM", "BLACKHOLE", "FEDERATED", "SPIDER", "CONNECT", "S3"})
_NUMBERS = frozenset({"tinyint", "smallint", "mediumint", "int", "bigint", "decimal"})
_NUMBERED = frozenset({"enum", "set", "bit"})
_LONG = ("blob", "text", "geometry", "point", "linestring", "polygon", "collection")
_UNORDERED = re.compile(r"nopad|_0900_|^ucs2|^utf16|^utf32")
"""With these collations, an index pads a CHAR in another way than a comparison; 0900 means NO PAD."""
_IGNORING = re.compile(r"utf8mb._(?!bin|general)")
"""These collations may ignore characters."""
_PERIOD = ("ROW START", "ROW END")

_GRANT_LOG = {"Timestamp": "", "Grantor": ""}
_COMPARED_AS = {
    "proc": {"created": "", "modified": ""},
    "event": {"created": "", "modified": "", "last_executed": "", "status": "", "originator": ""},
    "global_priv": {"Priv": "JSON_REMOVE(Priv, '$.version_id', '$.password_last_changed')"},
    **dict.fromkeys(("tables_priv", "columns_priv", "procs_priv", "proxies_priv"), _GRANT_LOG),
}
"""Each server writes these columns of system tables in its own way; an empty expression leaves one out."""
_SEQUENCE_COMPARED_AS = {"next_not_cached_value": "", "cycle_count": ""}
"""A primary may advance a sequence without logging it (MARIADB.md, 30.2)."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Column:
    """A column has a name, and the type, collation and length that information_schema gives."""

    name: str
    type: str
    collation: str = ""
    max_bytes: int = 0

    @classmethod
    def of(cls, listed: TableColumn) -> Column:
        """Return the column that the catalog lists."""
        return cls(name=listed.name, type=listed.type, collation=listed.collation, max_bytes=listed.max_bytes)

    @property
    def may_sort_early(self) -> bool:
        """Return whether the server may take a value that fills the column for smaller than it is.

        `Field_string::cmp` does so if the collation ignores the last character. A range would end too soon
        at such a bound, or at such a row of a descending index. Adjacent ranges would overlap.
        """
        return self.type == "char" and _IGNORING.match(self.collation) is not None

    def is_ordered(self, *, descending: bool) -> bool:
        """Return whether an index has the column's values in the order in which they compare."""
        if self.collation == "tis620_thai_ci" or (descending and self.may_sort_early):
            return False
        return self.type != "char" or not _UNORDERED.search(self.collation)

    def text(self, value: str = "") -> str:
        """Return the expression that gives the column's value, or a replacement, as an SQL literal."""
        value = value or identifier(self.name)
        if self.type in _NUMBERED:
            return f"IFNULL(CAST(CAST({value} AS UNSIGNED) AS BINARY), 'NULL')"
        if self.type in _NUMBERS:
            return f"IFNULL(CAST({value} AS BINARY), 'NULL')"
        if self.type in {"float", "double"}:
            value = f"CAST({value} AS DOUBLE)"  # a FLOAT is shown with six digits only
        return f"QUOTE(CAST({value} AS BINARY))"

    def digest(self, value: str = "") -> str:
        """Return `text`, or a hash for long types: a text beyond max_allowed_packet would become NULL."""
        if self.type.endswith(_LONG):
            return f"IFNULL(MD5({value or identifier(self.name)}), 'NULL')"
        return self.text(value)


@dataclass(frozen=True, slots=True, kw_only=True)
class Table:
    """This record holds what is needed to compare a table's rows.

    Attributes:
        name: the table's name.
        type: the table's type in information_schema.
        engine: the table's storage engine.
        columns: the columns that are stored.
        declared: the columns of the definition, virtual ones included.
        indexed: the parts of the indexes that all members have, and that a query may use.
        key: the columns by whose ranges the table is cut into chunks; without any it is one chunk.
        ignored: the indexes that no query may use.
        avoided: the indexes that might not find every row, and are not used.
        zoned: the indexed columns whose values may depend on the time zone.
        row_bytes: the average length of a row.
        data_bytes: the estimated size of all rows.
        where: the condition for the rows that are compared.
    """

    name: TableName
    type: str
    engine: str
    columns: tuple[Column, ...]
    declared: tuple[TableColumn, ...]
    indexed: tuple[IndexPart, ...]
    key: tuple[Column, ...]
    ignored: frozenset[str]
    avoided: tuple[str, ...]
    zoned: IndexedColumns
    row_bytes: int
    data_bytes: int
    where: str = "TRUE"

    @property
    def locked(self) -> tuple[TableName, ...]:
        """Return the table if it must be locked to be read at one position, otherwise nothing."""
        return () if self.engine == "InnoDB" else (self.name,)

    @property
    def is_versioned(self) -> bool:
        """Return whether the table has system versioning, whose history is compared too."""
        return self.type == "SYSTEM VERSIONED"

    @property
    def is_sequence(self) -> bool:
        """Return whether the table is a sequence."""
        return self.type == "SEQUENCE"

    @property
    def is_portable(self) -> bool:
        """Return whether servers of different series store the same rows in the table."""
        return self.name.schema != SYSTEM_SCHEMA and self.type == "BASE TABLE"

    @property
    def compared(self) -> str:
        """Return the expression for the text of a row that is compared."""
        system = _COMPARED_AS.get(self.name.name, {}) if self.name.schema == SYSTEM_SCHEMA else {}
        special = _SEQUENCE_COMPARED_AS if self.is_sequence else system
        return tuple_of(
            [c.digest(special.get(c.name, "")) for c in self.columns if special.get(c.name) != ""]
        )

    @property
    def with_history(self) -> str:
        """Return the table reference that reads all rows, with the history of system versioning."""
        return quoted(self.name) + (" FOR SYSTEM_TIME ALL" if self.is_versioned else "")

    def source(self, condition: str) -> str:
        """Return the FROM and WHERE clauses for the rows that meet a condition."""
        hint = f" IGNORE INDEX ({', '.join(map(identifier, self.avoided))})" if self.avoided else ""
        return f"FROM {self.with_history}{hint} WHERE {self.where} AND {condition}"

    def deletion(self, condition: str) -> str:
        """Return the statement that deletes the rows that meet a condition."""
        return f"DELETE FROM {quoted(self.name)} WHERE {self.where} AND {condition}"

    def checksums(self, condition: str, group: str = "") -> str:
        """Return the query for the count and checksum of rows: of all, or for each value of an expression."""
        sums = f"COUNT(*), SUM({self.hash})"
        if group:
            return f"SELECT {sums}, {group} {self.source(condition)} GROUP BY 3"
        return f"SELECT {sums} {self.source(condition)}"

    def first_checksum(self, limit: int, *, tag: int) -> str:
        """Return the query for a tag, and for the count and checksum of at most `limit` rows."""
        hashes = f"SELECT {self.hash} AS hash {self.source('TRUE')} LIMIT {limit}"
        return f"SELECT {tag}, COUNT(*), SUM(hash) FROM ({hashes}) AS hashes"

    @property
    def hash(self) -> str:
        """Return the expression that hashes a row."""
        return hash_of(self.compared)

    def keys(self, condition: str) -> str:
        """Return the query for the key and the checksum of rows, in the order of the key."""
        return (
            f"SELECT {tuple_of([column.text() for column in self.key])}, MD5({self.compared}) "
            f"{self.source(condition)} ORDER BY {self._order} LIMIT {2 * MAX_CHUNK_ROWS}"
        )

    def tuples(self, condition: str) -> str:
        """Return the query for rows as the tuples of an INSERT."""
        return f"SELECT {tuple_of([column.text() for column in self.columns])} {self.source(condition)}"

    def chunks(self, reader: Scanner, rest: str = "TRUE") -> Chunks:
        """Cut the rows that meet `rest` into chunks; yield the conditions for each, and for all after it.

        The bounds are keys that one server has. Every possible row is in exactly one chunk, so the chunks
        hold for any server and position.
        """
        return Chunks(self, reader, rest)

    async def cut(self, reader: Scanner, rest: str) -> tuple[str, str]:
        """Return the conditions for the first chunk of the rows that meet `rest`, and for all after it."""
        if self.key:
            rows = min(max(CHUNK_BYTES // max(1, self.row_bytes), MIN_CHUNK_ROWS), MAX_CHUNK_ROWS)
            short = (f"LENGTH({identifier(c.name)}) < {c.max_bytes}" for c in self.key if c.may_sort_early)
            bounds = self.source(" AND ".join([rest, *short]))
            inner = f"SELECT {self._order} {bounds} ORDER BY {self._order} LIMIT 1 OFFSET {rows}"
            if found := await rows_of(
                reader, f"SELECT {', '.join(c.text() for c in self.key)} FROM ({inner}) AS last"
            ):
                after = self._after(found[0])
                return f"{rest} AND NOT {after}", after
        return rest, "FALSE"

    @property
    def _order(self) -> str:
        return ", ".join(identifier(column.name) for column in self.key)

    def _after(self, key: Row) -> str:
        """Return the condition for the rows after a key; MariaDB would use no index to compare two rows."""
        condition = ""
        for column, value in reversed(list(zip(self.key, key, strict=True))):
            name = identifier(column.name)
            condition = f"({name} > {value}{f' OR {name} = {value} AND {condition}' if condition else ''})"
        return condition


@dataclass(slots=True)
class Chunks(AsyncIterator[tuple[str, str]]):
    """This iterator yields a table's chunks; unlike a generator, it need not be closed after an error."""

    table: Table
    reader: Scanner
    rest: str

    async def __anext__(self) -> tuple[str, str]:
        if self.rest == "FALSE":
            raise StopAsyncIteration
        chunk, self.rest = await self.table.cut(self.reader, self.rest)
        return chunk, self.rest


def hash_of(text: str) -> str:
    """Return the expression that hashes a text to a number; a checksum is the sum of such numbers."""
    return f"CAST(CONV(LEFT(MD5({text}), 15), 16, 10) AS UNSIGNED)"


def tuple_of(values: Sequence[str]) -> str:
    """Return the expression that joins literals to the text of an SQL tuple."""
    return "CONCAT('(', " + "".join(f"{value}, ',', " for value in values).removesuffix("',', ") + "')')"


async def describe(reader: Scanner, name: TableName, node_user: str) -> Table | None:
    """Describe a table or sequence; return None if there is none, or if it stores no rows of its own.

    Args:
        reader: reads the server.
        name: the table's name.
        node_user: the name of the node's account, which each node keeps for itself.
    """
    return (await describe_all(reader, [name], node_user)).get(name)


async def describe_all(reader: Scanner, names: Sequence[TableName], node_user: str) -> dict[TableName, Table]:
    """Describe those of some objects of one schema that store rows; see `describe`."""
    catalog = catalog_of(reader)
    found = await catalog.tables(names)
    stored = [name for name in names if name in found and found[name].type != "VIEW"]
    stored = [name for name in stored if found[name].engine not in _WITHOUT_OWN_ROWS]
    columns, indexes = await catalog.columns(stored), await catalog.indexes(stored)
    for name in stored:
        if not (found[name].engine and columns[name]):
            # information_schema hides why a table does not open, and it must not pass for one without rows.
            await rows_of(reader, f"SELECT 1 FROM {quoted(name)} LIMIT 0")
            raise ServerError(Errno.TABLE_DEF_CHANGED, "HY000", "it could not be opened")
    return {name: _table(name, found[name], columns[name], indexes[name], node_user) for name in stored}


def _table(
    name: TableName, status: TableStatus, listed: list[TableColumn], indexed: list[IndexPart], node_user: str
) -> Table:
    columns = [Column.of(each) for each in listed if "VIRTUAL" not in each.extra]
    if status.type == "SYSTEM VERSIONED" and not any(each.expression in _PERIOD for each in listed):
        columns += [Column(name=hidden, type="timestamp") for hidden in ("row_start", "row_end")]
    zoned = [
        (each, part) for each in depending_on_zone(listed) for part in indexed if part.column == each.name
    ]
    ignored = frozenset(part.key for part in indexed if part.is_ignored)
    indexed = [part for part in indexed if not part.is_ignored and part.key != "wolfscale_row_search"]
    avoided = unreliable(indexed, columns, status.engine)
    return Table(
        name=name,
        type=status.type,
        engine=status.engine,
        columns=tuple(columns),
        declared=tuple(listed),
        indexed=tuple(indexed),
        key=_key([part for part in indexed if part.key not in avoided], columns),
        ignored=ignored,
        avoided=avoided,
        zoned=tuple(zoned),
        row_bytes=status.row_bytes,
        data_bytes=status.data_bytes,
        where=f"User <> {literal(node_user)}" if name == (SYSTEM_SCHEMA, "global_priv") else "TRUE",
    )


def unreliable(indexed: Sequence[IndexPart], columns: Sequence[Column], engine: str) -> tuple[str, ...]:
    """Return the indexes that are out of order from the start, or anywhere if the engine is not InnoDB.

    Aria, for one, can go round in circles in such an index.
    """
    named = {column.name: column for column in columns}
    parts = {part.key: part for part in reversed(indexed)}.values() if engine == "InnoDB" else indexed
    return tuple(
        part.key
        for part in parts
        if part.column in named and not named[part.column].is_ordered(descending=part.is_descending)
    )


def _key(indexed: Sequence[IndexPart], columns: Sequence[Column]) -> tuple[Column, ...]:
    """Return the first columns of the best index, as far as ranges over them are exact and use that index."""
    usable = {column.name: column for column in columns if column.type not in {*_NUMBERED, "year(2)"}}
    for index in dict.fromkeys(part.key for part in indexed):
        parts = [part for part in indexed if part.key == index]
        key: list[Column] = []
        for part in parts:
            fits = part.type == "BTREE" and not part.prefix and part.is_descending == parts[0].is_descending
            column = usable.get(part.column) if fits and not part.is_nullable else None
            if column is None or not column.is_ordered(descending=part.is_descending):
                break
            key.append(column)
            if column.may_sort_early:
                break
        if key:
            return tuple(key)
    return ()
