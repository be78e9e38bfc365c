"""The binlog server takes the time zone out of COMMIT, SAVEPOINT and their like, which need none (pure).

A replica thread would keep that zone, and compute other sessions' generated columns in it (MARIADB.md, 40.4).
"""

import re
from collections.abc import Callable, Iterator

from wolfscale.mysql.binlog.events import QUERY_HEADER, query_text, query_time_zone
from wolfscale.mysql.binlog.header import CHECKSUM_BYTES, HEADER_BYTES, TYPE_AND_LENGTH, EventType, with_body
from wolfscale.mysql.binlog.selection import Slices, split_events
from wolfscale.mysql.binlog.status_variables import Variable, status_variables
from wolfscale.replication.log.group_reader import LoggedGroup

_MAX_EVENT_BYTES = 1 << 12
_QUERY = int(EventType.QUERY)
_CONTROL = (b"COMMIT", b"ROLLBACK", b"SAVEPOINT ", b"XA END ")
_CATALOG = re.compile(b"\x06\x03std")
"""Each Query event of a client's session has this status variable."""


def without_stray_zones(
    group: LoggedGroup, slices_of: Callable[[LoggedGroup], Slices]
) -> Iterator[bytes | memoryview]:
    """Return the slices that are sent for a group, without a time zone in its transaction control."""
    if group.bodies is not None and len(group.bodies) == 1 and not _CATALOG.search(group.bodies[0]):
        return iter(group.bodies)
    return _rewritten(slices_of(group))


def _rewritten(slices: Slices) -> Iterator[bytes]:
    query, length = b"", 0
    for parts in split_events(slices):
        ready = []
        for begins, part in parts:
            if begins:
                length = TYPE_AND_LENGTH.unpack_from(part)[1]
            if query or (begins and part[4] == _QUERY and length <= _MAX_EVENT_BYTES):
                query += part
                if len(query) == length:
                    ready.append(_without_zone(query))
                    query = b""
            else:
                ready.append(part)
        yield b"".join(ready)


def _without_zone(event: bytes) -> bytes:
    if not query_time_zone(event) or not query_text(event, len(event) - CHECKSUM_BYTES).startswith(_CONTROL):
        return event
    *fields, size = QUERY_HEADER.unpack_from(event, HEADER_BYTES)
    rest = event[HEADER_BYTES + QUERY_HEADER.size : -CHECKSUM_BYTES]
    variables = (status_variables(rest[:size]) or {}).items()
    status = b"".join(bytes((code,)) + value for code, value in variables if code != Variable.TIME_ZONE)
    return with_body(event, QUERY_HEADER.pack(*fields, len(status)) + status + rest[size:])
