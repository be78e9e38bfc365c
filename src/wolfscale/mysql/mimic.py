"""This module adapts mysql-mimic, and is the only module that imports it.

WolfScale uses mysql-mimic for typed result sets: it turns Python values into text or binary rows with their
column definitions. Importing it takes 0.1 s and 40 MiB (it pulls in sqlglot), so only processes that respond
to statements themselves, or parse SQL anyway, import this module.

Its parsers and its server are not used. They loop for ever on a string without a NUL, silently read past the
end of a packet, paste prepared parameters unescaped, do not split rows of 16 MiB, and report error 1062 with
SQLSTATE HY000.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any

from mysql_mimic import packets
from mysql_mimic.charset import CharacterSet
from mysql_mimic.results import ResultColumn
from mysql_mimic.types import Capabilities, ServerStatus
from mysql_mimic.types import ColumnType as MimicColumnType

from wolfscale.mysql.buffer import lenenc_int
from wolfscale.mysql.constants import Capability, ColumnType, Status


@dataclass(frozen=True, slots=True)
class TypedColumn:
    """A typed column describes one column of a result set that WolfScale builds itself."""

    name: str
    type: ColumnType = ColumnType.VAR_STRING


def build_typed_result(
    columns: Sequence[TypedColumn],
    rows: Iterable[Sequence[Any]],
    capabilities: int,
    *,
    status: int = int(Status.AUTOCOMMIT),
    binary: bool = False,
) -> list[bytes]:
    """Build the payloads of a whole result set from Python values, in wire order.

    Args:
        columns: the names and types of the columns.
        rows: the rows, whose values are int, float, Decimal, str, bytes, date, datetime, timedelta, bool or
            None.
        capabilities: the capability flags negotiated with the client.
        status: the server status flags that end the result set.
        binary: whether to build binary rows, for a prepared statement, rather than text rows.
    """
    theirs = _capabilities(capabilities)
    made = [ResultColumn(column.name, MimicColumnType(column.type)) for column in columns]
    count = lenenc_int(len(made))
    if not capabilities & Capability.MYSQL and capabilities & Capability.MARIADB_CACHE_METADATA:
        count += b"\x01"  # the column definitions follow
    payloads = [count]
    extended = not capabilities & Capability.MYSQL and capabilities & Capability.MARIADB_EXTENDED_METADATA
    for column in made:
        definition: bytes = packets.make_column_definition_41(
            server_charset=CharacterSet.utf8mb4,
            name=column.name,
            character_set=column.character_set,
            column_type=column.type,
        )
        if extended:
            definition = definition[:-13] + b"\0" + definition[-13:]
        payloads.append(definition)
    flags = ServerStatus(status)
    if not capabilities & Capability.DEPRECATE_EOF:
        payloads.append(packets.make_eof(theirs, flags))
    for row in rows:
        if binary:
            payloads.append(packets.make_binary_resultrow(row, made))
        else:
            payloads.append(packets.make_text_resultset_row(row, made))
    if capabilities & Capability.DEPRECATE_EOF:
        payloads.append(packets.make_ok(theirs, flags, eof=True))
    else:
        payloads.append(packets.make_eof(theirs, flags))
    return payloads


def _capabilities(capabilities: int) -> Capabilities:
    # A client without PROTOCOL_41 is refused at login; without the flag, EOF packets would have no status.
    return Capabilities(capabilities & 0xFFFFFFFF | Capability.PROTOCOL_41)
