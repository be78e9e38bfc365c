"""These classes track the binlog files that a dump reports in its Rotate and heartbeat events."""

from typing import Protocol

from wolfscale.mysql.binlog.events import build_checkpoint, build_heartbeat, build_rotate
from wolfscale.mysql.binlog.format import build_format_description
from wolfscale.mysql.binlog.header import HEADER_POSITIONS, EventHeader, parse_header
from wolfscale.replication.binlog_server.session import BINLOG_SERVER_ID
from wolfscale.replication.log.file_names import file_name, number_for_readers
from wolfscale.replication.log.file_positions import FilePosition
from wolfscale.replication.log.group_reader import LoggedGroup

FIRST_POSITION = 4
"""The first event of a binlog file begins at this offset."""

BINLOG_SERVER_FILE = "wolfscale.000001"
"""The binlog server reports this file for every group; replicas that use GTIDs only display the name."""

HEARTBEAT_POSITION = 0xFFFFFFFF
"""The binlog server's heartbeats report the highest position that fits into the event.

A position below what the replica has received stops the replica (errors 1623 and 1595).
"""

FILE_BYTES = 1 << 30
"""A new file begins after this many bytes, so that a replica's position never exceeds a heartbeat's."""

_MAX_GAP_BYTES = 1 << 16
"""A gap is filled up to this size, which is far more than the events between two groups take."""


class Files(Protocol):
    """This protocol tracks one dump's binlog files. A group argument of None means that the dump is idle."""

    def ends_before(self, group: LoggedGroup | None) -> bool:
        """Return whether the current binlog file ends before the group."""

    def begin(self, group: LoggedGroup | None, timestamp: int) -> list[bytes]:
        """Return the Rotate events that precede a Format Description event and this group."""

    def advance(self, group: LoggedGroup, size: int) -> None:
        """Record that a group of `size` bytes was sent."""

    def heartbeat(self) -> bytes:
        """Return a heartbeat event, or empty bytes if none can be sent now."""


class BinlogServerFiles:
    """The node's own server is sent fictitious binlog files, since it uses GTIDs and joined transactions."""

    def __init__(self, start: int = FIRST_POSITION) -> None:
        """Begin the first binlog file at the offset `start`."""
        self._start = self._size = start

    def ends_before(self, group: LoggedGroup | None) -> bool:
        """Return whether the current binlog file has reached its maximum size."""
        del group
        return self._size >= FILE_BYTES

    def begin(self, group: LoggedGroup | None, timestamp: int) -> list[bytes]:
        """Return the Rotate event that begins a new file; all files have the same name."""
        del group, timestamp
        self._size, self._start = self._start, FIRST_POSITION
        return [build_rotate(BINLOG_SERVER_FILE, server_id=BINLOG_SERVER_ID, position=self._size)]

    def advance(self, group: LoggedGroup, size: int) -> None:
        """Add the size of a group that was sent to the current file's size."""
        del group
        self._size += size

    def heartbeat(self) -> bytes:
        """Return a heartbeat event whose position has no effect on the replica."""
        return build_heartbeat(
            BINLOG_SERVER_FILE, server_id=BINLOG_SERVER_ID, end_position=HEARTBEAT_POSITION
        )


class PrimaryFiles:
    """Outside readers are sent the primaries' real binlog files, so that they can resume at any position."""

    def __init__(self, start: FilePosition, *, alias: str = "", checksum: bool = True) -> None:
        """Set the position before the dump's first event.

        Args:
            start: the file and offset at which the dump begins.
            alias: another name for the first file; empty for its real name.
            checksum: true if the first event has a CRC32, as all other events have.
        """
        self._position = start
        self._alias = alias
        self._checksum = checksum
        self._has_begun = False
        self._source = ("", 0)  # the last group's file and server id, which rarely change

    def ends_before(self, group: LoggedGroup | None) -> bool:
        """Return whether the group is in another binlog file, as every group of another term is."""
        if group is None or (group.file, group.gtid.server_id) == self._source:
            return False
        return bool(self._source[0]) or _file_of(group) != self._position.file

    def begin(self, group: LoggedGroup | None, timestamp: int) -> list[bytes]:
        """Return the Rotate events that name the group's file, and the position in it."""
        events = []
        if group is not None and self.ends_before(group):
            self._position = FilePosition(_file_of(group), FIRST_POSITION)
            if self._has_begun:
                self._alias = ""
                # As MariaDB does, end the file with a Rotate event that has a timestamp: only such an event
                # makes python-mysql-replication forget its table ids.
                events.append(self._rotate(timestamp))
        return [*events, self._rotate()]

    def advance(self, group: LoggedGroup, size: int) -> None:
        """Advance the binlog position to the end of a group."""
        del size
        self._source = (group.file, group.gtid.server_id)
        self._position = FilePosition(self._position.file, group.end_position)

    def heartbeat(self) -> bytes:
        """Return a heartbeat with the current position, which readers store; none if it exceeds 32 bits."""
        if self._position.offset >= HEADER_POSITIONS:
            return b""
        return build_heartbeat(self._name, server_id=BINLOG_SERVER_ID, end_position=self._position.offset)

    def fill_gap(self, group: LoggedGroup, first: EventHeader) -> bytes:
        """Return a filler event as long as the events that the log omits before a group, or empty bytes.

        mariadb-binlog adds up the lengths of events, so every gap would make it overrun its --stop-position.
        """
        begin = first.end_position - first.length
        gap = begin - self._position.offset
        if self._position.offset == FIRST_POSITION:
            gap -= len(build_format_description(group.format, server_id=BINLOG_SERVER_ID))
        if not 0 < gap <= _MAX_GAP_BYTES:
            return b""
        event = build_checkpoint(self._name, server_id=BINLOG_SERVER_ID, length=gap, end_position=begin)
        return event if len(event) == gap else b""

    def restate(self, group: LoggedGroup) -> bytes:
        """Return the events that set a replica's position to the end of a group."""
        self.advance(group, 0)
        timestamp = parse_header(group.bodies[0]).timestamp if group.bodies else 0
        # A replica forgets the format at a Rotate event.
        described = build_format_description(group.format, server_id=BINLOG_SERVER_ID, timestamp=timestamp)
        return self._rotate() + described

    @property
    def _name(self) -> str:
        return self._alias or file_name(self._position.file)

    def _rotate(self, timestamp: int = 0) -> bytes:
        checksum, self._has_begun = self._checksum or self._has_begun, True
        return build_rotate(
            self._name,
            server_id=BINLOG_SERVER_ID,
            position=self._position.offset,
            checksum=checksum,
            timestamp=timestamp,
        )


def _file_of(group: LoggedGroup) -> int:
    return number_for_readers(group.file, group.gtid.server_id)
