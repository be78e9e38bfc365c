"""Small tables and views are compared many at a time, since reaching one position costs more than their rows.

That can only show them to be equal. An object with any other outcome is compared again by itself.
Members that have an index's entries in the same sequence cannot differ in whether it is in order, so no
query checks the order.
"""

from collections.abc import Hashable, Iterable, Sequence
from dataclasses import dataclass, replace

from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.client import Row
from wolfscale.replication.comparison.definitions import comparable, read_definitions
from wolfscale.replication.comparison.indexes import HASH_BYTES, Index, all_indexes
from wolfscale.replication.comparison.reader import Reader, rows_of
from wolfscale.replication.comparison.rows import Table, describe_all

MAX_OBJECTS = 64
MAX_BYTES = 128 << 10
MAX_ROWS = 1000
"""No more rows of a table are read than this, since the server's estimate of its size may be old."""

_FOR_ROWS = f"group_concat_max_len={MAX_ROWS * HASH_BYTES}"
_FOR_INDEXES = f"{_FOR_ROWS}, time_zone=DEFAULT"
"""`Index.checksum` explains the time zone."""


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
        of_rows: the query for the checksums of their rows.
        indexed: the table of each secondary index.
        of_indexes: the query for the checksums of these indexes.
    """

    names: Sequence[TableName]
    tables: Sequence[TableName]
    of_rows: str
    indexed: Sequence[TableName]
    of_indexes: str

    @classmethod
    async def among(cls, reader: Reader, names: Sequence[TableName], node_user: str) -> SmallTables:
        """Choose the objects that seem small on one member, and that can be read without a lock."""
        tables = await describe_all(reader, names, node_user)
        small = {
            name: each for name, each in tables.items() if each.data_bytes <= MAX_BYTES and not each.locked
        }
        indexes = {name: all_indexes(each) for name, each in small.items()}
        secondary = [(name, each) for name in small for each in indexes[name] if not each.is_clustered]
        return cls(
            names=[name for name in names if name in small or name not in tables],
            tables=[*small],
            of_rows=_checksums(_FOR_ROWS, (_rows(each, indexes[name]) for name, each in small.items())),
            indexed=[name for name, _ in secondary],
            of_indexes=_checksums(_FOR_INDEXES, (each for _, each in secondary)),
        )

    async def read(self, reader: Reader) -> frozenset[Contents]:
        """Return the objects that could be read whole from a frozen member, and release it."""
        summed = await rows_of(reader, self.of_rows) if self.tables else []
        sums = {self.tables[int(place or 0)]: (int(rows or 0), total) for place, rows, total in summed}
        indexes: dict[TableName, list[Row]] = {}
        for row in await rows_of(reader, self.of_indexes) if self.indexed else ():
            indexes.setdefault(self.indexed[int(row[0] or 0)], []).append(row)
        await reader.release()  # a snapshot does not cover definitions
        found = set()
        for name, definition in zip(self.names, await read_definitions(reader, self.names), strict=True):
            rows, checksum = sums.get(name, (0, None))
            if definition is not None and (name in sums or definition.is_view) and rows < MAX_ROWS:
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


def _rows(table: Table, indexes: Sequence[Index]) -> Table | Index:
    """Return what reads a table's rows: in the sequence of its clustered index, if it has one."""
    return next((replace(each, hash=table.hash) for each in indexes if each.is_clustered), table)


def _checksums(settings: str, sources: Iterable[Table | Index]) -> str:
    queries = (each.first_checksum(MAX_ROWS, tag=place) for place, each in enumerate(sources))
    return f"SET STATEMENT {settings} FOR {' UNION ALL '.join(queries)}"


def equal_in(results: Iterable[frozenset[Contents] | int]) -> dict[TableName, int]:
    """Return the objects that are equal on all members, with their numbers of rows; an int is an error."""
    found = [frozenset() if isinstance(each, int) else each for each in results]
    return {each.name: each.rows for each in frozenset.intersection(*found)}
