"""The Format Description event says which server wrote the following events, and how they are laid out.

A replica parses events according to this event and the server version in it, since an older server's Query
event may have a different meaning. So a replica must be given the format of the server that wrote the events.
`BinlogFormat` holds exactly the fields that matter; the rest of the event (times, checksum) is specific to a
file.

Body: binlog version u16 = 4, server version 50 bytes, creation time u32, header length u8 = 19, one byte per
event type (the length of its fixed part), checksum algorithm u8. The event always has a checksum.
Source: MariaDB sql/log_event.cc, Format_description_log_event.
"""

import struct
from enum import IntEnum

import msgspec

from wolfscale.mysql.binlog.errors import BinlogError
from wolfscale.mysql.binlog.header import CHECKSUM_BYTES, HEADER_BYTES, EventType, build_event

BINLOG_VERSION = 4
SERVER_VERSION_BYTES = 50
_HEAD = struct.Struct(f"<H{SERVER_VERSION_BYTES}sIB")

POST_HEADER_LENGTHS = (
    bytes.fromhex("380d000800120004040404120000e400041a08000000080808020000000a0a0a0000000000000a0a0a")
    + bytes(119)  # types that MariaDB does not use
    + bytes.fromhex("041304000d0808080a0a0a")
)
"""The fixed parts of the event types have these lengths in MariaDB 10.6 to 10.11."""


class ChecksumAlgorithm(IntEnum):
    """The server variable `binlog_checksum` selects one of these algorithms."""

    NONE = 0
    CRC32 = 1


class BinlogFormat(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """A binlog format holds the facts that a replica needs about the server that wrote the events.

    Attributes:
        server_version: the server's version, e.g. "10.11.19-MariaDB-log", at most 50 bytes.
        post_header_lengths: the length of the fixed part of each event type, beginning with type 1.
    """

    server_version: str
    post_header_lengths: bytes = POST_HEADER_LENGTHS


def parse_format_description(event: bytes | bytearray | memoryview) -> tuple[BinlogFormat, ChecksumAlgorithm]:
    """Parse a Format Description event into the format and the checksum algorithm of the following events.

    Raises:
        BinlogError: the event is truncated, or has another binlog version.
    """
    start = HEADER_BYTES + _HEAD.size
    end = len(event) - CHECKSUM_BYTES - 1
    if end < start:
        raise BinlogError(f"a Format Description event of {len(event)} bytes is too short")
    version, server_version, _, header_length = _HEAD.unpack_from(event, HEADER_BYTES)
    if version != BINLOG_VERSION or header_length != HEADER_BYTES:
        raise BinlogError(f"binlog version {version} with headers of {header_length} bytes is not supported")
    try:
        checksum = ChecksumAlgorithm(event[end])
    except ValueError:
        raise BinlogError(f"checksum algorithm {event[end]} is not known") from None
    text = server_version.split(b"\0", 1)[0].decode(errors="replace")
    return BinlogFormat(server_version=text, post_header_lengths=bytes(event[start:end])), checksum


def build_format_description(binlog_format: BinlogFormat, *, server_id: int, timestamp: int = 0) -> bytes:
    """Build a Format Description event as a dump sends it: without creation time or position, with CRC32."""
    head = _HEAD.pack(BINLOG_VERSION, binlog_format.server_version.encode(), 0, HEADER_BYTES)
    body = head + binlog_format.post_header_lengths + bytes((ChecksumAlgorithm.CRC32,))
    return build_event(EventType.FORMAT_DESCRIPTION, body, server_id=server_id, timestamp=timestamp)
