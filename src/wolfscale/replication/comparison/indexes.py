"""This module builds the statements that cut an index into chunks, and check its entries and their order.

They name only columns that the index holds whole, so the server looks up no rows and computes no virtual
columns. A condition means the same entries by any plan, since each server chooses its own.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from itertools import takewhile

from wolfscale.mysql.catalog import IndexPart, TableColumn
from wolfscale.mysql.client import Row
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.generated_columns import IN_GLOBAL_ZONE
from wolfscale.mysql.literals import identifier
from wolfscale.replication.comparison.key_order import sorts_too_early
from wolfscale.replication.comparison.reader import Scanner, rows_of
from wolfscale.replication.comparison.rows import Column, Table, hash_of, tuple_of, unreliable
from wolfscale.replication.recovery.scope import SYSTEM_SCHEMA

CHUNK_ENTRIES = 20_000
MAX_ENTRIES = 500_000
"""A part of an index that no range divides is passed over if it is longer, to keep snapshots short."""
HASH_BYTES = 20
"""A hash of 60 bits and a comma take at most this many bytes as text."""

_ENGINES = frozenset({"InnoDB", "MyISAM", "Aria"})
"""These engines return values from an index."""
_MAX_ENUM_VALUES = 255


@dataclass(frozen=True, slots=True, kw_only=True)
class _Part:
    """A part is a column by whose ranges an index is cut; `values` is the number of an ENUM's values."""

    column: Column
    declared: TableColumn
    is_nullable: bool
    is_descending: bool
    values: int

    @property
    def name(self) -> str:
        return identifier(self.column.name)

    def beyond(self, value: str, *, forward: bool) -> str:
        """Return the condition for the values after a literal in the index, or before it."""
        name, is_greater = self.name, forward != self.is_descending
        # Values that no entry has stand in for FALSE. If only an equality remained, the server would read or
        # sort all entries of that value.
        if self.values:  # MariaDB uses an index on an ENUM for equality only
            own = -1 if value == "NULL" else int(value)
            others = range(own + 1, self.values + 1) if is_greater else range(own)
            found = f"{name} IN ({', '.join(map(str, [*others, self.values + 1, self.values + 2]))})"
        elif value == "NULL" and is_greater:
            found = f"{name} IS NOT NULL"
        else:
            found = f"{name} {'>' if is_greater else '<'} {value}"
        has_nulls = self.is_nullable and not is_greater and value != "NULL"
        return f"{found} OR {name} IS NULL" if has_nulls else found


