"""This module reads the definitions that an undo needs, and refuses the tables on which none is exact."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Final, NamedTuple

from wolfscale.mysql.binlog import rows
from wolfscale.mysql.binlog.values import Format, literal_format
from wolfscale.mysql.catalog import Catalog, IndexPart, TableColumn, is_table
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.literals import identifier, literal
from wolfscale.mysql.names import find_name, folded
from wolfscale.undo.errors import Inexact

Columns = frozenset[int]
"""The columns of a table are numbered from 0."""

_CASCADING: Final = ("CASCADE", "SET NULL")


class Key(NamedTuple):
    """An index of a table begins with these columns; `prefixes` has their lengths if it cuts any short."""

    table: TableName
    columns: tuple[str, ...]
    prefixes: tuple[int, ...] = ()


class ForeignKey(NamedTuple):
    """A foreign key may change the child's rows when the parent's are deleted, or updated."""

    parent: Key
    child: Key
    cascades_deletes: bool
    cascades_updates: bool


@dataclass(frozen=True, kw_only=True)
class Table:
    """A table has rows that are to be undone.

    Attributes:
        name: the table's name.
        table_map: its Table_map event.
        columns: its columns; an image may have more, which hold the hashes of long unique keys.
        unique_keys: those by which the server can find a value, by name.
        foreign_keys: those in which it is the parent or the child.
        expressions: its CHECK constraints.
    """

    name: TableName
    table_map: bytes
    columns: Sequence[TableColumn]
    unique_keys: Mapping[str, Key]
    foreign_keys: Sequence[ForeignKey]
    expressions: Sequence[str]

    @cached_property
    def layout(self) -> rows.Table:
        """Return the table as the log describes it."""
        return rows.table_of(self.table_map)

    @cached_property
    def formats(self) -> list[Format]:
        """Return the function that writes each column's values as SQL."""
        return list(map(literal_format, self.columns, self.layout.metadata))

    @cached_property
    def primary(self) -> list[int]:
        """Return the columns of the primary key."""
        return [number for number, column in enumerate(self.columns) if column.is_primary]

    @cached_property
    def ordinary(self) -> Columns:
        """Return the columns that are not generated."""
        return frozenset(number for number, column in enumerate(self.columns) if not column.expression)

    @cached_property
    def automatic(self) -> Columns:
        """Return the columns with ON UPDATE CURRENT_TIMESTAMP."""
        return frozenset(number for number, each in enumerate(self.columns) if "on update" in each.extra)

    @cached_property
    def children(self) -> list[ForeignKey]:
        """Return the foreign keys in which the table is the parent."""
        return [each for each in self.foreign_keys if each.parent.table == self.name]

    @cached_property
    def keys(self) -> dict[Key, list[int]]:
        """Return the table's unique keys and its ends of foreign keys, each with its columns."""
        numbers = {column.name: number for number, column in enumerate(self.columns)}
        ends = (end for each in self.foreign_keys for end in (each.parent, each.child))
        own = (key for key in (*self.unique_keys.values(), *ends) if key.table == self.name)
        return {key: [numbers[find_name(name, numbers) or name] for name in key.columns] for key in own}

    @cached_property
    def _groups(self) -> list[Columns]:
        """Return the sets of columns that a key, a CHECK or a generated column ties together."""
        names = [folded(identifier(column.name)) for column in self.columns]
        generated = (identifier(each.name) + each.expression for each in self.columns if each.expression)
        used = (
            [number for number, name in enumerate(names) if name in folded(text)]
            for text in (*self.expressions, *generated)
        )
        tied = (each for each in used if len(each) > 1)
        # A key guards even a lone automatic timestamp, since `keys.py` counts on its logged value.
        return [frozenset(group) for group in (*self.keys.values(), *tied)]

    def differing(self, one: rows.Image, other: rows.Image) -> Columns:
        """Return the ordinary columns in which two images differ."""
        return frozenset(number for number in self.ordinary if one[number] != other[number])

    def guarded_by(self, changed: Columns) -> Columns:
        """Return the columns that must be as an update has left them, if it is to be undone.

        Rows events are not checked against CHECK constraints, and carry the values of generated columns. So
        old and new values are never mixed within one expression (MARIADB.md, 42.2).
        """
        guarded = changed - self.automatic or changed
        while more := [each for each in self._groups if each & (changed | guarded) and each - guarded]:
            guarded = guarded.union(*more)
        return guarded

    def check_update(self, changed: Columns) -> None:
        """Raise `Inexact` if an update of these columns may have cascaded."""
        for key in self.children:
            if key.cascades_updates and changed.intersection(self.keys[key.parent]):
                raise self._cascading(key)

    def check_deletion(self) -> None:
        """Raise `Inexact` if the deletion of a row may have cascaded."""
        for key in self.children:
            if key.cascades_deletes:
                raise self._cascading(key)

    def check_insertion(self, unlogged: Collection[int]) -> None:
        """Raise `Inexact` if an inserted row lacks the values by which a cascade would find its children."""
        for key in self.children:
            if key.cascades_deletes and any(each in unlogged for each in self.keys[key.parent]):
                raise Inexact(
                    f"the log lacks the generated column of {self.name} to which {key.child.table} refers"
                )

    def _cascading(self, key: ForeignKey) -> Inexact:
        return Inexact(
            f"such changes of {self.name} cascade to {key.child.table}, and the log does not have the rows "
            "that a cascade changes"
        )


