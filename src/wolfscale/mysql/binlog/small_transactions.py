"""This module finds small row-based transactions in a binlog file in one pass, as nearly all groups are.

Any other group, or a damaged one, is for `GroupAssembler`, which takes three times as long.
"""

import struct
from collections.abc import Iterator
from zlib import crc32

from wolfscale.mysql.binlog.commit_marker import is_marker
from wolfscale.mysql.binlog.groups import is_transactional
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.binlog.header import CHECKSUM_BYTES, CRC32_RESIDUE, HEADER_BYTES, EventType

SMALL_BYTES = 1 << 16
"""A small transaction has up to this size, since an incomplete one is read again."""
ROW_EVENTS = frozenset(
    map(
        int,
        (
            EventType.ANNOTATE_ROWS,
            EventType.TABLE_MAP,
            EventType.WRITE_ROWS,
            EventType.UPDATE_ROWS,
            EventType.DELETE_ROWS,
        ),
    )
)
"""Only these events, and a commit marker, lie between a small transaction's Gtid and Xid events."""

_EVENT = struct.Struct("<4xB4xI")
"""This layout covers an event's type and length."""
_BEGINNING = struct.Struct("<IBII6xQIB")
"""This layout covers a Gtid event's time, type, server id, length, sequence number, domain and flags."""
_GTID, _XID = int(EventType.GTID), int(EventType.XID)
_SHORTEST = HEADER_BYTES + CHECKSUM_BYTES


def small_transactions(data: bytes, at: int) -> Iterator[tuple[Gtid, int, int, bytes]]:
    """Yield the GTID, flags, time and events of each small transaction at an offset, until another comes."""
    size, read = len(data), _EVENT.unpack_from
    while at + _BEGINNING.size <= size:
        time, kind, server_id, length, sequence, domain, flags2 = _BEGINNING.unpack_from(data, at)
        if kind != _GTID or length < _BEGINNING.size or not is_transactional(flags2):
            return
        end, limit = at, min(size, at + SMALL_BYTES)
        while True:
            event = data[end : end + length]
            if (end := end + length) > limit or length < _SHORTEST or crc32(event) != CRC32_RESIDUE:
                return
            if kind == _XID:
                break
            if end + _EVENT.size > limit or not (
                kind in ROW_EVENTS or end - length == at or is_marker(event)
            ):
                return
            kind, length = read(data, end)
        yield Gtid(domain=domain, server_id=server_id, sequence=sequence), flags2, time, data[at:end]
        at = end
