"""Joins small transactions that are sent together into one, under the GTID of the last.

For each transaction a replica commits, writes a row of `mysql.gtid_slave_pos` and deletes it later: more work
than changing a few rows. Joined, they change the same rows in the same order, and the server only passes over
states between them, as for a reader that looks a moment later. The Gtid and Xid events between the
transactions are left out. Pure.
"""

import struct
import zlib
from collections.abc import Iterator, Sequence

import msgspec

from wolfscale.mysql.binlog.events import GroupFlag
from wolfscale.mysql.binlog.header import CHECKSUM_BYTES, HEADER_BYTES, EventType
from wolfscale.replication.log.group_reader import LoggedGroup

JOINED_BYTES = 1 << 16
"""Of one joined transaction: who waits for its first part waits for all of it."""
PARALLEL_JOINED_BYTES = 1 << 13
"""Likewise for worker threads: the larger two transactions are, the more often they have a row in common."""

_GTID_BODY = struct.Struct("<QIBQ")
"""Of a transaction that was committed with others: sequence number, domain, flags, and their commit id."""
_OWN_COMMIT_IDS = 1 << 63
"""A primary's are query ids, which never get so far."""

_BEGINNING = struct.Struct("<4xB4xI12xH")
"""An event's type and length; of one with rows, the flags behind the table's id."""
_BEGINNING_BYTES = _BEGINNING.size
_GTID, _XID = int(EventType.GTID), int(EventType.XID)
_BEFORE_ROWS = frozenset(map(int, (EventType.ANNOTATE_ROWS, EventType.TABLE_MAP)))
_ROWS = frozenset(map(int, (EventType.WRITE_ROWS, EventType.UPDATE_ROWS, EventType.DELETE_ROWS)))
_STATEMENT_END = 1
"""The only flag that rows may have. Others switch checks off, and then InnoDB may load an empty table in
bulk, where the rest of the transaction does not find the rows."""

_Part = tuple[LoggedGroup, bytes | memoryview, int, int]
"""A group, its events, and where those between its Gtid and Xid events begin and end."""


def joined(groups: Sequence[LoggedGroup], max_bytes: int = JOINED_BYTES) -> Iterator[LoggedGroup]:
    """The groups in their order; neighbours of one primary that are small and have only rows, as one."""
    run: list[_Part] = []
    size = 0
    for group in groups:
        part = _part(group, max_bytes)
        if run and (part is None or size + len(part[1]) > max_bytes or not _is_alike(run[0][0], group)):
            yield _join(run)
            run, size = [], 0
        if part is None:
            yield group
        else:
            run.append(part)
            size += len(part[1])
    if run:
        yield _join(run)


def _is_alike(one: LoggedGroup, other: LoggedGroup) -> bool:
    return one.gtid.server_id == other.gtid.server_id and one.format is other.format


def _part(group: LoggedGroup, max_bytes: int) -> _Part | None:
    """None unless the group is a Gtid event, changes of rows, and an Xid event."""
    if not group.plain or group.bodies is None or len(group.bodies) != 1:
        return None
    [events] = group.bodies
    size = len(events)
    if not _BEGINNING_BYTES <= size <= max_bytes:
        return None
    kind, begin, _ = _BEGINNING.unpack_from(events)
    if kind != _GTID:
        return None
    at, last = begin, size - _BEGINNING_BYTES
    while at <= last:
        kind, length, flags = _BEGINNING.unpack_from(events, at)
        if kind == _XID and at + length == size:
            return group, events, begin, at
        if length < HEADER_BYTES or not (kind in _BEFORE_ROWS or (kind in _ROWS and flags <= _STATEMENT_END)):
            break
        at += length
    return None


def _join(run: Sequence[_Part]) -> LoggedGroup:
    last, events, begin, end = run[-1]
    if len(run) == 1:
        return last
    rows = [others[start:stop] for _, others, start, stop in run]
    body = b"".join((_with_own_commit_id(events[:begin]), *rows, events[end:]))
    return msgspec.structs.replace(last, first_index=run[0][0].first_index, bodies=(body,))


def _with_own_commit_id(event: bytes | memoryview) -> bytes | memoryview:
    """Return a Gtid event that shares its commit id with no other.

    Worker threads trust that transactions with one commit id do not depend on each other: they ignore each
    other's gap locks, and an error is not retried. That holds for the last part of a joined one only.
    """
    if len(event) < HEADER_BYTES + _GTID_BODY.size + CHECKSUM_BYTES:
        return event
    sequence, domain, flags, _ = _GTID_BODY.unpack_from(event, HEADER_BYTES)
    if not flags & GroupFlag.GROUP_COMMIT_ID:
        return event
    changed = bytearray(event[:-CHECKSUM_BYTES])
    _GTID_BODY.pack_into(changed, HEADER_BYTES, sequence, domain, flags, _OWN_COMMIT_IDS | sequence)
    return bytes(changed) + zlib.crc32(changed).to_bytes(CHECKSUM_BYTES, "little")