@dataclass(frozen=True, slots=True)
class Cut:
    """A cut has the conditions for a chunk and for the rest, and says whether entries lie between them."""

    chunk: str
    rest: str
    has_gap: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Index:
    """This record holds what is needed to compare the entries of an index.

    Attributes:
        name: the index's name.
        source: the FROM clause that reads the index.
        hash: the expression that hashes the columns which the index holds whole, with InnoDB's primary key.
        key: the columns by whose ranges the index is cut into chunks.
        is_virtual: whether the index has a virtual column.
        is_zoned: whether such a column may depend on the time zone.
        is_clustered: whether the index is the one in which InnoDB stores the rows.
    """

    name: str
    source: str
    hash: str
    key: tuple[_Part, ...]
    is_virtual: bool
    is_zoned: bool
    is_clustered: bool

    def checksum(self, condition: str) -> str:
        """Return the query for the count and checksum of the entries that meet a condition."""
        # InnoDB hides the entry of a row that changed after the snapshot, unless the session computes the
        # same virtual value (MARIADB.md, 38.4).
        prefix = f"{IN_GLOBAL_ZONE} " if self.is_zoned else ""
        return f"{prefix}SELECT COUNT(*), SUM({self.hash}) {self.source} WHERE {condition}"

    def first_checksum(self, limit: int, *, tag: int) -> str:
        """Return the query for a tag, the count of at most `limit` entries, and a checksum of their sequence.

        It needs a group_concat_max_len of `HASH_BYTES` for each entry.
        """
        hashes = f"SELECT {self.hash} AS hash {self.source} LIMIT {limit}"
        return f"SELECT {tag}, COUNT(*), MD5(GROUP_CONCAT(hash)) FROM ({hashes}) AS hashes"

    def first_disorder(self, condition: str) -> str:
        """Return the query that has a row if the entries that meet a condition are out of order.

        The index must be fitted and have a key. The query is good for one execution.
        """
        is_early = sorts_too_early([(part.declared, part.is_descending) for part in self.key])
        having = "HAVING wolfscale_is_early"
        return f"{self._in_order(f'{is_early} AS wolfscale_is_early', condition, having)} LIMIT 1"

    async def is_out_of_order(self, reader: Scanner, condition: str) -> bool:
        """Return whether a server has the entries that meet a condition in another order than their key's."""
        if not self.key or not await rows_of(reader, sql := self.first_disorder(condition)):
            return False
        # A sort shows nothing about the index, and compares only the beginning of a long value.
        return not await _sorts(reader, sql)

    async def fitted(self, reader: Scanner) -> Index:
        """Return the index with as much of its key as a server reads in order without sorting."""
        index = self
        while index.key and await _sorts(reader, f"{index._bounds('TRUE')} LIMIT 1"):
            index = replace(index, key=index.key[:-1])
        return index

    async def cut(self, reader: Scanner, rest: str, *, gaps: bool) -> Cut:
        """Cut the first chunk off the entries that meet `rest`; the last cut leaves the rest `FALSE`.

        Args:
            reader: reads the server whose entries give the bounds, and to which the index is fitted.
            rest: `TRUE`, or the rest of an earlier cut.
            gaps: whether entries are passed over that would make the chunk longer than `MAX_ENTRIES`.
        """
        cut, shorter = Cut(rest, "FALSE"), "FALSE"
        bound = await self._first_bound(reader, rest) if self.key else None
        if bound and (after := self._beyond(bound, forward=True)) != rest:
            cut = Cut(f"{rest} AND {self._beyond(bound, forward=False, inclusive=True)}", after)
            shorter = f"{rest} AND {self._beyond(bound, forward=False)}"
        surplus = f"SELECT 1 {self.source} WHERE {cut.chunk} LIMIT 1 OFFSET {MAX_ENTRIES}"
        return Cut(shorter, cut.rest, has_gap=True) if gaps and await rows_of(reader, surplus) else cut

    async def _first_bound(self, reader: Scanner, rest: str) -> Row | None:
        """Return the key at which the next chunk ends, if the server finds one within `MAX_ENTRIES`."""
        sql = f"{self._bounds(rest)} LIMIT 1 OFFSET {CHUNK_ENTRIES} ROWS EXAMINED {MAX_ENTRIES}"
        try:
            return next(iter(await rows_of(reader, sql)), None)
        except ServerError as error:
            if error.errno != Errno.FILSORT_ABORT:
                raise
            return None

    def _bounds(self, rest: str) -> str:
        """Return the query for the keys at which a chunk may end, in the order of the index."""
        return self._in_order(", ".join(part.column.text() for part in self.key), rest)

    def _in_order(self, values: str, condition: str, having: str = "") -> str:
        """Return a query in the order of the index, without the values that the server may misplace."""
        short = "".join(
            f" AND IFNULL(LENGTH({part.name}), 0) < {part.column.max_bytes}"
            for part in self.key
            if part.column.may_sort_early
        )
        order = ", ".join(part.name + " DESC" * part.is_descending for part in self.key)
        return f"SELECT {values} {self.source} WHERE {condition}{short} {having} ORDER BY {order}"

    def _beyond(self, bound: Row, *, forward: bool, inclusive: bool = False) -> str:
        """Return the condition for the entries after a key, or before it."""
        condition = "TRUE" if inclusive else "FALSE"
        for part, value in reversed(list(zip(self.key, bound, strict=True))):
            equal = f"{part.name} IS NULL" if value == "NULL" else f"{part.name} = {value}"
            condition = f"({part.beyond(value or '', forward=forward)} OR {equal} AND {condition})"
        return condition


async def _sorts(reader: Scanner, sql: str) -> bool:
    plan = await rows_of(reader, f"EXPLAIN {sql}")
    return "filesort" in (plan[0][-1] or "")


@dataclass(frozen=True, slots=True, kw_only=True)
class IndexChoice:
    """A choice says which of a table's secondary indexes a comparison reads.

    Attributes:
        turn: the number of a background pass, which selects one index; None selects all.
        differing: the indexes that are known to differ; with any, no part of an index is passed over.
    """

    turn: int | None = None
    differing: tuple[str, ...] = ()

    def of(self, table: Table) -> list[Index]:
        """Return the chosen indexes; each server computes virtual columns, so theirs are in every turn."""
        indexes = indexes_of(table)
        plain = [each for each in indexes if not each.is_virtual]
        if self.turn is None or not plain:
            return indexes
        return [each for each in indexes if each.is_virtual or each is plain[self.turn % len(plain)]]


