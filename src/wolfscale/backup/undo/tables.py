"""This module reads the definitions that an undo needs, and refuses the tables on which none is exact."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Final, NamedTuple

from wolfscale.backup.undo.errors import Inexact, UndoFailed, Unlogged
from wolfscale.backup.undo.foreign_keys import ForeignKey, ForeignKeys, Key
from wolfscale.mysql.binlog import rows
from wolfscale.mysql.binlog.values import Format, literal_format
from wolfscale.mysql.catalog import Catalog, IndexPart, TableColumn, is_table
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.literals import identifier, literal
from wolfscale.mysql.names import find_name, folded
from wolfscale.replication.mariadb.schema import INSTALLED_SCHEMAS, SCHEMA

Columns = frozenset[int]
"""The columns of a table are numbered from 0."""

OF_USERS: Final = "table_schema NOT IN ({})".format(
    ", ".join(map(literal, sorted({*INSTALLED_SCHEMAS, SCHEMA, "information_schema"})))
)
"""This condition on information_schema leaves out the tables of MariaDB and of the nodes."""

_CASCADING: Final = ("CASCADE", "SET NULL")


class Cascade(NamedTuple):
    """An update may give a key that a table's rows need to other rows, without logging those.

    Attributes:
        source: the updated columns.
        source_columns: the same by their numbers; none if their table is gone.
        columns: the table's columns to which these correspond.
        reference: the table's end of a foreign key, if the key is that parent's; None for its primary key.
    """

    source: Key
    source_columns: Mapping[int, TableColumn]
    columns: Sequence[int]
    reference: Key | None


@dataclass(frozen=True, kw_only=True)
class Table:
    """A table has rows that are to be undone.

    Attributes:
        name: the table's name.
        table_map: its Table_map event.
        columns: its columns; an image may have more, which hold the hashes of long unique keys.
        unique_keys: those by which the server can find a value, by name.
        foreign_keys: those in which it is the parent or the child.
        parents: the keys to which it refers, each with its columns by their numbers in the parent.
        cascades: the updates that may reach its primary key, or one of those.
        expressions: its CHECK constraints.
        kept: the columns that keep a later value.
    """

    name: TableName
    table_map: bytes
    columns: Sequence[TableColumn]
    unique_keys: Mapping[str, Key]
    foreign_keys: Sequence[ForeignKey]
    parents: Mapping[Key, Mapping[int, TableColumn]]
    cascades: Sequence[Cascade]
    expressions: Sequence[str]
    kept: Columns

    @cached_property
    def layout(self) -> rows.Table:
        """Return the table as the log describes it."""
        return rows.table_of(self.table_map)

    @cached_property
    def formats(self) -> list[Format]:
        """Return the function that writes each column's values as SQL."""
        return list(map(literal_format, self.columns, self.layout.metadata, strict=False))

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
        ends = (end for each in self.foreign_keys for end in (each.parent, each.child))
        own = (key for key in (*self.unique_keys.values(), *ends) if key.table == self.name)
        return {key: list(_key_columns(key, self.columns)) for key in own}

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

    def some_columns(self, numbers: Iterable[int]) -> dict[int, TableColumn]:
        """Return columns by their numbers, in the given order."""
        return {number: self.columns[number] for number in numbers}

    def may_be_equal(self, image: rows.Image, one: Key, other: Key) -> bool:
        """Return whether a row may have the same value in two keys; only the server knows a collation."""
        return all(
            None not in (image[n], image[m]) and (self.columns[n].collation or image[n] == image[m])
            for n, m in zip(self.keys[one], self.keys[other], strict=True)
        )

    def overwritten(self, changed: Iterable[int], guarded: Columns) -> str:
        """Return why a later change of some columns conflicts with a step, or "" if it does not."""
        names = [self.columns[n].name for n in sorted(changed) if n in guarded or n in self.primary]
        return f"was changed later, in {', '.join(names)}" if names else ""

    def differing(self, one: rows.Image, other: rows.Image) -> Columns:
        """Return the ordinary columns in which two images differ."""
        return frozenset(number for number in self.ordinary if one[number] != other[number])

    def guarded_by(self, changed: Columns) -> Columns:
        """Return the columns that must be as an update has left them, if it is to be undone.

        Rows events are not checked against CHECK constraints, and carry the values of generated columns. So
        old and new values are never mixed within one expression (MARIADB.md, 42.2).
        """
        guarded = (changed - self.automatic or changed) - self.kept
        while more := [each for each in self._groups if each & (changed | guarded) and each - guarded]:
            guarded = guarded.union(*more)
        return guarded

    def check_update(self, before: rows.Image, after: rows.Image, unlogged: Collection[int]) -> None:
        """Raise `Inexact` if an update may have cascaded, also from a generated column."""
        for key in self.children:
            columns = self.keys[key.parent]
            if key.cascades_updates and any(n in unlogged or before[n] != after[n] for n in columns):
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
        return Unlogged(
            f"such changes of {self.name} cascade to {key.child.table}, and the log does not have the rows "
            "that a cascade changes"
        )


