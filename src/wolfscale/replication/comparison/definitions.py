"""This module lists a server's databases, tables, views and sequences, and reads their definitions.

Stored routines, events and accounts are rows of tables in the schema `mysql`, and are compared as rows.
"""

import re
from dataclasses import dataclass

from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.client import Row
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.literals import literal
from wolfscale.replication.comparison.reader import Reader, quoted, rows_of
from wolfscale.replication.recovery.scope import SYSTEM_SCHEMA

PROGRAM_TABLES = (TableName(SYSTEM_SCHEMA, "event"), TableName(SYSTEM_SCHEMA, "proc"))
STATEMENT_TABLES = frozenset(
    {*PROGRAM_TABLES}
    | {
        TableName(SYSTEM_SCHEMA, name)
        for name in (
            "global_priv",
            "db",
            "tables_priv",
            "columns_priv",
            "procs_priv",
            "proxies_priv",
            "roles_mapping",
            "func",
            "servers",
        )
    }
)
"""Statements about accounts and stored programs change these tables without naming them."""

_SERVERS_OWN = (
    "schema_name IN ('information_schema', 'performance_schema', 'sys', 'lost+found') "
    "OR schema_name LIKE '#mysql50#%'"
)
_OWN_TABLES = re.compile(
    r"\w+_stats|\w+_log|help_\w+|gtid_slave_pos\w*|transaction_registry|plugin|user|password_reuse_check_history"
)
"""Each server fills these tables of the schema `mysql` for itself; `user` is a view."""
_MISSING = frozenset({Errno.NO_SUCH_TABLE, Errno.BAD_DB_ERROR})
_NEXT_ID = re.compile(r"(?m)(?<=^\) ENGINE=)(\w+) AUTO_INCREMENT=\d+")
"""The next id is higher on a server that has rolled an INSERT back."""
_SEARCH_INDEX = re.compile(r",\n  KEY `wolfscale_row_search` [^\n]*\)(?: USING BTREE)?")
"""A replica may have this index for a moment; see `lifecycle.row_searches`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Definition:
    """A definition is what SHOW CREATE shows of an object.

    Attributes:
        statement: the statement that creates the object.
        collation: a view's `collation_connection`; empty for other objects.
        triggers: a table's triggers in their order of execution, as information_schema lists them.
    """

    statement: str
    collation: str = ""
    triggers: tuple[Row, ...] = ()

    @property
    def is_view(self) -> bool:
        """Return whether the object is a view."""
        return bool(self.collation)

    @property
    def shape(self) -> tuple[str, str]:
        """Return the definition without its triggers, and without what may differ between equal servers."""
        return _SEARCH_INDEX.sub("", _NEXT_ID.sub(r"\1", self.statement)), self.collation


def comparable(definition: Definition | None) -> object:
    """Return a hashable value that is equal for equal definitions, and for two missing ones."""
    return None if definition is None else (definition.shape, definition.triggers)


async def list_objects(reader: Reader, only: TableName | None = None) -> set[TableName]:
    """Return the schemas and their tables, views and sequences: all, those of one schema, or one table."""
    listed = await rows_of(
        reader, f"SELECT schema_name FROM information_schema.schemata WHERE NOT ({_SERVERS_OWN})"
    )
    schemas = {row[0] or "" for row in listed}
    where = "TRUE" if only is None else f"table_schema = {literal(only.schema)}"
    tables = await rows_of(
        reader, f"SELECT table_schema, table_name FROM information_schema.tables WHERE {where}"
    )
    found = {TableName(schema, "") for schema in schemas} | {
        TableName(schema or "", name or "")
        for schema, name in tables
        if schema in schemas and not (schema == SYSTEM_SCHEMA and _OWN_TABLES.fullmatch(name or ""))
    }
    return {name for name in found if only in (None, name, TableName(name.schema, ""))}


async def read_definition(reader: Reader, name: TableName) -> Definition | None:
    """Return an object's present definition, or None if the server has no such object."""
    try:
        [shown] = await rows_of(reader, f"SHOW CREATE {'TABLE' if name.name else 'DATABASE'} {quoted(name)}")
    except ServerError as error:
        # Under LOCK TABLES, MariaDB gives the same error for a missing table as for one that is not locked.
        is_unlocked = error.errno == Errno.TABLE_NOT_LOCKED
        if error.errno in _MISSING or (is_unlocked and not await list_objects(reader, name)):
            return None
        raise
    statement = shown[1] or ""
    if len(shown) > 2 or not name.name:
        return Definition(statement=statement, collation=(shown[3] or "") if name.name else "")
    triggers = await rows_of(
        reader,
        "SELECT trigger_name, action_timing, event_manipulation, action_statement, sql_mode, definer, "
        "collation_connection FROM information_schema.triggers "
        f"WHERE event_object_schema = {literal(name.schema)} "
        f"AND event_object_table = {literal(name.name)} "
        "ORDER BY event_manipulation, action_timing, action_order",
    )
    return Definition(statement=statement, triggers=tuple(triggers))


async def cascades(reader: Reader) -> set[tuple[TableName, TableName]]:
    """Return the parent and the child of each foreign key that changes rows, which the log does not show."""
    rows = await rows_of(
        reader,
        "SELECT unique_constraint_schema, referenced_table_name, constraint_schema, table_name "
        "FROM information_schema.referential_constraints "
        "WHERE update_rule IN ('CASCADE', 'SET NULL') OR delete_rule IN ('CASCADE', 'SET NULL')",
    )
    names = [[part or "" for part in row] for row in rows]
    return {(TableName(*row[:2]), TableName(*row[2:])) for row in names}
