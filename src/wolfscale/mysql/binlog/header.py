"""This module handles the 19-byte header of every binlog event, the event types, and the trailing CRC32.

Layout, little-endian: timestamp u32, type u8, server id u32, length u32 (header, body and checksum), end
position u32, flags u16. Source: MariaDB sql/log_event.h of 10.11.
"""

import struct
import zlib
from dataclasses import dataclass
from enum import IntEnum, IntFlag

from wolfscale.mysql.binlog.errors import BinlogError, ChecksumMismatch

TYPE_AND_LENGTH = struct.Struct("<4xB4xI")
"""Stepping from event to event needs only these two header fields, the type and the length."""
HEADER_BYTES = 19
CRC32_RESIDUE = 0x2144DF1C
"""Any data that ends with its own little-endian CRC32 has this CRC32."""
CHECKSUM_BYTES = 4
HEADER_POSITIONS = 1 << 32
"""An event header stores its file position modulo this number."""
FLAGS_OFFSET = 17
HEADER = struct.Struct("<IBIIIH")
_UINT32 = struct.Struct("<I")


class EventType(IntEnum):
    """MariaDB 10.6 to 11.8 write these binlog event types; see `is_unknown` for all others."""

    QUERY = 2
    STOP = 3
    ROTATE = 4
    INTVAR = 5
    APPEND_BLOCK = 9
    DELETE_FILE = 11
    RAND = 13
    USER_VAR = 14
    FORMAT_DESCRIPTION = 15
    XID = 16
    BEGIN_LOAD_QUERY = 17
    EXECUTE_LOAD_QUERY = 18
    TABLE_MAP = 19
    WRITE_ROWS = 23
    UPDATE_ROWS = 24
    DELETE_ROWS = 25
    INCIDENT = 26
    HEARTBEAT = 27
    XA_PREPARE = 38
    ANNOTATE_ROWS = 160
    BINLOG_CHECKPOINT = 161
    GTID = 162
    GTID_LIST = 163
    START_ENCRYPTION = 164
    QUERY_COMPRESSED = 165
    WRITE_ROWS_COMPRESSED = 166
    UPDATE_ROWS_COMPRESSED = 167
    DELETE_ROWS_COMPRESSED = 168


UNKNOWN_TYPES = frozenset(range(256)).difference(EventType)
"""A reader that selects events by their types adds these, and asks `is_unknown`."""


class EventFlag(IntFlag):
    """An event header can carry these flags."""

    BINLOG_IN_USE = 0x1
    """In a Format Description event, this flag says that the binlog file has not been closed."""
    THREAD_SPECIFIC = 0x4
    """The statement of a Query event may depend on its connection, as on a temporary table."""
    ARTIFICIAL = 0x20
    """The event was generated for the replica, and is not in the primary's binlog file."""
    IGNORABLE = 0x80


@dataclass(frozen=True, slots=True, kw_only=True)
class EventHeader:
    """This record holds the parsed header of a binlog event.

    Attributes:
        timestamp: the event's time in seconds since 1970.
        type: an `EventType`, or a number that is not listed there.
        server_id: the id of the server that first wrote the event.
        length: the size of the whole event in bytes, header and checksum included.
        end_position: the offset of the event's end in its binlog file, modulo 2**32; 0 for artificial events.
        flags: the header's flags, of which `EventFlag` names some.
    """

    timestamp: int
    type: int
    server_id: int
    length: int
    end_position: int
    flags: int


def length_in_file(header: EventHeader, begin: int) -> int:
    """Return the length that an event had in its binlog file, where it began at the given offset."""
    # Without `binlog_legacy_event_pos`, which 0.7.0 did not set, most events of a transaction have no end.
    return (header.end_position - begin) % HEADER_POSITIONS if header.end_position else header.length


def parse_header(data: bytes | bytearray | memoryview, offset: int = 0) -> EventHeader:
    """Parse the event header at `offset`.

    Raises:
        BinlogError: there are fewer than 19 bytes, or the event's length is shorter than a header.
    """
    if len(data) - offset < HEADER_BYTES:
        raise BinlogError(f"an event header needs {HEADER_BYTES} bytes, there are {len(data) - offset}")
    timestamp, event_type, server_id, length, end_position, flags = HEADER.unpack_from(data, offset)
    if length < HEADER_BYTES:
        raise BinlogError(f"an event of type {event_type} claims to be {length} bytes long")
    return EventHeader(
        timestamp=timestamp,
        type=event_type,
        server_id=server_id,
        length=length,
        end_position=end_position,
        flags=flags,
    )


def is_unknown(event: bytes) -> bool:
    """Return whether an event, of which the header suffices, may change anything in an unknown way.

    Such an event is passed on to MariaDB, but nothing may be concluded from the rest of its group. One that
    is flagged as ignorable changes nothing, and replicas that do not know it skip it (sql/log_event.cc).
    """
    return event[4] in UNKNOWN_TYPES and not event[FLAGS_OFFSET] & EventFlag.IGNORABLE


def build_event(
    event_type: int,
    body: bytes,
    *,
    server_id: int,
    flags: int = 0,
    timestamp: int = 0,
    end_position: int = 0,
    checksum: bool = True,
) -> bytes:
    """Build a binlog event with its header and, if `checksum` is true, its CRC32."""
    length = HEADER_BYTES + len(body) + (CHECKSUM_BYTES if checksum else 0)
    event = HEADER.pack(timestamp, event_type, server_id, length, end_position, flags) + body
    return event + _UINT32.pack(zlib.crc32(event)) if checksum else event


def with_body(event: bytes, body: bytes, event_type: int | None = None) -> bytes:
    """Return an event with another body and perhaps type, and the length and checksum that belong to it."""
    header = parse_header(event)
    return build_event(
        header.type if event_type is None else event_type,
        body,
        server_id=header.server_id,
        flags=header.flags,
        timestamp=header.timestamp,
        end_position=header.end_position,
    )


def check_checksum(event: bytes | bytearray | memoryview) -> None:
    """Compare the last four bytes of a whole event with the CRC32 of the rest.

    Raises:
        ChecksumMismatch: the stored and the computed checksum differ.
        BinlogError: the event is too short to have a checksum.
    """
    if zlib.crc32(event) == CRC32_RESIDUE and len(event) >= HEADER_BYTES + CHECKSUM_BYTES:
        return
    end = len(event) - CHECKSUM_BYTES
    if end < HEADER_BYTES:
        raise BinlogError(f"an event of {len(event)} bytes has no room for a header and a checksum")
    (expected,) = _UINT32.unpack_from(event, end)
    # `parse_header` is not used, because the length field may be the damaged part.
    _, event_type, _, _, end_position, flags = HEADER.unpack_from(event)
    if event_type == EventType.FORMAT_DESCRIPTION and flags & EventFlag.BINLOG_IN_USE:
        # The checksum is that of the closed file, whose flag is not set (MariaDB sql/log_event_server.cc).
        closed = bytearray(event[:end])
        closed[FLAGS_OFFSET] &= ~EventFlag.BINLOG_IN_USE & 0xFF
        if zlib.crc32(closed) == expected:
            return
    raise ChecksumMismatch(event_type, end_position)
