"""This module parses a server's responses, and builds OK, ERR and EOF packets; `mimic` builds result sets.

With CLIENT_DEPRECATE_EOF a result set ends in an OK packet whose first byte is 0xFE, and no EOF follows the
column definitions. The info string of an OK packet has a length prefix even without CLIENT_SESSION_TRACK,
although MySQL's manual says that it then runs to the end of the packet. MariaDB and MySQL write the prefix
(net_send_ok), and PHP's mysqlnd rejects an OK packet without it. With CLIENT_SESSION_TRACK the session state
changes may follow.
"""

import struct
from collections.abc import Sequence
from dataclasses import dataclass, replace
from itertools import islice

import msgspec

from wolfscale.mysql.buffer import PacketBuffer, lenenc_at, lenenc_bytes, lenenc_int
from wolfscale.mysql.character_sets import codec_of_collation, default_collation
from wolfscale.mysql.constants import MAX_PACKET_PAYLOAD, UTF8MB3_GENERAL_CI, Capability, ColumnType, Status
from wolfscale.mysql.errors import RemoteProtocolError, ServerError
from wolfscale.mysql.framing import PacketReader
from wolfscale.mysql.session_track import SessionChanges, parse_session_changes

_SESSION_STATE_CHANGED = int(Status.SESSION_STATE_CHANGED)
_SESSION_TRACK = int(Capability.SESSION_TRACK)
_NULL_VALUE = 0xFB
STATUS_WARNINGS = struct.Struct("<HH")

OK_HEADER = 0x00
EOF_HEADER = 0xFE
ERROR_HEADER = 0xFF

Rows = list[tuple[bytes | None, ...]]


class Ok(msgspec.Struct, frozen=True, kw_only=True):
    """An OK packet reports success, and also ends a result set if the client has CLIENT_DEPRECATE_EOF.

    Attributes:
        info: the human-readable info string, e.g. b"Rows matched: 1  Changed: 1  Warnings: 0".
        session_data: the session state changes as they were sent; empty if there were none.
        header: the first byte: 0x00, or 0xFE at the end of a result set.
    """

    affected_rows: int = 0
    last_insert_id: int = 0
    status: int = int(Status.AUTOCOMMIT)
    warnings: int = 0
    info: bytes = b""
    session_data: bytes = b""
    header: int = OK_HEADER

    @property
    def session_changes(self) -> SessionChanges:
        """Parse and return the session state changes in the OK packet."""
        return parse_session_changes(self.session_data)


def parse_ok(payload: bytes, capabilities: int) -> Ok:
    """Parse an OK packet that was sent with the given capabilities.

    Raises:
        RemoteProtocolError: the packet is truncated, or is not an OK packet.
    """
    buffer = PacketBuffer(payload)
    header = buffer.uint8()
    if header not in (OK_HEADER, EOF_HEADER):
        raise RemoteProtocolError(f"0x{header:02x} starts no OK packet")
    affected_rows = buffer.lenenc_int()
    last_insert_id = buffer.lenenc_int()
    status = buffer.uint16()
    warnings = buffer.uint16()
    info = session_data = b""
    if buffer.remaining:
        info = buffer.lenenc_bytes()
        if capabilities & _SESSION_TRACK and status & _SESSION_STATE_CHANGED and buffer.remaining:
            session_data = buffer.lenenc_bytes()
    return Ok(
        affected_rows=affected_rows,
        last_insert_id=last_insert_id,
        status=status,
        warnings=warnings,
        info=info,
        session_data=session_data,
        header=header,
    )


def build_ok(ok: Ok, capabilities: int) -> bytes:
    """Build an OK packet's payload for a peer with the given capabilities.

    For a peer without CLIENT_SESSION_TRACK the changes and SERVER_SESSION_STATE_CHANGED are left out.
    """
    session_data = ok.session_data if capabilities & _SESSION_TRACK else b""
    status = ok.status & ~_SESSION_STATE_CHANGED
    if session_data:
        status |= _SESSION_STATE_CHANGED
    parts = [
        bytes((ok.header,)),
        lenenc_int(ok.affected_rows),
        lenenc_int(ok.last_insert_id),
        STATUS_WARNINGS.pack(status, ok.warnings),
    ]
    if ok.info or session_data:
        parts.append(lenenc_bytes(ok.info))
        if session_data:
            parts.append(lenenc_bytes(session_data))
    return b"".join(parts)