async def describe(catalog: Catalog, table_maps: Mapping[TableName, bytes]) -> list[Table]:
    """Return the tables of some Table_map events, as they are now.

    Raises:
        Inexact: a table is gone, keyless, versioned or not InnoDB.
    """
    names = list(table_maps)
    statuses, columns = await catalog.tables(names), await catalog.columns(names)
    indexes, foreign_keys, tables = await catalog.indexes(names), await _foreign_keys(catalog, names), []
    for name in names:
        if (status := statuses.get(name)) is None:
            raise Inexact(f"the table {name} no longer exists")
        if status.engine != "InnoDB":
            raise Inexact(f"{name} has the engine {status.engine}, not InnoDB")
        if status.type != "BASE TABLE":
            raise Inexact(f"{name} is a {status.type.lower()} table")
        if not any(column.is_primary for column in columns[name]):
            raise Inexact(f"{name} has no primary key")
        checks = await _rows(
            catalog, "check_clause", "check_constraints", is_table(name, "constraint_schema")
        )
        table = Table(
            name=name,
            table_map=table_maps[name],
            columns=columns[name],
            unique_keys=dict(_unique_keys(name, indexes[name])),
            foreign_keys=[each for each in foreign_keys if name in (each.parent.table, each.child.table)],
            expressions=[clause for (clause,) in checks],
        )
        tables.append(table)
    return tables


def _unique_keys(name: TableName, parts: Sequence[IndexPart]) -> Iterator[tuple[str, Key]]:
    usable = [part for part in parts if part.is_unique and part.type != "HASH" and not part.is_ignored]
    for key in dict.fromkeys(part.key for part in usable):
        columns, prefixes = zip(
            *((each.column, each.prefix) for each in usable if each.key == key), strict=True
        )
        yield key, Key(name, columns, prefixes if any(prefixes) else ())


async def _foreign_keys(catalog: Catalog, names: Sequence[TableName]) -> list[ForeignKey]:
    """Return the foreign keys from and to some tables."""
    found = []
    fields = "unique_constraint_schema, referenced_table_name, constraint_schema, table_name, constraint_name"
    for *ends, constraint, on_delete, on_update in await _rows(
        catalog, f"{fields}, delete_rule, update_rule", "referential_constraints", "TRUE"
    ):
        parent, child = TableName(*ends[:2]), TableName(*ends[2:])
        if parent in names or child in names:
            pairs = await _rows(
                catalog,
                "referenced_column_name, column_name",
                "key_column_usage",
                f"{is_table(child)} AND BINARY constraint_name = {literal(constraint)} "
                "AND referenced_column_name IS NOT NULL ORDER BY ordinal_position",
            )
            above, below = (tuple(pair[side] for pair in pairs) for side in (0, 1))
            rules = on_delete in _CASCADING, on_update in _CASCADING
            found.append(ForeignKey(Key(parent, above), Key(child, below), *rules))
    return found


async def _rows(catalog: Catalog, fields: str, view: str, condition: str) -> list[list[str]]:
    result = await catalog.query(f"SELECT {fields} FROM information_schema.{view} WHERE {condition}")
    return [[value or "" for value in row] for row in result.rows]
