"""This module parses and builds the few binlog events whose bodies WolfScale needs.

The body lies between an event's header and its checksum. Source: MariaDB sql/log_event.h and sql/log_event.cc
of 10.11.
"""

import re
import struct
import zlib
from collections.abc import Sequence
from enum import IntFlag

import msgspec

from wolfscale.mysql.binlog.errors import BinlogError
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.binlog.header import (
    CHECKSUM_BYTES,
    HEADER,
    HEADER_BYTES,
    EventFlag,
    EventType,
    build_event,
    parse_header,
)
from wolfscale.mysql.binlog.status_variables import Variable, status_variables
from wolfscale.mysql.buffer import PacketBuffer
from wolfscale.mysql.changed_tables import TableName, changed_tables
from wolfscale.mysql.character_sets import is_utf8_collation
from wolfscale.mysql.errors import RemoteProtocolError

MAX_STATEMENT_BYTES = 64 * 1024
"""At most this many bytes of a Query event's statement are kept."""
_CLIENT_COLLATION = re.compile(rb"(?:\x00.{4}|\x01.{8}|\x06\x03std|\x03.{4})*\x04(..)", re.DOTALL)
"""In a Query event, the flags, sql_mode, catalog and auto_increment settings precede the character sets."""

QUERY_HEADER = struct.Struct("<IIBHH")
"""A Query event begins with its thread, run time, database length, error and status variables' length."""

_ROTATE = struct.Struct("<Q")
_GTID = struct.Struct("<QIB")
_GTID_LIST_ENTRY = struct.Struct("<IIQ")
_UINT32 = struct.Struct("<I")
_GTID_LIST_UNTIL_REACHED = 1 << 28
_GTID_LIST_COUNT_MASK = 0x0FFFFFFF
_COMPRESSED_HEADER = 0x80
_COMPRESSED_LENGTH_MASK = 0x07


class GroupFlag(IntFlag):
    """The `flags2` bits of a Gtid event say what kind of event group begins."""

    STANDALONE = 0x01
    """The group is a single statement without BEGIN and COMMIT."""
    GROUP_COMMIT_ID = 0x02
    TRANSACTIONAL = 0x04
    """All changes of the group are in storage engines that can roll back."""
    ALLOW_PARALLEL = 0x08
    WAITED = 0x10
    DDL = 0x20
    PREPARED_XA = 0x40
    COMPLETED_XA = 0x80


class MoreFlag(IntFlag):
    """These extra flags announce the optional fields at the end of a Gtid event."""

    ENGINES = 0x01
    START_ALTER = 0x02
    COMMIT_ALTER = 0x04
    ROLLBACK_ALTER = 0x08
    THREAD = 0x10


NON_TRANSACTIONAL_FLAGS = (
    GroupFlag.STANDALONE | GroupFlag.DDL | GroupFlag.PREPARED_XA | GroupFlag.COMPLETED_XA
)
"""A group with any of these flags counts as non-transactional."""


def is_statement(flags2: int) -> bool:
    """Return whether a group with these flags is DDL or another logged statement, apart from those of XA."""
    return bool(flags2 & (GroupFlag.STANDALONE | GroupFlag.DDL)) and not flags2 & GroupFlag.COMPLETED_XA