def indexes_of(table: Table) -> list[Index]:
    """Return the indexes that are compared in chunks of their own, which are all but `row_index`."""
    return [
        each for each in all_indexes(table) if not each.is_clustered or (each.key and not _cuts(each, table))
    ]


def row_index(table: Table) -> Index | None:
    """Return InnoDB's clustered index if the chunks of rows are its ranges, so that one read serves both."""
    return next((each for each in all_indexes(table) if each.is_clustered and _cuts(each, table)), None)


def _cuts(index: Index, table: Table) -> bool:
    return bool(table.key) and table.key == tuple(part.column for part in index.key[: len(table.key)])


def all_indexes(table: Table) -> list[Index]:
    """Return the indexes of a table whose entries a query can read."""
    if table.engine not in _ENGINES or table.name.schema == SYSTEM_SCHEMA:
        return []
    is_innodb = table.engine == "InnoDB"
    avoided = () if is_innodb else unreliable(table.indexed, [*map(Column.of, table.declared)], table.engine)
    found: dict[str, list[IndexPart]] = {}
    for part in table.indexed:
        if part.type == "BTREE" and part.key not in avoided:
            found.setdefault(part.key, []).append(part)
    primary = found.get(_clustered(table, found), []) if is_innodb else []
    return [_index(table, parts, primary) for parts in found.values()]


def _clustered(table: Table, indexes: dict[str, list[IndexPart]]) -> str:
    """Return the name of the primary key, or of the unique key that InnoDB has taken for it."""
    columns = {each.name for each in table.declared if each.is_primary}
    for name, parts in indexes.items():
        if name == "PRIMARY" or (parts[0].is_unique and {part.column for part in parts} == columns):
            return name
    return ""


def _index(table: Table, own: Sequence[IndexPart], primary: Sequence[IndexPart]) -> Index:
    name, declared = own[0].key, {each.name: each for each in table.declared}
    parts = [*own, *(part for part in primary if all(part.column != each.column for each in own))]
    whole = {part: declared[part.column] for part in parts if part.column in declared and not part.prefix}
    virtual = {each.name for each in table.declared if "VIRTUAL" in each.extra}
    is_zoned = any(part.key == name and part.column in virtual for _, part in table.zoned)
    key: list[_Part] = []
    # The ranges of a unique index do not extend to the primary key (MARIADB.md, 38.5).
    for part in takewhile(whole.__contains__, own if own[0].is_unique else parts):
        ranged = _ranged(whole[part], part, table.engine)
        if ranged is None or (is_zoned and ranged.column.type == "timestamp"):  # local time has an hour twice
            break
        key.append(ranged)
        if ranged.column.may_sort_early:
            break
    return Index(
        name=name,
        source=f"FROM {table.with_history} FORCE INDEX ({identifier(name)})",
        hash=hash_of(tuple_of([_text(each) for each in whole.values()])),
        key=tuple(key),
        is_virtual=any(part.column in virtual for part in own),
        is_zoned=is_zoned,
        is_clustered=own is primary,
    )


def _text(declared: TableColumn) -> str:
    """Return the expression for a value's text, which depends on neither the time zone nor later writes."""
    column, name = Column.of(declared), identifier(declared.name)
    if column.type == "timestamp":
        return column.text(f"UNIX_TIMESTAMP({name})")
    # A snapshot may show another virtual value that compares equal, as 'A' or -0 (MARIADB.md, 38.4).
    if "VIRTUAL" in declared.extra and column.type in {"char", "varchar"}:
        return column.text(f"WEIGHT_STRING({name} AS CHAR({declared.max_characters}))")
    return column.text(f"{name} + 0" if column.type in {"float", "double"} else "")


def _ranged(declared: TableColumn, part: IndexPart, engine: str) -> _Part | None:
    """Return a column as a part of a key, if ranges over it are exact and use the index."""
    column = Column.of(declared)
    values = declared.full_type.count("','") + 1 if column.type == "enum" else 0
    is_flag = declared.full_type == "bit(1)" and engine == "InnoDB"
    if (column.type in {"set", "bit", "year(2)"} and not is_flag) or values > _MAX_ENUM_VALUES:
        return None
    if not column.is_ordered(descending=part.is_descending):
        return None
    return _Part(
        column=column,
        declared=declared,
        is_nullable=part.is_nullable,
        is_descending=part.is_descending,
        values=values,
    )