def rewrite_ok(payload: bytes, received_with: int, sent_with: int) -> bytes:
    """Rewrite an OK packet that was received with one set of capabilities for a peer with another set.

    Only CLIENT_SESSION_TRACK affects an OK packet; if both sets agree on it, the payload is unchanged.
    """
    if not (received_with ^ sent_with) & _SESSION_TRACK:
        return payload
    if received_with & _SESSION_TRACK:
        # Drop the session state after the info string, and the flag that announces it.
        size = len(payload)
        _, at = lenenc_at(payload, 1, size)
        _, at = lenenc_at(payload, at, size)
        end = at + STATUS_WARNINGS.size
        if end < size:
            length, behind = lenenc_at(payload, end, size)
            end = behind + length if length else end
        if end <= size:
            status = payload[at + 1] & ~(_SESSION_STATE_CHANGED >> 8)
            return b"%b%c%b" % (payload[: at + 1], status, payload[at + 2 : end])
    return build_ok(parse_ok(payload, received_with), sent_with)


def parse_error(payload: bytes) -> ServerError:
    """Parse an ERR packet, with an SQLSTATE or, as before login, without one.

    Raises:
        RemoteProtocolError: the packet is truncated, or is not an ERR packet.
    """
    buffer = PacketBuffer(payload)
    if buffer.uint8() != ERROR_HEADER:
        raise RemoteProtocolError("not an error packet")
    errno = buffer.uint16()
    sqlstate = "HY000"
    if buffer.peek() == 0x23 and buffer.remaining >= 6:
        buffer.take(1)
        sqlstate = buffer.take(5).decode("ascii", errors="replace")
    return ServerError(errno, sqlstate, buffer.rest().decode(errors="replace"))


def build_error(errno: int, sqlstate: str, message: str) -> bytes:
    """Build an ERR packet's payload."""
    state = sqlstate.encode("ascii", errors="replace")[:5].ljust(5, b"0")
    return b"\xff" + struct.pack("<H", errno) + b"#" + state + message.encode()


@dataclass(frozen=True, slots=True, kw_only=True)
class Eof:
    """An EOF packet ends column definitions or rows, and carries the warning count and the server status."""

    warnings: int = 0
    status: int = int(Status.AUTOCOMMIT)


def parse_eof(payload: bytes) -> Eof:
    """Parse a five-byte EOF packet.

    Raises:
        RemoteProtocolError: the packet is truncated, or is not an EOF packet.
    """
    buffer = PacketBuffer(payload)
    if buffer.uint8() != EOF_HEADER:
        raise RemoteProtocolError("not an EOF packet")
    return Eof(warnings=buffer.uint16(), status=buffer.uint16())


def build_eof(eof: Eof) -> bytes:
    """Build an EOF packet's payload."""
    return b"\xfe" + STATUS_WARNINGS.pack(eof.warnings, eof.status)


def parse_result_end(payload: bytes, capabilities: int) -> Ok:
    """Parse the EOF or OK packet that ends a result set, and return it as an OK packet.

    Raises:
        RemoteProtocolError: the packet is malformed.
    """
    if capabilities & Capability.DEPRECATE_EOF:
        return parse_ok(payload, capabilities)
    eof = parse_eof(payload)
    return Ok(status=eof.status, warnings=eof.warnings, header=EOF_HEADER)


@dataclass(frozen=True, slots=True, kw_only=True)
class Column:
    """A column definition describes one column of a result set.

    Attributes:
        length: the maximum length of a value in bytes.
        flags: the NOT NULL, key and sign flags (1 = NOT NULL).
        extended: MariaDB's extended metadata as it was sent (only if both sides have that capability).
    """

    name: bytes
    original_name: bytes = b""
    schema: bytes = b""
    table: bytes = b""
    original_table: bytes = b""
    type: int = int(ColumnType.VAR_STRING)
    collation: int = UTF8MB3_GENERAL_CI
    length: int = 1024
    flags: int = 0
    decimals: int = 0
    extended: bytes | None = None