class GtidEvent(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """A Gtid event begins an event group.

    Attributes:
        gtid: the group's GTID.
        flags2: the group's `GroupFlag` bits.
    """

    gtid: Gtid
    flags2: int


def parse_gtid_event(event: bytes | bytearray | memoryview, server_id: int) -> GtidEvent:
    """Parse a Gtid event.

    Args:
        event: the event's header and at least the first 13 bytes of its body.
        server_id: the server id in the event's header.

    Raises:
        BinlogError: the event is truncated.
    """
    if len(event) < HEADER_BYTES + _GTID.size:
        raise BinlogError(f"a Gtid event of {len(event)} bytes is too short")
    sequence, domain, flags2 = _GTID.unpack_from(event, HEADER_BYTES)
    return GtidEvent(gtid=Gtid(domain=domain, server_id=server_id, sequence=sequence), flags2=flags2)


def gtid_of(event: bytes) -> Gtid:
    """Return the GTID of a Gtid event; see `parse_gtid_event`."""
    return parse_gtid_event(event, HEADER.unpack_from(event)[2]).gtid


def read_gtid_flags(body: PacketBuffer) -> tuple[int, int]:
    """Read a Gtid event from its flags2 to its `MoreFlag` bits, and return both."""
    flags2 = body.uint8()
    if flags2 & GroupFlag.GROUP_COMMIT_ID:
        body.take(8)
    if flags2 & (GroupFlag.PREPARED_XA | GroupFlag.COMPLETED_XA):
        body.take(4)
        body.take(body.uint8() + body.uint8())
    return flags2, body.uint8() if body.remaining else 0


def thread_of_group(event: bytes | bytearray | memoryview) -> int | None:
    """Return the id of the connection that wrote a group, or None if the id is not logged.

    MariaDB logs the id with all groups from 11.5 on. DDL has it in any version, in the Query event that
    follows the Gtid event.

    After flags2 come the group commit id and the XA transaction's name, each if there is one, then a byte of
    `MoreFlag` bits and the fields that they announce.

    Args:
        event: the group's Gtid event with its checksum, and the events that follow it.

    Raises:
        BinlogError: the Gtid event is truncated.
    """
    length = parse_header(event).length
    end = length - CHECKSUM_BYTES
    body = PacketBuffer(event[HEADER_BYTES + _GTID.size - 1 : end])
    try:
        flags2, more = read_gtid_flags(body)
        if more & MoreFlag.ENGINES:
            body.take(1)
        if more & (MoreFlag.COMMIT_ALTER | MoreFlag.ROLLBACK_ALTER):
            body.take(8)
        if more & MoreFlag.THREAD:
            return body.uint32()
    except RemoteProtocolError as error:
        raise BinlogError(f"a Gtid event cannot be read: {error}") from error
    query = _query_header(event, length) if flags2 & GroupFlag.DDL else None
    return query[0] if query is not None else None


def thread_of_query(event: bytes) -> int | None:
    """Return the connection id in a Query event or its beginning, or None if it is truncated."""
    query = _query_header(event, 0)
    return query[0] if query is not None else None


def seconds_of_ddl(events: bytes | bytearray | memoryview) -> int:
    """Return how long a group's DDL ran on the primary, in whole seconds; 0 for other groups.

    Args:
        events: the group's Gtid event with its checksum, and the events that follow it.

    Raises:
        BinlogError: the Gtid event is truncated.
    """
    header = parse_header(events)
    if not parse_gtid_event(events, header.server_id).flags2 & GroupFlag.DDL:
        return 0
    query = _query_header(events, header.length)
    return query[1] if query is not None else 0


def _query_header(events: bytes | bytearray | memoryview, start: int) -> tuple[int, ...] | None:
    """Return the thread id, execution time and lengths of the Query event at `start`, or None if none is."""
    if len(events) < start + HEADER_BYTES + QUERY_HEADER.size:
        return None
    if parse_header(events, start).type not in (EventType.QUERY, EventType.QUERY_COMPRESSED):
        return None
    return QUERY_HEADER.unpack_from(events, start + HEADER_BYTES)


def parse_rotate(event: bytes | bytearray | memoryview, *, checksum: bool = True) -> str:
    """Return the name of the binlog file in a Rotate event."""
    end = len(event) - (CHECKSUM_BYTES if checksum else 0)
    start = HEADER_BYTES + _ROTATE.size
    if end < start:
        raise BinlogError(f"a Rotate event of {len(event)} bytes is too short")
    return bytes(event[start:end]).decode(errors="surrogateescape")


def build_rotate(
    file: str, *, server_id: int, position: int = 4, checksum: bool = True, timestamp: int = 0
) -> bytes:
    """Build an artificial Rotate event, with which a dump begins and which names the next binlog file."""
    body = _ROTATE.pack(position) + file.encode(errors="surrogateescape")
    return build_event(
        EventType.ROTATE,
        body,
        server_id=server_id,
        flags=EventFlag.ARTIFICIAL,
        timestamp=timestamp,
        checksum=checksum,
    )


def build_heartbeat(file: str, *, server_id: int, end_position: int) -> bytes:
    """Build a Heartbeat event, which names the file and position up to which the replica has been served."""
    return build_event(
        EventType.HEARTBEAT,
        file.encode(errors="surrogateescape"),
        server_id=server_id,
        end_position=end_position,
    )


def build_checkpoint(file: str, *, server_id: int, length: int, end_position: int) -> bytes:
    """Build a Binlog_checkpoint event that names a file, padded to `length` bytes if it is shorter."""
    name = file.encode(errors="surrogateescape")
    body = (_UINT32.pack(len(name)) + name).ljust(length - HEADER_BYTES - CHECKSUM_BYTES, b"\0")
    return build_event(EventType.BINLOG_CHECKPOINT, body, server_id=server_id, end_position=end_position)


def build_gtid_list(position: Sequence[Gtid], *, server_id: int, until_reached: bool = False) -> bytes:
    """Build an artificial Gtid_list event with the GTID position at which a dump continues or ends."""
    flags = _GTID_LIST_UNTIL_REACHED if until_reached else 0
    body = _UINT32.pack(len(position) | flags) + b"".join(
        _GTID_LIST_ENTRY.pack(gtid.domain, gtid.server_id, gtid.sequence) for gtid in position
    )
    return build_event(EventType.GTID_LIST, body, server_id=server_id, flags=EventFlag.ARTIFICIAL)


def parse_gtid_list(event: bytes | bytearray | memoryview, *, checksum: bool = True) -> tuple[Gtid, ...]:
    """Return the GTID position in a Gtid_list event."""
    end = len(event) - (CHECKSUM_BYTES if checksum else 0)
    if end < HEADER_BYTES + _UINT32.size:
        raise BinlogError(f"a Gtid_list event of {len(event)} bytes is too short")
    count = _UINT32.unpack_from(event, HEADER_BYTES)[0] & _GTID_LIST_COUNT_MASK
    start = HEADER_BYTES + _UINT32.size
    if count * _GTID_LIST_ENTRY.size > end - start:
        raise BinlogError(f"a Gtid_list event of {len(event)} bytes claims {count} entries")
    entries = (
        _GTID_LIST_ENTRY.unpack_from(event, start + number * _GTID_LIST_ENTRY.size) for number in range(count)
    )
    return tuple(
        Gtid(domain=domain, server_id=server_id, sequence=sequence) for domain, server_id, sequence in entries
    )


class Statement(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """This record holds the statement in a Query event.

    Attributes:
        database: the default database; empty for none.
        sql: the statement, as far as `parse_query` has kept it; bytes that are not UTF-8 are replaced.
        is_utf8: whether the event says that the client's character set is UTF-8.
    """

    database: str
    sql: str
    is_utf8: bool = False

    @property
    def changed_tables(self) -> frozenset[TableName] | None:
        """Return the tables whose rows the statement may change, or None if its text does not show them."""
        return changed_tables(self.sql, self.database, is_utf8=self.is_utf8)


def parse_query(
    event: bytes | bytearray | memoryview,
    *,
    end: int,
    compressed: bool = False,
    max_bytes: int = MAX_STATEMENT_BYTES,
) -> Statement:
    """Parse the default database and the statement of a Query event.

    Args:
        event: the event, or its beginning if it is long.
        end: the offset at which the statement ends in `event`: at the checksum, or at the end of the data.
        compressed: whether it is a compressed Query event, whose statement is a zlib stream.
        max_bytes: how much of the statement is kept.

    Raises:
        BinlogError: the lengths in the event do not fit its size.
    """
    database, start = _query_parts(event, end)
    sql = bytes(event[start:end])
    if compressed:
        sql = _decompressed(sql, max_bytes)
    return Statement(
        database=database.decode(errors="replace"),
        sql=sql[:max_bytes].decode(errors="replace"),
        is_utf8=_is_utf8(bytes(event[HEADER_BYTES + QUERY_HEADER.size : start - len(database) - 1])),
    )


def _is_utf8(status_variables: bytes) -> bool:
    found = _CLIENT_COLLATION.match(status_variables)
    return found is not None and is_utf8_collation(int.from_bytes(found[1], "little"))


def query_text(event: bytes | bytearray | memoryview, end: int) -> bytes:
    """Return the statement of an uncompressed Query event, as bytes."""
    return bytes(event[_query_parts(event, end)[1] : end])


def query_time_zone(event: bytes) -> str | None:
    """Return the time zone that a Query event, or its start, logs: "" for none, and None if unreadable."""
    variables = query_variables(event)
    return None if variables is None else variables.get(Variable.TIME_ZONE, b"")[1:].decode(errors="replace")


def query_variables(event: bytes) -> dict[int, bytes] | None:
    """Return the status variables of a Query event, or of its start; None if they are unreadable."""
    try:
        body = PacketBuffer(event[HEADER_BYTES:])
        return status_variables(body.take(QUERY_HEADER.unpack(body.take(QUERY_HEADER.size))[-1]))
    except RemoteProtocolError:
        return None


def _query_parts(event: bytes | bytearray | memoryview, end: int) -> tuple[bytes, int]:
    """Return a Query event's default database, and the offset at which its statement begins."""
    if end < HEADER_BYTES + QUERY_HEADER.size:
        raise BinlogError(f"a Query event of {len(event)} bytes is too short")
    _, _, database_length, _, variables_length = QUERY_HEADER.unpack_from(event, HEADER_BYTES)
    start = HEADER_BYTES + QUERY_HEADER.size + variables_length
    if start + database_length + 1 > end:
        raise BinlogError(f"a Query event of {len(event)} bytes is shorter than the lengths in it")
    return bytes(event[start : start + database_length]), start + database_length + 1


def _decompressed(sql: bytes, max_bytes: int) -> bytes:
    """Decompress the first bytes of a compressed statement.

    Layout: one byte 0x80 | algorithm << 4 | bytes of the length, the length (big-endian), zlib's stream.
    """
    if not sql or not sql[0] & _COMPRESSED_HEADER:
        raise BinlogError("a compressed Query event has no compression header")
    start = 1 + (sql[0] & _COMPRESSED_LENGTH_MASK)
    try:
        return zlib.decompressobj().decompress(sql[start:], max_bytes)
    except zlib.error as error:
        raise BinlogError(f"a compressed Query event cannot be read: {error}") from error
