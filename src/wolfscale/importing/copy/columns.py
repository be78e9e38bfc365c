"""This module reads a table's values in forms from which the cluster stores the same bytes."""

from dataclasses import dataclass

from wolfscale.importing.copy.catalog import Name
from wolfscale.importing.generated import settings_used
from wolfscale.mysql.client import Connection
from wolfscale.mysql.literals import identifier, literal

_COLUMNS = (
    "SELECT column_name, IF(column_type = 'year(2)', column_type, data_type), generation_expression "
    "FROM information_schema.columns WHERE table_schema = {} AND table_name = {} ORDER BY ordinal_position"
)
_STAGE = "wolfscale.import_stage"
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
    """A transfer has the query for a table's rows, and the start of the INSERT that takes them.

    Attributes:
        before, after: the statements, if any, that run before the INSERT's transaction and at its end.
    """

    select: str
    insert: bytes
    before: str = ""
    after: str = ""


async def transfer_of(connection: Connection, table: Name) -> Transfer:
    """Return the statements that copy a table. Generated columns get NULL, and are computed again."""
    columns = (await connection.query(_COLUMNS.format(literal(table.database), literal(table.name)))).rows
    names = [identifier(name or "") for name, _, _ in columns]
    values = [
        "NULL" if expression else _READ_AS.get(kind or "", "{}").format(name)
        for name, (_, kind, expression) in zip(names, columns, strict=True)
    ]
    # An index on a virtual column could hide rows from a session in another time zone.
    select = f"SELECT /*!40001 SQL_NO_CACHE */ {', '.join(values)} FROM {table.quoted} USE INDEX ()"
    listed = ", ".join(names)
    into = f"INSERT INTO {table.quoted} ({listed})"
    if "time_zone" not in settings_used(columns):
        return Transfer(select=select, insert=f"{into} VALUES ".encode())
    # Local time has an hour twice, so a TIMESTAMP arrives in UTC. From table to table it stays as it is.
    return Transfer(
        select=select,
        before=f"CREATE OR REPLACE TEMPORARY TABLE {_STAGE} ENGINE=InnoDB "
        f"SELECT {listed} FROM {table.quoted} LIMIT 0",
        insert=f"INSERT INTO {_STAGE} ({listed}) VALUES ".encode(),
        after=f"SET STATEMENT time_zone=DEFAULT FOR {into} SELECT {listed} FROM {_STAGE}",
    )
