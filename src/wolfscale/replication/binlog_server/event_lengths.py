"""Some events are shorter or longer in the log than in the primary's binlog (`mysql.binlog.logged_text`).

Most readers take their position from an event's header. But mariadb-binlog adds up the events' lengths for
its --stop-position (client/mysqlbinlog.cc). A MariaDB replica adds them up too, and corrects the sum only
upwards (sql/slave.cc, queue_event). This module does no I/O.
"""

from collections.abc import Iterator

from wolfscale.mysql.binlog.header import (
    CHECKSUM_BYTES,
    HEADER_BYTES,
    HEADER_POSITIONS,
    EventType,
    length_in_file,
    parse_header,
    with_body,
)
from wolfscale.mysql.binlog.selection import Slices, split_events
from wolfscale.replication.log.group_reader import LoggedGroup


def has_grown(group: LoggedGroup) -> bool:
    """Return whether a group is a statement that is longer than it was in the primary's binlog."""
    if not group.is_statement or group.bodies is None:
        return False
    first = parse_header(group.bodies[0])
    written = (group.end_position - first.end_position + first.length) % HEADER_POSITIONS
    return sum(map(len, group.bodies)) > written


class Padding:
    """This filter pads or cuts the text beside rows, so that one dump's lengths add up to its positions."""

    def __init__(self) -> None:
        self._excess = 0
        """The events so far are longer by this many bytes than they were in the primary's binlog."""

    def padded(self, slices: Slices) -> Iterator[bytes]:
        """Yield a group's events, in slices that are cut anywhere.

        Raises:
            BinlogError: the slices do not hold valid events.
        """
        end: int | None = None
        held, missing = b"", 0
        for parts in split_events(slices):
            ready = []
            for begins, part in parts:
                if begins:
                    header = parse_header(part)
                    if end is None:
                        end = header.end_position - header.length
                    written = length_in_file(header, end)
                    self._excess += header.length - written
                    end += written
                    missing = header.length if self._excess and header.type == EventType.ANNOTATE_ROWS else 0
                if not missing:
                    ready.append(part)
                    continue
                held, missing = held + part, missing - len(part)
                if not missing:
                    # A slice may have thousands of texts, each of which was long.
                    yield b"".join((*ready, self._fitted(held)))
                    held, ready = b"", []
            yield b"".join(ready)

    def _fitted(self, event: bytes) -> bytes:
        text = event[HEADER_BYTES:-CHECKSUM_BYTES]
        length = max(1, len(text) - self._excess)
        self._excess += length - len(text)
        return with_body(event, text[:length].ljust(length))
