"""The log holds, before each event group, the marks of sequences that the primary has not yet stored as rows.

A mark says how far a sequence has come, which the binlog does not always show (MARIADB.md, 30.2). So the data
after any group, together with the marks before that group, accounts for every value that its rows hold.

The marks are JSON in Binlog_checkpoint events, which every reader of binlog files passes over. The log has
these in a first fragment with the sequence number 0, which readers skip as a group whose end never came.
"""

from collections.abc import Mapping
from itertools import batched

import msgspec

from wolfscale.mysql.binlog.errors import BinlogError
from wolfscale.mysql.binlog.format import BinlogFormat
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.binlog.header import CHECKSUM_BYTES, HEADER_BYTES, EventType, build_event
from wolfscale.mysql.binlog.selection import whole_events
from wolfscale.mysql.changed_tables import TableName
from wolfscale.replication.log.fragments import Fragment, decode_fragment, encode_fragment
from wolfscale.replication.log.interface import EVENTS, ReplicatedLog
from wolfscale.replication.log.positions import newest_beginning

_NO_GROUP = Gtid(domain=0, server_id=0, sequence=0)
_PREFIX = b"sequences "
_IN_EVENT = 100
"""An event holds this many marks at most, so that a dump never passes it on in parts."""
_LENGTH_BYTES = 4
_NAME_OFFSET = HEADER_BYTES + _LENGTH_BYTES


class Mark(msgspec.Struct, frozen=True, kw_only=True, array_like=True):
    """A mark is the place that a sequence has reached on a primary.

    Attributes:
        cycle: the number of times that the sequence has begun again.
        value: the first value that the sequence has neither issued nor cached.
        reserved: the value at which a server that is behind resumes.
    """

    cycle: int
    value: int
    reserved: int


Marks = Mapping[TableName, Mark | None]
"""None says that the stored mark no longer counts, since its sequence was dropped, renamed or restarted."""

_DECODER = msgspec.json.Decoder(list[tuple[TableName, Mark | None]])


def marks_events(marks: Marks, timestamp: int = 0) -> bytes:
    """Return the events that hold marks."""
    names = (_PREFIX + msgspec.json.encode(part) for part in batched(marks.items(), _IN_EVENT, strict=False))
    bodies = (len(name).to_bytes(_LENGTH_BYTES, "little") + name for name in names)
    return b"".join(
        build_event(EventType.BINLOG_CHECKPOINT, body, server_id=0, timestamp=timestamp) for body in bodies
    )


def holds_marks(event: bytes) -> bool:
    """Return whether an event was made by `marks_events`."""
    return event.startswith(_PREFIX, _NAME_OFFSET) and event[4] == EventType.BINLOG_CHECKPOINT


def parse_marks(events: bytes) -> Marks:
    """Return the marks in a result of `marks_events`.

    Raises:
        BinlogError: an event is damaged.
    """
    texts = (event[_NAME_OFFSET + len(_PREFIX) : -CHECKSUM_BYTES] for event in whole_events([events]))
    try:
        return {name: mark for text in texts for name, mark in _DECODER.decode(text)}
    except ValueError as error:
        raise BinlogError(f"an event with the marks of sequences is damaged: {error}") from error


def marks_entry(events: bytes, binlog_format: BinlogFormat) -> bytes:
    """Return the log entry for events with marks, which must directly precede a group's first fragment."""
    return encode_fragment(
        Fragment(gtid=_NO_GROUP, flags2=0, number=0, is_last=False, format=binlog_format, body=events)
    )


def events_before(log: ReplicatedLog, first_index: int) -> bytes:
    """Return the events with the marks of the group that begins at an index, if it has any."""
    if first_index <= log.first_index:
        return b""
    [entry] = log.read(first_index - 1, first_index - 1, 1)
    fragment = decode_fragment(entry.data, decompress=False) if entry.kind == EVENTS else None
    return bytes(fragment.body) if fragment and fragment.gtid == _NO_GROUP else b""


def newest_events(log: ReplicatedLog, index: int) -> bytes:
    """Return `events_before` for the newest complete group up to an index."""
    found = newest_beginning(log, index)
    return events_before(log, found[0]) if found else b""
