"""This module assembles a sequence of binlog events into slices of event groups.

A group consists of all events under one GTID. It is passed on in slices of limited size as it arrives, so a
long group is never held in memory whole, even if it is a single event.

A group's events show where it ends (MariaDB sql/sql_repl.cc, send_event_to_slave). A standalone group ends
with its statement; any other group ends with Xid, XA PREPARE, or a Query event that commits or rolls back. A
semi-synchronous primary also flags the last event of a group that a session waits for. The flag ends the
group even on an event that does not look like the last one, and such a group never counts as transactional.
"""

import zlib

import msgspec

from wolfscale.mysql.binlog.commit_marker import LOGGED_MARKERS
from wolfscale.mysql.binlog.dump import PART_BYTES
from wolfscale.mysql.binlog.errors import BinlogError, ChecksumMismatch
from wolfscale.mysql.binlog.events import (
    NON_TRANSACTIONAL_FLAGS,
    GroupFlag,
    Statement,
    parse_gtid_event,
    parse_query,
    parse_rotate,
    query_text,
)
from wolfscale.mysql.binlog.format import BinlogFormat, ChecksumAlgorithm, parse_format_description
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.binlog.header import (
    CHECKSUM_BYTES,
    HEADER,
    HEADER_BYTES,
    HEADER_POSITIONS,
    EventType,
    check_checksum,
)
from wolfscale.mysql.binlog.logged_passwords import with_hashes
from wolfscale.mysql.binlog.logged_text import LoggedText
from wolfscale.mysql.binlog.statement_tag import TAIL_BYTES

SLICE_BYTES = 1 << 20

# Plain integers: an enum member is looked up twice as slowly, and this happens for every event.
_QUERY = int(EventType.QUERY)
_QUERY_COMPRESSED = int(EventType.QUERY_COMPRESSED)
_GTID = int(EventType.GTID)
_XID = int(EventType.XID)
_ANNOTATE_ROWS = int(EventType.ANNOTATE_ROWS)
_WITH_TEXT = (_QUERY, _ANNOTATE_ROWS)
_STANDALONE = int(GroupFlag.STANDALONE)
_TRANSACTIONAL = int(GroupFlag.TRANSACTIONAL)
_CLASSIFYING_FLAGS = int(GroupFlag.TRANSACTIONAL | NON_TRANSACTIONAL_FLAGS)
CONTROL_EVENTS = frozenset(
    {
        EventType.STOP,
        EventType.ROTATE,
        EventType.FORMAT_DESCRIPTION,
        EventType.INCIDENT,
        EventType.HEARTBEAT,
        EventType.BINLOG_CHECKPOINT,
        EventType.GTID_LIST,
        EventType.START_ENCRYPTION,
    }
)
"""These events belong to a file or a dump, and not to a group."""
_ENDS_GROUP = frozenset({EventType.XID, EventType.XA_PREPARE})
_ENDS_STANDALONE = frozenset({EventType.QUERY, EventType.QUERY_COMPRESSED, EventType.EXECUTE_LOAD_QUERY})
_ENDING_STATEMENTS = (b"COMMIT", b"ROLLBACK")
_ENDING_XA_STATEMENTS = (b"XA COMMIT", b"XA ROLLBACK")
_FRAME_STATEMENTS = (b"BEGIN", b"COMMIT", b"ROLLBACK", *LOGGED_MARKERS)


def is_transactional(flags2: int) -> bool:
    """Return whether a group with these flags is transactional, provided that it ends in an Xid event."""
    return flags2 & _CLASSIFYING_FLAGS == _TRANSACTIONAL