async def read_foreign_keys(catalog: Catalog) -> ForeignKeys:
    """Return the foreign keys of all tables."""
    name, pairs = "constraint_schema, table_name, constraint_name", dict[tuple[str, ...], list[list[str]]]()
    for row in await _rows(
        catalog,
        f"{name}, referenced_column_name, column_name",
        "key_column_usage",
        "referenced_column_name IS NOT NULL ORDER BY ordinal_position",
    ):
        pairs.setdefault(tuple(row[:3]), []).append(row[3:])
    found = []
    fields = f"{name}, unique_constraint_schema, referenced_table_name, delete_rule, update_rule"
    for *names, on_delete, on_update in await _rows(catalog, fields, "referential_constraints", "TRUE"):
        if own := pairs.get(tuple(names[:3])):  # DDL may have come between the two queries
            above, below = zip(*own, strict=True)
            ends = Key(TableName(*names[3:]), above), Key(TableName(*names[:2]), below)
            found.append(ForeignKey(*ends, on_delete in _CASCADING, on_update in _CASCADING))
    return ForeignKeys(found)


async def of_other_engines(catalog: Catalog) -> list[TableName]:
    """Return the users' tables whose changes are no part of a transaction."""
    return sorted(await catalog.names(f"{OF_USERS} AND engine <> 'InnoDB' AND table_type <> 'SEQUENCE'"))


async def describe(
    catalog: Catalog, table_maps: Mapping[TableName, bytes], kept: Sequence[str]
) -> list[Table]:
    """Return the tables of some Table_map events as they are now, without sequences.

    Raises:
        Inexact: a table is gone, keyless, versioned or not InnoDB.
        UndoFailed: none of them has a column that `kept` names.
    """
    names = list(table_maps)
    statuses, indexes = await catalog.tables(names), await catalog.indexes(names)
    foreign_keys, tables = await read_foreign_keys(catalog), []
    columns = await catalog.columns(list(set(names).union(*map(foreign_keys.ancestors, names))))
    for text in kept:
        if names and not any(_named(text, name, columns[name]) for name in names):
            raise UndoFailed(f"no table that the transactions have changed has the column {text}")
    for name in names:
        if (status := statuses.get(name)) is None:
            raise Inexact(f"the table {name} no longer exists")
        if status.type == "SEQUENCE":
            continue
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
            foreign_keys=foreign_keys.of(name),
            parents={
                parent: _key_columns(parent, columns[parent.table])
                for parent, *_ in foreign_keys.above(name)
                if columns[parent.table]
            },
            cascades=list(_cascades(name, foreign_keys, columns)),
            expressions=[clause for (clause,) in checks],
            kept=frozenset().union(*(_named(text, name, columns[name]) for text in kept)),
        )
        tables.append(table)
    return tables


def _named(text: str, table: TableName, columns: Sequence[TableColumn]) -> Columns:
    """Return the column that a name means, with or without its table and that table's database."""
    wanted, prefixes = folded(text.replace("`", "")), ("", f"{table.name}.", f"{table}.")
    return frozenset(
        number
        for number, column in enumerate(columns)
        if any(folded(prefix + column.name) == wanted for prefix in prefixes)
    )


def _key_columns(key: Key, columns: Sequence[TableColumn]) -> dict[int, TableColumn]:
    numbers = {column.name: number for number, column in enumerate(columns)}
    return {(n := numbers[find_name(name, numbers) or name]): columns[n] for name in key.columns}


def _unique_keys(name: TableName, parts: Sequence[IndexPart]) -> Iterator[tuple[str, Key]]:
    usable = [part for part in parts if part.is_unique and part.type != "HASH" and not part.is_ignored]
    for key in dict.fromkeys(part.key for part in usable):
        columns, prefixes = zip(
            *((each.column, each.prefix) for each in usable if each.key == key), strict=True
        )
        yield key, Key(name, columns, prefixes if any(prefixes) else ())


def _cascades(
    name: TableName, foreign_keys: ForeignKeys, columns: Mapping[TableName, Sequence[TableColumn]]
) -> Iterator[Cascade]:
    primary = Key(name, tuple(column.name for column in columns[name] if column.is_primary))
    for key, reference in [(primary, None), *(each[:2] for each in foreign_keys.above(name))]:
        own = list(_key_columns(reference or primary, columns[name]))
        for source, places in foreign_keys.origins(key):
            of_source = _key_columns(source, columns[source.table]) if columns[source.table] else {}
            yield Cascade(source, of_source, [own[place] for place in places], reference)


async def _rows(catalog: Catalog, fields: str, view: str, condition: str) -> list[list[str]]:
    result = await catalog.query(f"SELECT {fields} FROM information_schema.{view} WHERE {condition}")
    return [[value or "" for value in row] for row in result.rows]
