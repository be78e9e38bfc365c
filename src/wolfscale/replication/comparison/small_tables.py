"""Small tables and views are compared many at a time, since reaching one position costs more than their rows.

That can only show them to be equal. An object with any other outcome is compared again by itself.
"""

from collections.abc import Hashable, Iterable, Sequence, Set
from dataclasses import dataclass

from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.client import Row
from wolfscale.mysql.generated_columns import IN_GLOBAL_ZONE
from wolfscale.replication.comparison.definitions import comparable, read_definitions
from wolfscale.replication.comparison.indexes import Index, all_indexes, indexes_of
from wolfscale.replication.comparison.reader import Reader, rows_of
from wolfscale.replication.comparison.rows import Table, describe_all

MAX_OBJECTS = 64
MAX_BYTES = 128 << 10
MAX_ROWS = 1000
"""No more rows of a table are read than this, since the server's estimate of its size may be old."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Contents:
    """This record holds the whole of what one member has of a small object."""

    name: TableName
    definition: Hashable
    rows: int
    checksum: str | None
    indexes: frozenset[Row]


@dataclass(frozen=True, slots=True, kw_only=True)
class SmallTables:
    """These objects of one schema are read together.

    Attributes:
        names: the objects.
        tables: those of them that store rows.
        ordered: the indexes whose order can be checked, each with its table's name.
    """

    names: Sequence[TableName]
    tables: Sequence[Table]
    ordered: Sequence[tuple[TableName, Index]]

    @classmethod
    async def among(cls, reader: Reader, names: Sequence[TableName], node_user: str) -> SmallTables:
        """Choose the objects that seem small on one member, and that can be read without a lock."""
        tables = await describe_all(reader, names, node_user)
        small = {
            name: each for name, each in tables.items() if each.data_bytes <= MAX_BYTES and not each.locked
        }
        fitted = [
            (name, await index.fitted(reader)) for name, each in small.items() for index in all_indexes(each)
        ]
        return cls(
            names=[name for name in names if name in small or name not in tables],
            tables=[*small.values()],
            ordered=[(name, index) for name, index in fitted if index.key],
        )

    async def read(self, reader: Reader) -> frozenset[Contents]:
        """Return the objects that could be read whole from a frozen member, and release it."""
        queries = (table.first_checksum(MAX_ROWS, tag=place) for place, table in enumerate(self.tables))
        summed = await rows_of(reader, " UNION ALL ".join(queries)) if self.tables else []
        sums = {self.tables[int(place or 0)].name: (int(rows or 0), total) for place, rows, total in summed}
        indexes = await self._read_indexes(reader)
        disordered = await self._disordered(reader, {name for name in sums if 1 < sums[name][0] < MAX_ROWS})
        await reader.release()  # a snapshot does not cover definitions
        found = set()
        for name, definition in zip(self.names, await read_definitions(reader, self.names), strict=True):
            rows, checksum = sums.get(name, (0, None))
            is_whole = rows < MAX_ROWS and name not in disordered
            if definition is not None and (name in sums or definition.is_view) and is_whole:
                found.add(
                    Contents(
                        name=name,
                        definition=comparable(definition),
                        rows=rows,
                        checksum=checksum,
                        indexes=frozenset(indexes.get(name, ())),
                    )
                )
        return frozenset(found)

    async def _read_indexes(self, reader: Reader) -> dict[TableName, list[Row]]:
        """Return the checksums of each table's secondary indexes; `Index.checksum` explains the time zone."""
        indexes = [(table.name, index) for table in self.tables for index in indexes_of(table)]
        queries = (index.first_checksum(MAX_ROWS, tag=place) for place, (_, index) in enumerate(indexes))
        found: dict[TableName, list[Row]] = {}
        if indexes:
            for row in await rows_of(reader, f"{IN_GLOBAL_ZONE} {' UNION ALL '.join(queries)}"):
                name, _ = indexes[int(row[0] or 0)]
                found.setdefault(name, []).append(row)
        return found

    async def _disordered(self, reader: Reader, among: Set[TableName]) -> set[TableName]:
        """Return those of some tables that seem to have an index out of order."""
        queries = [
            f"({index.first_disorder('TRUE', tag=place)})"
            for place, (name, index) in enumerate(self.ordered)
            if name in among
        ]
        found = await rows_of(reader, " UNION ALL ".join(queries)) if queries else []
        return {self.ordered[int(place or 0)][0] for place, _ in found}


def equal_in(results: Iterable[frozenset[Contents] | int]) -> dict[TableName, int]:
    """Return the objects that are equal on all members, with their numbers of rows; an int is an error."""
    found = [frozenset() if isinstance(each, int) else each for each in results]
    return {each.name: each.rows for each in frozenset.intersection(*found)}
