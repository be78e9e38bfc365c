"""This module reads a table's values in forms from which the cluster stores the same bytes."""

from dataclasses import dataclass

from wolfscale.importing.copy.catalog import Name
from wolfscale.mysql.client import Connection
from wolfscale.mysql.literals import identifier, literal

_COLUMNS = (
    "SELECT column_name, IF(column_type = 'year(2)', column_type, data_type), generation_expression <> '' "
    "FROM information_schema.columns WHERE table_schema = {} AND table_name = {} ORDER BY ordinal_position"
)
_READ_AS = {
    # A FLOAT is shown with six digits. Its -0 is shown as 0, and only an underflow stores it.
    "float": "IF({0} = 0 AND ATAN2({0}, -1) < 0, -1e-300, CAST({0} AS DOUBLE))",
    "double": "CAST({} AS DOUBLE)",
    # The text of an ENUM's invalid value may equal that of a member.
    **dict.fromkeys(("enum", "set", "bit"), "CAST({} AS UNSIGNED)"),
    # These types take a binary string as their stored bytes.
    **dict.fromkeys(("inet4", "inet6", "uuid"), "CAST({} AS BINARY)"),
    "year(2)": "YEAR({})",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Transfer:
    """A transfer has the query for a table's rows, and the start of the INSERT that takes them."""

    select: str
    insert: bytes


async def transfer_of(connection: Connection, table: Name) -> Transfer:
    """Return the statements that copy a table. Generated columns get NULL, and are computed again."""
    columns = (await connection.query(_COLUMNS.format(literal(table.database), literal(table.name)))).rows
    names = [identifier(name or "") for name, _, _ in columns]
    values = [
        "NULL" if is_generated == "1" else _READ_AS.get(kind or "", "{}").format(name)
        for name, (_, kind, is_generated) in zip(names, columns, strict=True)
    ]
    return Transfer(
        select=f"SELECT /*!40001 SQL_NO_CACHE */ {', '.join(values)} FROM {table.quoted}",
        insert=f"INSERT INTO {table.quoted} ({', '.join(names)}) VALUES ".encode(),
    )
