"""An outside replica gets other events in place of two statements of a new primary.

The members need the statement that enables a scheduled event, since it disables the event on the former
primary. An outside replica does not, and would stop at it if it lacked the event: mariadb-dump omits events
by default, and table filters do not apply to ALTER EVENT. It gets a comment.

For the statement of `mariadb.incident` it gets an Incident event, at which it stops with error 1590.
"""

import struct

from wolfscale.mysql.binlog.events import query_text
from wolfscale.mysql.binlog.header import CHECKSUM_BYTES, HEADER_BYTES, EventType, parse_header, with_body
from wolfscale.mysql.binlog.selection import split_events
from wolfscale.mysql.binlog.two_phase_alter import DUMMY
from wolfscale.replication.mariadb.incident import INCIDENT
from wolfscale.replication.mariadb.scheduled_events import ENABLED_AT_PROMOTION

_COMMENT = DUMMY + b": the new leader enables an event"
_LOST_EVENTS = 1
_ADVICE = b"WolfScale: the log may lack changes; copy the data again"
"""A replica's error shows 64 characters of this message."""
_INCIDENT_BODY = struct.pack("<HB", _LOST_EVENTS, len(_ADVICE)) + _ADVICE


def with_dummy_events(group: bytes) -> bytes:
    """Return a whole group with such a statement replaced by an event of the same length.

    Raises:
        BinlogError: the group does not consist of valid events.
    """
    [events] = split_events([group])
    return b"".join(_replaced(event) for _, event in events)


def _replaced(event: bytes) -> bytes:
    header, end = parse_header(event), len(event) - CHECKSUM_BYTES
    if header.type != EventType.QUERY:
        return event
    sql = query_text(event, end)
    if ENABLED_AT_PROMOTION.fullmatch(sql):
        return with_body(event, event[HEADER_BYTES : end - len(sql)] + _COMMENT.ljust(len(sql)))
    if sql == INCIDENT.encode():
        return with_body(event, _INCIDENT_BODY.ljust(end - HEADER_BYTES, b"\0"), EventType.INCIDENT)
    return event
