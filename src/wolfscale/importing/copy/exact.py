"""This module puts back what SHOW CREATE TABLE loses of constants (MARIADB.md, 38.1).

It rounds the default of a FLOAT, and shows `?` for characters beyond utf8mb3 in defaults, ENUM and SET.
"""

import re
from dataclasses import replace

from wolfscale.importing.copy.catalog import Definition, Kind, Name
from wolfscale.importing.errors import ImportFailed
from wolfscale.importing.source import is_mysql
from wolfscale.mysql.catalog import Catalog
from wolfscale.mysql.client import Connection
from wolfscale.mysql.literals import identifier, literal

_STRING = r"'(?:[^'\\]|\\.|'')*+'"
_DEFAULT = rf"(?:[\w ]*? DEFAULT ({_STRING}|-?\d[\d.e+-]*)(?=[ ,\n]))?"


async def made_exact(connection: Connection, definition: Definition) -> Definition:
    """Return a definition whose constants are those that the source has stored.

    The source does not tell the default of a NOT NULL column while its table is empty.

    Raises:
        ImportFailed: MySQL hides a member of an ENUM or a SET that rows have.
    """
    table, text = definition.name, definition.statement
    if table.kind is not Kind.TABLE or not ("?" in text or "` float" in text):
        return definition
    for listed in (await Catalog(connection.query).columns([table.table]))[table.table]:
        column, kind, shown = identifier(listed.name), listed.type, listed.full_type
        found = re.search(f"\n  {re.escape(column)} ({re.escape(shown)}){_DEFAULT}", text)
        if not (found and (kind == "float" or listed.collation)):
            continue
        if found[2] and (kind == "float" or "?" in found[2]):
            form = "CAST(DEFAULT({}) AS DOUBLE)" if kind == "float" else "CONVERT(DEFAULT({}) USING utf8mb4)"
            rows = f"(SELECT 1) AS one LEFT JOIN {table.quoted} AS t ON TRUE LIMIT 1"
            default = await connection.value(f"SELECT {form.format(f't.{column}')} FROM {rows}")
            if default is not None:
                text = text[: found.start(2)] + literal(default) + text[found.end(2) :]
        if "?" in shown:
            members = [
                await _member(connection, table, column, 1 << index if kind == "set" else index + 1) or each
                if "?" in each
                else each
                for index, each in enumerate(re.findall(_STRING, shown))
            ]
            text = f"{text[: found.start(1)]}{kind}({','.join(members)}){text[found.end(1) :]}"
    return replace(definition, statement=text)


async def _member(connection: Connection, table: Name, column: str, number: int) -> str | None:
    """Return the member of an ENUM or a SET as a literal, or None if the one that is shown must do."""
    if not is_mysql(connection):
        return literal(
            await connection.value(
                f"BEGIN NOT ATOMIC DECLARE v TYPE OF {table.quoted}.{column} DEFAULT {number}; "
                "SELECT CONVERT(v USING utf8mb4); END"
            )
        )
    differs = f"HEX(CONVERT({column} USING utf8mb4)) <> HEX(CONVERT({column} USING utf8mb3))"
    if await connection.value(f"SELECT 1 FROM {table.quoted} WHERE {differs} LIMIT 1"):
        raise ImportFailed(
            f"MySQL does not show all characters of the members of {column} in {table}: "
            "change the column to VARCHAR on the source"
        )
    return None
