"""An outside replica gets a dummy event in place of a statement with which a new primary enables an event.

The members need that statement, since it disables the scheduled event on the former primary. An outside
replica does not, and would stop at it if it lacked the event: mariadb-dump omits events by default, and table
filters do not apply to ALTER EVENT.
"""

from wolfscale.mysql.binlog.events import query_text
from wolfscale.mysql.binlog.header import CHECKSUM_BYTES, HEADER_BYTES, EventType, parse_header, with_body
from wolfscale.mysql.binlog.selection import split_events
from wolfscale.mysql.binlog.two_phase_alter import DUMMY
from wolfscale.replication.mariadb.scheduled_events import ENABLED_AT_PROMOTION

_COMMENT = DUMMY + b": the new leader enables an event"


def with_dummy_events(group: bytes) -> bytes:
    """Return a whole group with such a statement replaced by a comment of the same length.

    Raises:
        BinlogError: the group does not consist of valid events.
    """
    [events] = split_events([group])
    return b"".join(_replaced(event) for _, event in events)


def _replaced(event: bytes) -> bytes:
    header, end = parse_header(event), len(event) - CHECKSUM_BYTES
    if header.type != EventType.QUERY or not ENABLED_AT_PROMOTION.fullmatch(sql := query_text(event, end)):
        return event
    return with_body(event, event[HEADER_BYTES : end - len(sql)] + _COMMENT.ljust(len(sql)))
