"""These functions build a write's statement from known columns only, and bind every value."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from wolfscale.api.data.tables import Table, TableColumn, UniqueKey
from wolfscale.api.data.values import ValueRefused, to_parameter
from wolfscale.api.data.write_models import Delete, Insert, Update
from wolfscale.api.problems import Problem
from wolfscale.mysql.binary import Parameter
from wolfscale.mysql.literals import identifier
from wolfscale.mysql.names import folded

OWN_SCHEMA = "wolfscale"
SYSTEM_SCHEMAS = frozenset({"mysql", "sys", "performance_schema", "information_schema", OWN_SCHEMA})
"""These databases belong to the servers and the cluster, and cannot be changed over HTTP."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RowStatement:
    """A row statement is one INSERT, UPDATE or DELETE with its bound values.

    Attributes:
        sql: the statement, with a `?` for each value.
        parameters: the values to bind.
        id: the new row's id, if it is known in advance.
    """

    sql: str
    parameters: tuple[Parameter, ...]
    id: int | None = None


def refuse_system_schema(name: str, field: str) -> None:
    """Raise a 403 problem if a database belongs to the server or to the cluster."""
    if folded(name) in SYSTEM_SCHEMAS:
        raise Problem(
            403,
            "system_database",
            f"the database {name} is a system schema, which cannot be changed over HTTP",
            field=field,
        )


def missing_key(table: Table, insert: Insert) -> TableColumn | None:
    """Return the primary key column that needs a snowflake id in this insert, or None."""
    key = table.primary
    if key is None or len(key.columns) != 1:
        return None
    column = table.column(key.columns[0])
    given = [table.column(name) for name in insert.values]
    if column is None or not column.takes_snowflake or column in given:
        return None
    return column


def insert_statement(table: Table, insert: Insert, field: str, snowflake: int | None = None) -> RowStatement:
    """Build the INSERT statement for one row.

    Args:
        table: the table's current definition.
        insert: the requested insert.
        field: the prefix of field names in errors, e.g. `writes.3.`.
        snowflake: the id for the column that `missing_key` returns.

    Raises:
        Problem: 422, naming the field that is wrong.
    """
    values = _parameters(table, insert.values, f"{field}values")
    if snowflake is not None:
        column = missing_key(table, insert)
        assert column is not None
        values[column.name] = snowflake
    names = ", ".join(identifier(name) for name in values)
    marks = ", ".join("?" * len(values))
    return RowStatement(
        sql=f"INSERT INTO {table.quoted} ({names}) VALUES ({marks})",
        parameters=tuple(values.values()),
        id=snowflake if snowflake is not None else _sent_id(table, values),
    )


def update_statement(table: Table, update: Update, field: str) -> RowStatement:
    """Build the UPDATE statement for one row; arguments and errors are as for `insert_statement`."""
    values = _parameters(table, update.set, f"{field}set")
    condition, key = _where(table, update.where_key, f"{field}where_key")
    assignments = ", ".join(f"{identifier(name)} = ?" for name in values)
    return RowStatement(
        sql=f"UPDATE {table.quoted} SET {assignments} WHERE {condition}",
        parameters=(*values.values(), *key),
    )


def delete_statement(table: Table, delete: Delete, field: str) -> RowStatement:
    """Build the DELETE statement for one row; arguments and errors are as for `insert_statement`."""
    condition, key = _where(table, delete.where_key, f"{field}where_key")
    return RowStatement(sql=f"DELETE FROM {table.quoted} WHERE {condition}", parameters=key)


def _sent_id(table: Table, values: Mapping[str, Parameter]) -> int | None:
    key = table.primary
    if key is None or len(key.columns) != 1:
        return None
    sent = values.get(key.columns[0])
    return sent if isinstance(sent, int) else None


def _parameters(table: Table, values: Mapping[str, Any], field: str) -> dict[str, Parameter]:
    """Convert a request's values into bound parameters, keyed by the columns' defined names."""
    found: dict[str, Parameter] = {}
    for name, value in values.items():
        column = _column(table, name, field)
        where = f"{field}.{name}"
        if column.name in found:
            raise Problem(422, "duplicate_column", f"the column {column.name} is given twice", field=where)
        if column.generated:
            raise Problem(
                422,
                "generated_column",
                f"{table.label}.{column.name} is computed by the server: leave it out",
                field=where,
            )
        found[column.name] = _convert(table, column, value, where)
    return found


def _column(table: Table, name: str, field: str) -> TableColumn:
    column = table.column(name)
    if column is None:
        shown = name if len(name) <= 64 else f"{name[:64]}..."
        raise Problem(
            422,
            "unknown_column",
            f"the table {table.label} has no column {shown!r}; it has {', '.join(_names(table))}",
            field=f"{field}.{name}",
        )
    return column


def _names(table: Table) -> list[str]:
    return [column.name for column in table.columns.values()]


def _convert(table: Table, column: TableColumn, value: Any, field: str) -> Parameter:
    try:
        return to_parameter(column, value)
    except ValueRefused as error:
        raise Problem(422, "wrong_type", f"{table.label}.{column.name}: {error}", field=field) from error


def _where(table: Table, where: Mapping[str, Any], field: str) -> tuple[str, tuple[Parameter, ...]]:
    """Return a WHERE condition on one whole unique key, and its parameters."""
    given: dict[str, Parameter] = {}
    for name, value in where.items():
        column = _column(table, name, field)
        if column.name in given:
            raise Problem(
                422, "duplicate_column", f"the column {column.name} is given twice", field=f"{field}.{name}"
            )
        if value is None:
            raise Problem(
                422,
                "null_in_key",
                f"{table.label}.{column.name} is null in where_key: a null value does not identify a row",
                field=f"{field}.{name}",
            )
        given[column.name] = _convert(table, column, value, f"{field}.{name}")
    if not any(set(key.columns) == set(given) for key in table.keys):
        raise _no_key(table, set(given), field)
    condition = " AND ".join(f"{identifier(name)} = ?" for name in given)
    return condition, tuple(given.values())


def _no_key(table: Table, given: set[str], field: str) -> Problem:
    if not table.keys:
        return Problem(
            422,
            "no_key",
            f"the table {table.label} has no primary or unique key, so a row cannot be identified: change "
            "it through the MySQL port",
            field=field,
        )
    keys = "; or ".join(", ".join(key.columns) for key in table.keys)
    nearest = max(table.keys, key=lambda key: (len(given & set(key.columns)), -len(key.columns)))
    return Problem(
        422,
        "no_whole_key",
        f"where_key must hold one whole key of {table.label} and nothing else: {keys}",
        field=f"{field}.{_offender(nearest, given)}",
    )


def _offender(key: UniqueKey, given: set[str]) -> str:
    """Return a column of the key that was not given, or else a given column that is not in the key."""
    missing = [name for name in key.columns if name not in given]
    return missing[0] if missing else min(given - set(key.columns))
