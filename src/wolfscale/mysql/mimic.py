"""This module builds result sets with mysql-mimic, and is the only module that imports it.

The import takes 70 ms and 6 MiB in a process that has sqlglot, and 40 MiB in any other. So a proxy imports
this module when it first needs it (`proxy/session/own_results.py`), and the node's process never does.

mysql-mimic's parsers and its server are not used. They loop for ever on a string without a NUL, silently read
past the end of a packet, paste prepared parameters unescaped, do not split rows of 16 MiB, and report error
1062 with SQLSTATE HY000.
"""

from collections.abc import Sequence

from mysql_mimic import packets
from mysql_mimic.charset import CharacterSet
from mysql_mimic.results import ResultColumn
from mysql_mimic.types import Capabilities, ColumnDefinition, ColumnType, ServerStatus

from wolfscale.mysql.buffer import lenenc_bytes
from wolfscale.mysql.constants import Capability, Status
from wolfscale.mysql.results import Column

_PROTOCOL = Capabilities.CLIENT_PROTOCOL_41
"""This is the only capability that mysql-mimic needs, and a login without it is refused."""
_FIXED_FIELDS_BYTES = 13
"""A column definition ends with fields of this size: their own length, the collation, and the rest."""


def build_text_result(
    columns: Sequence[Column],
    rows: Sequence[Sequence[bytes | None]],
    capabilities: int,
    *,
    status: int = int(Status.AUTOCOMMIT),
    warnings: int = 0,
) -> list[bytes]:
    """Build the payloads of a whole text-protocol result set, in wire order; a row may exceed one packet."""
    of_mariadb = 0 if capabilities & Capability.MYSQL else capabilities
    count = packets.make_column_count(_PROTOCOL, len(columns))
    if of_mariadb & Capability.MARIADB_CACHE_METADATA:
        count += b"\x01"  # the column definitions follow
    extended = bool(of_mariadb & Capability.MARIADB_EXTENDED_METADATA)
    head = [count, *(_definition(column, extended=extended) for column in columns)]
    # The values are text already, whatever the types of their columns.
    as_text = [ResultColumn("", ColumnType.VAR_STRING)] * len(columns)
    body = [packets.make_text_resultset_row(row, as_text) for row in rows]
    if capabilities & Capability.DEPRECATE_EOF:
        # The OK packet carries no session state, so it must not announce any.
        flags = ServerStatus(status & ~Status.SESSION_STATE_CHANGED)
        return [*head, *body, packets.make_ok(_PROTOCOL, flags, eof=True, warnings=warnings)]
    eof = packets.make_eof(_PROTOCOL, ServerStatus(status), warnings=warnings)
    return [*head, eof, *body, eof]


def _definition(column: Column, *, extended: bool) -> bytes:
    """Build a column definition, and fill in the fields that mysql-mimic cannot write as MariaDB does."""
    # Python's latin-1 maps each byte to itself, so names keep their encoding.
    made: bytes = packets.make_column_definition_41(
        server_charset=CharacterSet.latin1,
        schema=column.schema.decode("latin-1"),
        table=column.table.decode("latin-1"),
        org_table=column.original_table.decode("latin-1"),
        name=column.name.decode("latin-1"),
        column_length=column.length,
        column_type=ColumnType(column.type),
        flags=ColumnDefinition(column.flags),
        decimals=column.decimals,
    )
    names, fixed = made[:-_FIXED_FIELDS_BYTES], made[-_FIXED_FIELDS_BYTES:]
    # mysql-mimic repeats the name as the original name, by which Connector/J would take a column as writable.
    names = names.removesuffix(lenenc_bytes(column.name)) + lenenc_bytes(column.original_name)
    metadata = lenenc_bytes(column.extended or b"") if extended else b""
    # mysql-mimic takes only MySQL's default collations: for utf8mb4 that is 255, where MariaDB sends 45.
    return names + metadata + fixed[:1] + column.collation.to_bytes(2, "little") + fixed[3:]
