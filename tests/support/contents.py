"""This module compares servers: their rows, definitions and accounts."""

import re
from collections import defaultdict
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any

from wolfscale.mysql.literals import identifier

_SYSTEM = "('information_schema', 'performance_schema', 'mysql', 'sys')"
_OBJECTS = (
    "SELECT table_schema, table_name, table_type FROM information_schema.tables "
    f"WHERE table_schema NOT IN {_SYSTEM} ORDER BY 1, 2"
)
# A virtual column holds no data, and its expression is compared as part of the definition.
_COLUMNS = (
    "SELECT table_schema, table_name, column_name, data_type, is_generated = 'ALWAYS', "
    f"extra LIKE 'VIRTUAL%' FROM information_schema.columns WHERE table_schema NOT IN {_SYSTEM} "
    "ORDER BY ordinal_position"
)
# The grantor is left out: it gives no right to anybody, and MariaDB writes the client's address on the
# primary but the account's host on a replica ('app@localhost' and 'app@%').
_ACCOUNTS = {
    # Each server notes its own version beside the rights.
    "mysql.global_priv": "SELECT host, user, JSON_REMOVE(priv, '$.version_id') FROM mysql.global_priv",
    "mysql.tables_priv": "SELECT host, db, user, table_name, timestamp, table_priv, column_priv "
    "FROM mysql.tables_priv",
    "mysql.procs_priv": "SELECT host, db, user, routine_name, routine_type, proc_priv, timestamp "
    "FROM mysql.procs_priv",
}
_ACCOUNT_TABLES = (
    "db",
    "columns_priv",
    "proxies_priv",
    "roles_mapping",
    "func",
    "servers",
)
_DEFINITIONS = {
    "schemas": f"SELECT * FROM information_schema.schemata WHERE schema_name NOT IN {_SYSTEM}",
    "triggers": f"SELECT * FROM information_schema.triggers WHERE trigger_schema NOT IN {_SYSTEM}",
    "routines": "SELECT * FROM mysql.proc WHERE db <> 'sys'",
    # An event's status belongs to the server's role, and originator is the server id that made it so.
    "events": "SELECT db, name, body, definer, execute_at, interval_value, interval_field, created, starts, "
    "ends, on_completion, sql_mode, comment, time_zone, character_set_client, collation_connection, "
    "db_collation, body_utf8 FROM mysql.event",
    "prepared transactions": "XA RECOVER FORMAT = 'SQL'",
}

_AUTO_INCREMENT = re.compile(r" AUTO_INCREMENT=\d+")
"""Values that a rolled back statement took are taken on the primary only."""

Contents = dict[str, Any]

Run = Callable[[list[str]], Awaitable[Sequence[Sequence[tuple[Any, ...]]]]]
"""Such a function runs statements on one server, and returns the rows of each."""


async def contents(run: Run) -> Contents:
    """Return everything that must be the same on all servers, by label.

    A table has the labels "definition of `schema`.`name`" and "checksum of `schema`.`name`"; the checksum
    is None if the table cannot be read. Compare only contents that were read with the same driver.
    """
    objects, columns = await run([_OBJECTS, _COLUMNS])
    kinds = {_name(schema, table): kind for schema, table, kind in objects}
    by_rows = _checksums_by_rows(columns)
    statements = {f"definition of {name}": f"SHOW CREATE TABLE {name}" for name in kinds}
    for name, kind in kinds.items():
        if kind in {"BASE TABLE", "SEQUENCE"}:
            statements[f"checksum of {name}"] = by_rows.get(name, f"CHECKSUM TABLE {name} EXTENDED")
    statements |= {f"mysql.{name}": f"SELECT * FROM mysql.{name}" for name in _ACCOUNT_TABLES}
    statements |= _ACCOUNTS | _DEFINITIONS
    found: Contents = {}
    for label, rows in zip(statements, await run(list(statements.values())), strict=True):
        if label.startswith("definition"):
            found[label] = _AUTO_INCREMENT.sub("", rows[0][1])
        elif label.startswith("checksum"):
            found[label] = rows[0][1]
        else:
            found[label] = sorted(rows, key=repr)
    return found


def differences(found: Mapping[Any, Contents]) -> set[str]:
    """Return the labels whose values differ between the servers, or which one lacks or cannot read."""
    first, *others = found.values()
    return {
        label
        for label in set().union(*found.values())
        if first.get(label) is None or any(other.get(label) != first[label] for other in others)
    }


def _name(schema: str, table: str) -> str:
    return f"{identifier(schema)}.{identifier(table)}"


def _checksums_by_rows(columns: Sequence[tuple[Any, ...]]) -> dict[str, str]:
    """Return a query for each table with a generated column, where CHECKSUM TABLE varies on one server."""
    digests = defaultdict(list)
    wanted = set()
    for schema, table, column, data_type, is_generated, is_virtual in columns:
        name = _name(schema, table)
        if int(is_generated):
            wanted.add(name)
        if not int(is_virtual):
            # As text, a FLOAT has six digits only.
            value = f"CAST({identifier(column)} AS DOUBLE)" if data_type == "float" else identifier(column)
            digests[name].append(f"IFNULL(MD5({value}), 'NULL')")
    return {
        name: f"SELECT '', CONCAT(COUNT(*), ' rows, ', "
        f"IFNULL(SUM(CRC32(MD5(CONCAT_WS(',', '', {', '.join(digests[name])})))), 0)) FROM {name}"
        for name in wanted
    }
