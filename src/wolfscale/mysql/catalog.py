"""The catalog reads tables with their columns, indexes and foreign keys from information_schema.

MariaDB opens only the tables that a query names by constants, so each query is about one database. It leaves
out what the account may not see, and what it cannot open.
"""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.client import Result, Row
from wolfscale.mysql.literals import literal

Query = Callable[[str], Awaitable[Result]]

_NAMED_BY = {"triggers": ("event_object_schema", "event_object_table")}


class TableStatus(NamedTuple):
    """A table has a type, such as BASE TABLE, and estimated sizes. It has no engine if it does not open."""

    type: str
    engine: str
    data_bytes: int
    rows: int
    row_bytes: int


class TableColumn(NamedTuple):
    """A column has a type such as `char`, a full type such as `char(4)`, and an expression if generated.

    `year(2)` counts as a type of its own, since it shows less than it stores. NULL counts as a default.
    """

    name: str
    type: str
    full_type: str
    collation: str
    extra: str
    expression: str
    max_characters: int
    max_bytes: int
    is_primary: bool
    is_nullable: bool
    has_default: bool


class IndexPart(NamedTuple):
    """A part is one column of the index named `key`; `prefix` is 0 if the index has the whole value."""

    key: str
    column: str
    type: str
    prefix: int
    is_unique: bool
    is_nullable: bool
    is_descending: bool
    is_ignored: bool


class ForeignKey(NamedTuple):
    """The rows of the child refer to those of the parent, which need not exist."""

    parent: TableName
    child: TableName


def is_table(table: tuple[str, str], schema_column: str = "table_schema") -> str:
    """Return the condition with which a query of information_schema looks at this table alone."""
    return f"{schema_column} = {literal(table[0])} AND table_name = {literal(table[1])}"


@dataclass(frozen=True, slots=True)
class Catalog:
    """A catalog asks MariaDB or MySQL 8, in a session whose results are UTF-8 or binary.

    Its methods take whole databases by their names, or single tables.
    """

    query: Query

    async def names(self, condition: str) -> list[TableName]:
        """Return the tables and views that meet a condition; only that condition may have to open them."""
        sql = f"SELECT table_schema, table_name FROM information_schema.tables WHERE {condition}"
        return [TableName(*row) for row in await self._texts(sql)]

    async def tables(self, of: Sequence[str] | Sequence[TableName]) -> dict[TableName, TableStatus]:
        """Return the status of the tables, views and sequences that exist."""
        found = await self._rows(of, "tables", "table_type, engine, data_length, table_rows, avg_row_length")
        return {
            name: TableStatus(kind, engine, *(int(size or 0) for size in sizes))
            for name, (kind, engine, *sizes) in found
        }

    async def columns(self, of: Sequence[TableName]) -> dict[TableName, list[TableColumn]]:
        """Return each table's columns in their order."""
        fields = (
            "column_name, IF(column_type = 'year(2)', column_type, data_type), column_type, collation_name, "
            "extra, generation_expression, character_maximum_length, character_octet_length, "
            "column_key = 'PRI', is_nullable = 'YES', is_nullable = 'YES' OR column_default IS NOT NULL"
        )
        found: dict[TableName, list[TableColumn]] = {name: [] for name in of}
        for name, row in await self._rows(of, "columns", fields, "ordinal_position"):
            length, size, *flags = (int(each or 0) for each in row[-5:])
            found[name].append(TableColumn._make([*row[:-5], length, size, *map(bool, flags)]))
        return found

    async def indexes(self, of: Sequence[TableName]) -> dict[TableName, list[IndexPart]]:
        """Return the parts of each table's indexes in order: the primary key, unique keys, and the others."""
        fields = (
            "index_name, column_name, index_type, sub_part, NOT non_unique, nullable = 'YES', "
            "collation = 'D', FALSE /*M!100600 OR ignored = 'YES' */"
        )
        order = "index_name <> 'PRIMARY', non_unique, index_name, seq_in_index"
        found: dict[TableName, list[IndexPart]] = {name: [] for name in of}
        for name, (index, column, kind, prefix, *flags) in await self._rows(of, "statistics", fields, order):
            found[name].append(IndexPart(index, column, kind, int(prefix or 0), *(f == "1" for f in flags)))
        return found

    async def foreign_keys(self, of: Sequence[str] | Sequence[TableName]) -> set[ForeignKey]:
        """Return the foreign keys of these children, whatever their rules."""
        found = await self._rows(of, "key_column_usage", "referenced_table_schema, referenced_table_name")
        return {ForeignKey(TableName(*parent), child) for child, parent in found if any(parent)}

    async def cascades(self, child: TableName | None = None) -> set[ForeignKey]:
        """Return the foreign keys that change the rows of a table, or of any; the binlog lacks such rows.

        MariaDB shows the rules only to an account that has more than SELECT on the tables.
        """
        rows = await self._texts(
            "SELECT unique_constraint_schema, referenced_table_name, constraint_schema, table_name "
            "FROM information_schema.referential_constraints "
            f"WHERE {is_table(child, 'constraint_schema') if child else 'TRUE'} "
            "AND (update_rule IN ('CASCADE', 'SET NULL') OR delete_rule IN ('CASCADE', 'SET NULL'))"
        )
        return {ForeignKey(TableName(*row[:2]), TableName(*row[2:])) for row in rows}

    async def triggers(self, of: Sequence[TableName]) -> dict[TableName, tuple[Row, ...]]:
        """Return the name and the attributes of each table's triggers, in their order of execution."""
        fields = (
            "trigger_name, action_timing, event_manipulation, action_statement, sql_mode, definer, "
            "collation_connection"
        )
        found = await self._rows(of, "triggers", fields, "event_manipulation, action_timing, action_order")
        return {name: tuple(tuple(row) for table, row in found if table == name) for name in of}

    async def _rows(
        self, of: Sequence[str | TableName], view: str, fields: str, order: str = "NULL"
    ) -> list[tuple[TableName, list[str]]]:
        """Return the rows that a view of information_schema has for some tables, each with its table."""
        schema, table = _NAMED_BY.get(view, ("table_schema", "table_name"))
        found = []
        for database in dict.fromkeys(each if isinstance(each, str) else each.schema for each in of):
            names = [each.name for each in of if isinstance(each, TableName) and each.schema == database]
            among = f"AND {table} IN ({', '.join(map(literal, names))})" if names else ""
            for name, *row in await self._texts(
                f"SELECT {table}, {fields} FROM information_schema.{view} "
                f"WHERE {schema} = {literal(database)} {among} ORDER BY {order}"
            ):
                # The server ignores case and accents in a list. It looks one name up as a statement would.
                if len(names) < 2 or name in names:
                    found.append((TableName(database, names[0] if len(names) == 1 else name), row))
        return found

    async def _texts(self, sql: str) -> list[list[str]]:
        return [[value or "" for value in row] for row in (await self.query(sql)).rows]
