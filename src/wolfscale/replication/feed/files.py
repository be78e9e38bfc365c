"""The binlog files that a dump says its groups are in: where one begins, and what a heartbeat reports."""

from typing import Protocol

from wolfscale.mysql.binlog.events import build_checkpoint, build_heartbeat, build_rotate
from wolfscale.mysql.binlog.format import build_format_description
from wolfscale.mysql.binlog.header import HEADER_POSITIONS, EventHeader
from wolfscale.replication.feed.session import FEED_SERVER_ID
from wolfscale.replication.log.file_names import file_name, number_for_readers
from wolfscale.replication.log.file_positions import FilePosition
from wolfscale.replication.log.group_reader import LoggedGroup

FIRST_POSITION = 4
"""Where the first event of a file begins."""

FEED_FILE = "wolfscale.000001"
"""The binlog file that the feed says everything is in; replicas that use GTIDs only show it."""

HEARTBEAT_POSITION = 0xFFFFFFFF
"""The highest that fits into a heartbeat: one below what a replica was sent stops it (1623, 1595)."""

FILE_BYTES = 1 << 30
"""After so many the feed says that another file begins: a replica counts beyond what a heartbeat can say."""

_MAX_GAP_BYTES = 1 << 16
"""Far more than the events between two groups take."""


class Files(Protocol):
    """The files of one dump. Where a method takes a group, None means that the dump is idle."""

    def ends_before(self, group: LoggedGroup | None) -> bool:
        """Whether the present file ends before this group."""

    def begin(self, group: LoggedGroup | None, timestamp: int) -> list[bytes]:
        """Return the Rotate events that precede a Format Description event and this group."""

    def advance(self, group: LoggedGroup, size: int) -> None:
        """Note that a group of so many bytes was sent."""

    def heartbeat(self) -> bytes:
        """Return a heartbeat event; empty when none can be sent now."""


class FeedFiles:
    """Made-up files for a server of the node's own, which goes by GTIDs and gets transactions joined."""

    def __init__(self, start: int = FIRST_POSITION) -> None:
        """Begin the first file at a position."""
        self._start = self._size = start

    def ends_before(self, group: LoggedGroup | None) -> bool:
        """Whether the file is long enough."""
        del group
        return self._size >= FILE_BYTES

    def begin(self, group: LoggedGroup | None, timestamp: int) -> list[bytes]:
        """Return a Rotate event; all files have one name."""
        del group, timestamp
        self._size, self._start = self._start, FIRST_POSITION
        return [build_rotate(FEED_FILE, server_id=FEED_SERVER_ID, position=self._size)]

    def advance(self, group: LoggedGroup, size: int) -> None:
        """Count the bytes of a group."""
        del group
        self._size += size

    def heartbeat(self) -> bytes:
        """Return a heartbeat whose position has no effect."""
        return build_heartbeat(FEED_FILE, server_id=FEED_SERVER_ID, end_position=HEARTBEAT_POSITION)


class PrimaryFiles:
    """The files that the primaries wrote, for outside readers: they can start again at any position here."""

    def __init__(self, start: FilePosition, *, alias: str = "", checksum: bool = True) -> None:
        """Begin before the dump's first event.

        Args:
            start: where the dump begins.
            alias: another name for the first file; empty: none.
            checksum: the first event has a CRC32, as all others have.
        """
        self._position = start
        self._alias = alias
        self._checksum = checksum
        self._has_begun = False
        self._source = ("", 0)  # file and server id of the last group: most groups have the same

    def ends_before(self, group: LoggedGroup | None) -> bool:
        """Whether the group is in another file, as every group of another term is."""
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
                # As MariaDB does, end the file with a Rotate event that has a time: python-mysql-replication
                # forgets table ids at no other.
                events.append(self._rotate(timestamp))
        return [*events, self._rotate()]

    def advance(self, group: LoggedGroup, size: int) -> None:
        """Move to the end of a group."""
        del size
        self._source = (group.file, group.gtid.server_id)
        self._position = FilePosition(self._position.file, group.end_position)

    def heartbeat(self) -> bytes:
        """Return a heartbeat with the present position, which readers keep; none where that does not fit."""
        if self._position.offset >= HEADER_POSITIONS:
            return b""
        return build_heartbeat(self._name, server_id=FEED_SERVER_ID, end_position=self._position.offset)

    def fill_gap(self, group: LoggedGroup, first: EventHeader) -> bytes:
        """Return one event as long as those that the log lacks before a group's first; empty: it lacks none.

        mariadb-binlog adds up the lengths of events, and would pass its --stop-position by every gap.
        """
        begin = first.end_position - first.length
        gap = begin - self._position.offset
        if self._position.offset == FIRST_POSITION:
            gap -= len(build_format_description(group.format, server_id=FEED_SERVER_ID))
        if not 0 < gap <= _MAX_GAP_BYTES:
            return b""
        event = build_checkpoint(self._name, server_id=FEED_SERVER_ID, length=gap, end_position=begin)
        return event if len(event) == gap else b""

    @property
    def _name(self) -> str:
        return self._alias or file_name(self._position.file)

    def _rotate(self, timestamp: int = 0) -> bytes:
        checksum, self._has_begun = self._checksum or self._has_begun, True
        return build_rotate(
            self._name,
            server_id=FEED_SERVER_ID,
            position=self._position.offset,
            checksum=checksum,
            timestamp=timestamp,
        )


def _file_of(group: LoggedGroup) -> int:
    return number_for_readers(group.file, group.gtid.server_id)