def parse_column(payload: bytes, capabilities: int) -> Column:
    """Parse a column definition packet.

    Raises:
        RemoteProtocolError: the packet is malformed.
    """
    buffer = PacketBuffer(payload)
    buffer.lenenc_bytes()  # the catalog, always "def"
    schema = buffer.lenenc_bytes()
    table = buffer.lenenc_bytes()
    original_table = buffer.lenenc_bytes()
    name = buffer.lenenc_bytes()
    original_name = buffer.lenenc_bytes()
    extended = None
    if not capabilities & Capability.MYSQL and capabilities & Capability.MARIADB_EXTENDED_METADATA:
        extended = buffer.lenenc_bytes()
    if buffer.lenenc_int() < 12:
        raise RemoteProtocolError("malformed column definition")
    collation = buffer.uint16()
    length = buffer.uint32()
    return Column(
        name=name,
        original_name=original_name,
        schema=schema,
        table=table,
        original_table=original_table,
        extended=extended,
        collation=collation,
        length=length,
        type=buffer.uint8(),
        flags=buffer.uint16(),
        decimals=buffer.uint8(),
    )


def parse_text_row(payload: bytes, columns: int) -> tuple[bytes | None, ...]:
    """Parse a row of the text protocol, with None for NULL.

    Raises:
        RemoteProtocolError: the row has too few values, or trailing bytes.
    """
    row: list[bytes | None] = []
    at, end = 0, len(payload)
    # A call for each value would take most of the time of a wide result, such as a process list.
    while at < end and len(row) < columns:
        length = payload[at]
        if length < _NULL_VALUE:
            at += 1
        elif length == _NULL_VALUE:
            at += 1
            row.append(None)
            continue
        else:
            length, at = lenenc_at(payload, at, end)
        row.append(payload[at : (at := at + length)])
    if at != end or len(row) != columns:
        raise RemoteProtocolError(f"malformed packet: a row of {end} bytes does not hold {columns} values")
    return tuple(row)


def text_rows(
    response: bytes | bytearray, capabilities: int, definitions: list[Column] | None = None
) -> Rows:
    """Parse the rows of all result sets in a successful response to COM_QUERY, which may be cut short.

    Args:
        response: the packets with their headers, which a `ResponseTracker` has accepted.
        capabilities: the capability flags in effect.
        definitions: a list that receives the column definitions.
    """
    reader, rows = PacketReader(), []
    reader.feed(response)
    payloads = iter(reader.next, None)
    for first in payloads:
        if first[0] == OK_HEADER:
            continue
        columns, _ = lenenc_at(first, 0, len(first))
        for payload in islice(payloads, columns):
            if definitions is not None:
                definitions.append(parse_column(payload, capabilities))
        if not capabilities & Capability.DEPRECATE_EOF:
            reader.next()
        for payload in payloads:
            # A row begins with this byte only if its first value has 16 MiB or more.
            if payload[0] == EOF_HEADER and len(payload) < MAX_PACKET_PAYLOAD:
                break
            rows.append(parse_text_row(payload, columns))
    return rows


def in_character_set(
    columns: Sequence[Column], rows: Sequence[Sequence[bytes | None]], character_set: str
) -> tuple[Sequence[Column], Sequence[Sequence[bytes | None]]]:
    """Convert a result set of UTF-8 strings to a session's character_set_results."""
    collation = default_collation(character_set)
    if collation == UTF8MB3_GENERAL_CI:
        return columns, rows
    codec = codec_of_collation(collation)
    shown = [
        replace(column, collation=collation) if column.collation == UTF8MB3_GENERAL_CI else column
        for column in columns
    ]
    return shown, [
        [None if value is None else value.decode(errors="replace").encode(codec, "replace") for value in row]
        for row in rows
    ]
