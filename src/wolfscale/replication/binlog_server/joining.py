"""The binlog server joins small transactions that are sent together into one, under the GTID of the last.

For each transaction a replica commits, writes a row of `mysql.gtid_slave_pos` and deletes that row later,
which is more work than changing a few rows. A joined transaction changes the same rows in the same order. The
server only skips the intermediate states, which a slightly later reader would not see either. The Gtid and
Xid events between the transactions are left out, and so are commit markers. This module does no I/O.
"""

import struct
import zlib
from collections.abc import Iterator, Sequence

import msgspec

from wolfscale.mysql.binlog.commit_marker import is_marker, may_end_marked
from wolfscale.mysql.binlog.events import GroupFlag
from wolfscale.mysql.binlog.header import CHECKSUM_BYTES, HEADER_BYTES, EventType
from wolfscale.replication.binlog_server.setting_changes import may_change_settings
from wolfscale.replication.log.group_reader import LoggedGroup

JOINED_BYTES = 1 << 16
"""A joined transaction is at most this large, since its first part commits only with all the others."""
PARALLEL_JOINED_BYTES = 1 << 13
"""Worker threads get smaller joined transactions, because large ones more often have a row in common."""

_GTID_BODY = struct.Struct("<QIBQ")
"""In a group commit, a Gtid event's body has the sequence number, domain, flags and commit id."""
_OWN_COMMIT_IDS = 1 << 63
"""Joined transactions get commit ids from here up; a primary uses query ids, which never get this high."""

_BEGINNING = struct.Struct("<4xB4xI12xH")
"""This struct reads an event's type and length and, in a rows event, the flags after the table id."""
_BEGINNING_BYTES = _BEGINNING.size
_GTID, _XID = int(EventType.GTID), int(EventType.XID)
_BEFORE_ROWS = frozenset(map(int, (EventType.ANNOTATE_ROWS, EventType.TABLE_MAP)))
_ROWS = frozenset(map(int, (EventType.WRITE_ROWS, EventType.UPDATE_ROWS, EventType.DELETE_ROWS)))
_STATEMENT_END = 1
"""A transaction is joined only if its rows events have no flag other than STMT_END_F.

Other flags switch checks off. InnoDB may then load an empty table in bulk, and the rest of the transaction
would not find the rows.
"""

_Part = tuple[LoggedGroup, bytes | memoryview, int, int, int]
"""A part is a group, its events, the start and end offsets of its row changes, and its Xid's offset."""


def joined(groups: Sequence[LoggedGroup], max_bytes: int = JOINED_BYTES) -> Iterator[LoggedGroup]:
    """Yield the groups in order, joining adjacent small, row-only transactions of one primary."""
    run: list[_Part] = []
    size = 0
    for group in groups:
        part = None if may_change_settings(group) else _part(group, max_bytes)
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


def without_marker(group: LoggedGroup) -> LoggedGroup:
    """Return a small transaction without its commit marker, which only the log needs; any other as it is."""
    part = _part(group, JOINED_BYTES) if group.bodies and may_end_marked(group.bodies[-1]) else None
    if part is None:
        return group
    _, events, _, stop, end = part
    return msgspec.structs.replace(group, bodies=(b"".join((events[:stop], events[end:])),))


def _is_alike(one: LoggedGroup, other: LoggedGroup) -> bool:
    return one.gtid.server_id == other.gtid.server_id and one.format is other.format


def _part(group: LoggedGroup, max_bytes: int) -> _Part | None:
    """Return a group as a part to join, or None unless it is a Gtid event, row changes and an Xid event."""
    if not group.transactional or group.bodies is None or len(group.bodies) != 1:
        return None
    [events] = group.bodies
    size = len(events)
    if not _BEGINNING_BYTES <= size <= max_bytes:
        return None
    kind, begin, _ = _BEGINNING.unpack_from(events)
    if kind != _GTID:
        return None
    marker = 0
    at, last = begin, size - _BEGINNING_BYTES
    while at <= last:
        kind, length, flags = _BEGINNING.unpack_from(events, at)
        if kind == _XID and at + length == size:
            return group, events, begin, marker or at, at
        if marker:
            break
        if length < HEADER_BYTES or not (kind in _BEFORE_ROWS or (kind in _ROWS and flags <= _STATEMENT_END)):
            if not is_marker(events[at : at + length]):
                break
            marker = at
        at += length
    return None


def _join(run: Sequence[_Part]) -> LoggedGroup:
    last, events, begin, _, end = run[-1]
    if len(run) == 1:
        return last
    rows = [others[start:stop] for _, others, start, stop, _ in run]
    body = b"".join((_with_own_commit_id(events[:begin]), *rows, events[end:]))
    return msgspec.structs.replace(last, first_index=run[0][0].first_index, bodies=(body,))


def _with_own_commit_id(event: bytes | memoryview) -> bytes | memoryview:
    """Return the Gtid event with a commit id that no other transaction has.

    Worker threads assume that transactions with the same commit id are independent: such transactions ignore
    each other's gap locks, and an error is not retried. The assumption holds only for the last part of a
    joined transaction.
    """
    if len(event) < HEADER_BYTES + _GTID_BODY.size + CHECKSUM_BYTES:
        return event
    sequence, domain, flags, _ = _GTID_BODY.unpack_from(event, HEADER_BYTES)
    if not flags & GroupFlag.GROUP_COMMIT_ID:
        return event
    changed = bytearray(event[:-CHECKSUM_BYTES])
    _GTID_BODY.pack_into(changed, HEADER_BYTES, sequence, domain, flags, _OWN_COMMIT_IDS | sequence)
    return bytes(changed) + zlib.crc32(changed).to_bytes(CHECKSUM_BYTES, "little")