class GroupEnd(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """This record holds the facts about an event group that are known once the group is complete.

    Attributes:
        transactional: whether the group is transactional, i.e. only a transaction in engines that can roll
            back. It then ends in Xid, and its flags have TRANSACTIONAL and none of STANDALONE, DDL,
            PREPARED_XA and COMPLETED_XA.
        file: the name of the group's binlog file, without its directory; empty if it is unknown.
        end_position: the offset at which the group ends in that file.
        acknowledge: whether the primary waits for an ACK of this position.
        statement: the group's first statement other than BEGIN and the like; None if it has only row events.
    """

    transactional: bool
    file: str
    end_position: int
    acknowledge: bool
    statement: Statement | None


class GroupSlice(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """A slice holds some bytes of an event group; the slices of a group, joined, are its events.

    Attributes:
        gtid: the group's GTID.
        flags2: the `GroupFlag` bits of the group's Gtid event.
        number: the slice's number within the group, from 0.
        data: the bytes, at most the assembler's slice size.
        end: the facts about the complete group; set in the last slice only.
    """

    gtid: Gtid
    flags2: int
    number: int
    data: bytes
    end: GroupEnd | None


class _Event:
    """This object tracks a long event that arrives in parts: its header fields and its checksum so far."""

    __slots__ = ("checksum", "end_position", "head", "held", "left", "length", "tail", "type")

    def __init__(self, head: bytes, event_type: int, length: int, end_position: int) -> None:
        self.head = head
        self.type = event_type
        self.length = length
        self.end_position = end_position
        self.left = length
        self.checksum = 0
        self.tail = b""
        self.held = bytearray()

    def add(self, data: bytes) -> None:
        """Count a part's bytes, and add them to the checksum except for the event's last four bytes."""
        self.left -= len(data)
        data = self.tail + data
        cut = max(0, len(data) - CHECKSUM_BYTES)
        self.checksum = zlib.crc32(memoryview(data)[:cut], self.checksum)
        self.tail = data[cut:]


class _Group:
    """This object collects the event group that is being received."""

    __slots__ = ("begin", "flags2", "gtid", "number", "omitted", "parts", "size", "statement")

    def __init__(self, gtid: Gtid, flags2: int, begin: int) -> None:
        self.gtid = gtid
        self.begin = begin
        self.flags2 = flags2
        self.number = 0
        self.parts: list[bytes | memoryview] = []
        self.size = 0
        self.omitted = 0  # the file has this many bytes more
        self.statement: Statement | None = None


class GroupAssembler:
    """The assembler turns binlog events into slices of event groups.

    Attributes:
        file: the current binlog file, as named by the last Rotate event.
        format: the format of the current events; None before the first Format Description event.
        ends_by_flag: the number of groups whose end only the primary's semi-sync flag indicated.
    """

    def __init__(
        self,
        *,
        slice_bytes: int = SLICE_BYTES,
        file: str = "",
        checksums: bool = True,
        text: LoggedText | None = None,
    ) -> None:
        """Create an assembler that starts between two event groups.

        Args:
            slice_bytes: the size of a slice; only the last slice of a group can be shorter.
            file: the name of the binlog file, if the events are read from a file.
            checksums: whether the events before the first Format Description event have a CRC32.
            text: what to keep of statements' text in events with a CRC32; None leaves all events as they are.
        """
        self._text = text
        self.file = file
        self.format: BinlogFormat | None = None
        self.ends_by_flag = 0
        self._slice_bytes = slice_bytes
        self._checksums = checksums
        self._event: _Event | None = None
        self._group: _Group | None = None
        self._long_file_end = 0  # the last group's end, once it is beyond 4 GiB

    @property
    def open_group(self) -> tuple[Gtid, int] | None:
        """Return the GTID and flags2 of the group that has begun but not ended, or None."""
        return (self._group.gtid, self._group.flags2) if self._group is not None else None

    @property
    def awaits_usual_group(self) -> bool:
        """Return whether no group is open, and the next has checksums and positions that fit into 32 bits."""
        return self._group is None and self._checksums and self.format is not None and not self._long_file_end

    @property
    def awaits_rows(self) -> bool:
        """Return whether a group with checksums is open, and all its events so far are complete."""
        return self._group is not None and self._event is None and self._checksums

    def receive_rows(self, events: bytes, omitted: int) -> list[GroupSlice]:
        """Add whole row events, and return the completed slices.

        The caller has verified their checksums, and has left `omitted` bytes of their text out.
        """
        group = self._open(events[4])
        group.omitted += omitted
        return self._extend(group, events)

    def receive(
        self, data: bytes, *, first: bool = True, last: bool = True, acknowledge: bool = False
    ) -> list[GroupSlice]:
        """Add a whole event or the next part of one, and return the slices that it completes.

        Args:
            data: the bytes; a first part holds the whole event or at least 64 bytes.
            first: whether the event begins with these bytes.
            last: whether the event ends with these bytes.
            acknowledge: whether the primary flagged this event for a semi-sync ACK.

        Raises:
            ChecksumMismatch: the event was damaged.
            BinlogError: the event is malformed, or is not valid at this point.
        """
        if first and last:
            if len(data) < HEADER_BYTES:
                raise BinlogError(f"an event of {len(data)} bytes has no header")
            _, event_type, server_id, length, end_position, _ = HEADER.unpack_from(data)
            if length != len(data):
                raise BinlogError(f"an event of {len(data)} bytes claims to be {length} bytes long")
            if self._checksums or event_type == EventType.FORMAT_DESCRIPTION:
                check_checksum(data)
            if event_type in CONTROL_EVENTS:
                self._control(event_type, data)
                return []
            if event_type == _GTID:
                self._begin_group(data, server_id, max(0, end_position - length))
            elif self._text is not None and event_type in _WITH_TEXT and self._checksums:
                data = self._kept(self._text, data, length)
            return self._append(data, data, event_type, end_position, whole=True, acknowledge=acknowledge)
        return self._receive_part(data, first=first, last=last, acknowledge=acknowledge)

    def _receive_part(self, data: bytes, *, first: bool, last: bool, acknowledge: bool) -> list[GroupSlice]:
        if first:
            if len(data) < HEADER_BYTES:
                raise BinlogError(f"the first {len(data)} bytes of an event have no header")
            _, event_type, _, length, end_position, _ = HEADER.unpack_from(data)
            if event_type in CONTROL_EVENTS or event_type == _GTID:
                raise BinlogError(f"an event of type {event_type} is {length} bytes long")
            self._event = _Event(data, event_type, length, end_position)
        event = self._event
        if event is None:
            raise BinlogError("the beginning of an event is missing")
        event.add(data)
        # An empty part may be the last one: a payload of exactly 16 MiB - 1 is followed by an empty packet.
        if event.left < 0 or (last and event.left):
            raise BinlogError(f"an event of type {event.type} is not {event.length} bytes long as it claims")
        text = self._text if event.type in _WITH_TEXT and self._checksums else None
        if text is not None:
            event.held += data
            if event.type == _ANNOTATE_ROWS:
                del event.held[PART_BYTES:-TAIL_BYTES]
        if not last:
            return self._extend(self._open(event.type), data) if text is None else []
        self._event = None
        if self._checksums and event.checksum != int.from_bytes(event.tail, "little"):
            raise ChecksumMismatch(event.type, event.end_position)
        if text is not None:
            data = event.head = self._kept(text, bytes(event.held), event.length)
        return self._append(
            data, event.head, event.type, event.end_position, whole=False, acknowledge=acknowledge
        )

    def _kept(self, text: LoggedText, event: bytes, length: int) -> bytes:
        """Return what the open group keeps of an event with text, which had `length` bytes."""
        kept = text.annotation(event) if event[4] == _ANNOTATE_ROWS else with_hashes(event, text.passwords)
        self._open(event[4]).omitted += length - len(kept)
        return kept

    def _extend(self, group: _Group, data: bytes) -> list[GroupSlice]:
        group.parts.append(data)
        group.size += len(data)
        return self._full_slices(group)

    def _control(self, event_type: int, event: bytes) -> None:
        """Handle an event that belongs to the file or the stream, not to a group."""
        if event_type == EventType.HEARTBEAT:
            return
        if event_type == EventType.INCIDENT:
            raise BinlogError(
                "MariaDB has changed a table and could not log that (an Incident event), as a table without "
                "transactions where tmpdir is full: what it changed is on no other server"
            )
        if event_type == EventType.START_ENCRYPTION:
            raise BinlogError("an encrypted binlog cannot be read: set encrypt_binlog=OFF")
        if self._group is not None:
            raise BinlogError(f"the end of group {self._group.gtid} is missing")
        if event_type == EventType.ROTATE:
            self.file = parse_rotate(event, checksum=self._checksums)
            self._long_file_end = 0
        elif event_type == EventType.FORMAT_DESCRIPTION:
            self.format, checksum = parse_format_description(event)
            self._checksums = checksum is ChecksumAlgorithm.CRC32

    def _begin_group(self, event: bytes, server_id: int, position: int) -> None:
        if self._group is not None:
            raise BinlogError(f"the end of group {self._group.gtid} is missing")
        begin = parse_gtid_event(event, server_id)
        self._group = _Group(begin.gtid, begin.flags2, position)

    def _open(self, event_type: int) -> _Group:
        group = self._group
        if group is None:
            raise BinlogError(
                f"an event of type {event_type} is outside any GTID group, so it may not have been "
                "written by MariaDB"
            )
        return group

    def _append(
        self, data: bytes, head: bytes, event_type: int, end_position: int, *, whole: bool, acknowledge: bool
    ) -> list[GroupSlice]:
        """Add the last (or only) bytes of an event to its group; the group may end with it."""
        group = self._open(event_type)
        group.parts.append(data)
        group.size += len(data)
        ends = event_type in _ENDS_GROUP
        if event_type in (_QUERY, _QUERY_COMPRESSED):
            ends = self._take_query(group, head, event_type, whole=whole)
        elif group.flags2 & _STANDALONE and event_type in _ENDS_STANDALONE:
            ends = True
        transactional = event_type == _XID and is_transactional(group.flags2)
        if acknowledge and not ends:
            self.ends_by_flag += 1
            ends = True
        if not ends:
            return self._full_slices(group) if group.size > self._slice_bytes else []
        self._group = None
        slices = self._full_slices(group)
        end = GroupEnd(
            transactional=transactional,
            file=self.file,
            end_position=self._whole_position(group, end_position),
            acknowledge=acknowledge,
            statement=group.statement,
        )
        slices.append(
            GroupSlice(
                gtid=group.gtid,
                flags2=group.flags2,
                number=group.number,
                data=b"".join(group.parts),
                end=end,
            )
        )
        return slices

    def _whole_position(self, group: _Group, end_position: int) -> int:
        """Return the full offset at which a group ends in its file; event headers hold only 32 bits of it.

        MariaDB rotates the binlog only between groups, so one large transaction makes a file of any length.
        """
        begin = group.begin
        if self._long_file_end:
            begin = self._long_file_end + (begin - self._long_file_end) % HEADER_POSITIONS
        end = begin + group.number * self._slice_bytes + group.size + group.omitted
        if end < HEADER_POSITIONS:
            return end_position
        # The byte count gives the number of 32-bit overflows, and the header gives the remainder.
        end = end_position + round((end - end_position) / HEADER_POSITIONS) * HEADER_POSITIONS
        self._long_file_end = end
        return end

    def _take_query(self, group: _Group, head: bytes, event_type: int, *, whole: bool) -> bool:
        """Keep the group's first statement, and return whether the group ends with this Query event."""
        end = len(head) - CHECKSUM_BYTES if whole and self._checksums else len(head)
        ends = bool(group.flags2 & _STANDALONE)
        # BEGIN, COMMIT and the like are too short to be compressed.
        if event_type == _QUERY and whole:
            sql = query_text(head, end)
            if sql in _FRAME_STATEMENTS:
                return ends or sql in _ENDING_STATEMENTS
            ends = ends or sql.startswith(_ENDING_XA_STATEMENTS)
        if group.statement is None:
            group.statement = parse_query(head, end=end, compressed=event_type == _QUERY_COMPRESSED)
        return ends

    def _full_slices(self, group: _Group) -> list[GroupSlice]:
        """Cut the full slices off a group, always leaving some bytes for the last slice."""
        size = self._slice_bytes
        slices = []
        while group.size > size:
            # Slices are cut after each part, so all that exceeds this slice is in the last part.
            last = memoryview(group.parts.pop())
            group.size -= size
            slices.append(
                GroupSlice(
                    gtid=group.gtid,
                    flags2=group.flags2,
                    number=group.number,
                    data=b"".join([*group.parts, last[: -group.size]]),
                    end=None,
                )
            )
            group.number += 1
            group.parts = [last[-group.size :]]
        return slices
