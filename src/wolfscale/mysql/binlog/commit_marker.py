"""A commit marker is a savepoint that makes a transaction's event group name its connection.

Before 11.5, MariaDB logs no connection id with row events. It logs a SAVEPOINT as a Query event, which has
the id in every version. Source: MariaDB sql/log.cc, binlog_savepoint_set.
"""

from wolfscale.mysql.binlog.errors import BinlogError
from wolfscale.mysql.binlog.events import query_text
from wolfscale.mysql.binlog.header import CHECKSUM_BYTES, HEADER_BYTES, EventType

SET_MARKER = b"SAVEPOINT wolfscale_commit"
LOGGED_MARKERS = frozenset({SET_MARKER, b"SAVEPOINT `wolfscale_commit`", b'SAVEPOINT "wolfscale_commit"'})
"""The session's `sql_mode` and `sql_quote_show_create` decide how the binary log quotes the name."""
_QUERY = int(EventType.QUERY)
_TAIL_BYTES = 64
"""The end of a group has the marker's name within this many bytes: a checksum and an Xid event follow it."""


def is_marker(event: bytes | memoryview) -> bool:
    """Return whether an event, given with its checksum, is a commit marker."""
    if len(event) < HEADER_BYTES or event[4] != _QUERY:
        return False
    try:
        return query_text(event, len(event) - CHECKSUM_BYTES) in LOGGED_MARKERS
    except BinlogError:
        return False


def may_end_marked(events: bytes | memoryview) -> bool:
    """Return whether a group's last bytes name the marker, which is quick, but which a row can do too."""
    return b"wolfscale_commit" in bytes(events[-_TAIL_BYTES:])
