"""This module decodes and encodes the events in the packets of COM_BINLOG_DUMP.

A packet's payload is a zero byte and an event; a semi-synchronous primary puts 0xEF and a flag between them
(flag 1: acknowledge this event). An ERR packet ends the dump with an error, an EOF packet without one. Events
of 16 MiB and more span several packets; they are passed on in parts, so that none is held in memory whole.
Source: MariaDB sql/sql_repl.cc, sql/semisync_master.cc.
"""

import struct

import msgspec

from wolfscale.mysql.binlog.errors import BinlogError
from wolfscale.mysql.binlog.header import HEADER_BYTES, TYPE_AND_LENGTH
from wolfscale.mysql.constants import MAX_PACKET_PAYLOAD
from wolfscale.mysql.framing import HEADER_BYTES as PACKET_HEADER_BYTES
from wolfscale.mysql.framing import header
from wolfscale.mysql.results import parse_error

PART_BYTES = 1 << 17
"""An event longer than this is returned in parts, the first of which has at least this length."""

_SEMI_SYNC_MAGIC = 0xEF
_ACKNOWLEDGE = 1
_OK = 0x00
_EOF = 0xFE
_ERROR = 0xFF
_PREFIX_BYTES = 1
_SEMI_SYNC_PREFIX_BYTES = 3
_MAX_IN_PACKET = MAX_PACKET_PAYLOAD - _PREFIX_BYTES
_EVENT_PACKET = struct.Struct("<Ix")
"""This layout covers a packet's header, as one integer, and the zero byte that precedes an event."""


class EventPart(msgspec.Struct, frozen=True, gc=False):
    """An event part holds a whole binlog event, or a piece of a long one.

    Attributes:
        data: the bytes of the part.
        first: whether the event begins with this part.
        last: whether the event ends with this part.
        acknowledge: whether the primary waits for an ACK of this event.
    """

    data: bytes
    first: bool
    last: bool
    acknowledge: bool


class DumpDecoder:
    """The decoder turns the bytes of a binlog dump into events.

    Attributes:
        ended: whether the primary has ended the dump normally, with an EOF packet.
    """

    def __init__(self, *, semi_sync: bool = True) -> None:
        """Create a decoder for the bytes that follow COM_BINLOG_DUMP.

        Args:
            semi_sync: whether the replica announced itself as semi-synchronous, so every event has the flag.
        """
        self.ended = False
        self._prefix_bytes = _SEMI_SYNC_PREFIX_BYTES if semi_sync else _PREFIX_BYTES
        self._semi_sync = semi_sync
        self._rest = b""  # the beginning of an incomplete packet
        # These fields track a long payload that is being returned in parts.
        self._left = 0  # bytes of the current packet not yet returned
        self._continues = False  # another packet of the same payload follows
        self._first = False
        self._acknowledge = False

    @property
    def is_between_events(self) -> bool:
        """Return whether no byte of the next event has arrived yet."""
        return not (self._rest or self._left or self._continues)

    def take_back(self) -> bytes:
        """Remove and return the bytes that were fed and are not decoded yet."""
        rest, self._rest = self._rest, b""
        return rest

    def feed(self, data: bytes | bytearray) -> list[EventPart]:
        """Add received bytes, and return the events and event parts that they complete.

        Raises:
            ServerError: the primary ended the dump with an error.
            BinlogError: the bytes are not a binlog dump.
        """
        buffer = b"".join((self._rest, data))
        parts: list[EventPart] = []
        available = len(buffer)
        prefix, semi_sync = self._prefix_bytes, self._semi_sync
        position = 0
        while position < available:
            if self._left or self._continues:
                taken = self._take_part(buffer, position, parts)
                if taken == 0:
                    break
                position += taken
                continue
            start = position + PACKET_HEADER_BYTES
            if available < start:
                break
            length = buffer[position] | buffer[position + 1] << 8 | buffer[position + 2] << 16
            end = start + length
            if available < end and available < start + PART_BYTES:
                break
            if (
                length < prefix + HEADER_BYTES
                or buffer[start] != _OK
                or (semi_sync and buffer[start + 1] != _SEMI_SYNC_MAGIC)
            ):
                self._end(buffer[start:end])
                position = end
                continue
            acknowledge = semi_sync and buffer[start + 2] == _ACKNOWLEDGE
            if length > PART_BYTES:
                self._acknowledge = acknowledge
                self._left = length - prefix
                self._continues = length == MAX_PACKET_PAYLOAD
                self._first = True
                position = start + prefix
                continue
            parts.append(EventPart(buffer[start + prefix : end], True, True, acknowledge))
            position = end
        self._rest = buffer[position:]
        return parts

    def _take_part(self, buffer: bytes, position: int, parts: list[EventPart]) -> int:
        """Append the available part of a long event to `parts`, and return the number of bytes consumed."""
        used = 0
        if not self._left:
            if len(buffer) - position < PACKET_HEADER_BYTES:
                return 0
            length = buffer[position] | buffer[position + 1] << 8 | buffer[position + 2] << 16
            self._left = length
            self._continues = length == MAX_PACKET_PAYLOAD
            used = PACKET_HEADER_BYTES
            position += used
        count = min(self._left, len(buffer) - position)
        if count == 0 and self._left:
            return used
        self._left -= count
        last = not self._left and not self._continues
        data = buffer[position : position + count]
        parts.append(EventPart(data, self._first, last, self._acknowledge))
        self._first = False
        return used + count

    def _end(self, payload: bytes) -> None:
        """Handle a payload that is not an event: record the end of the dump, or raise its error."""
        if payload[:1] == bytes((_ERROR,)):
            raise parse_error(payload)
        if payload[:1] != bytes((_EOF,)) or len(payload) >= 9:
            beginning = payload[:16].hex(" ")
            raise BinlogError(f"a packet that begins with {beginning or 'nothing'} is not a binlog event")
        self.ended = True


class DumpEncoder:
    """The encoder turns binlog events, which may arrive cut anywhere, into the packets of a dump.

    Attributes:
        sequence: the sequence number of the next packet.
    """

    def __init__(self, *, sequence: int = 1) -> None:
        self.sequence = sequence
        self._pending = b""
        self._event_left = 0  # bytes of a long event still to come
        self._packet_left = 0  # bytes of its current packet still to come
        self._packet_is_full = False

    @property
    def in_event(self) -> bool:
        """Return whether the encoder has received only a part of the current event."""
        return bool(self._pending or self._event_left)

    @property
    def in_packet(self) -> bool:
        """Return whether the encoder has returned only a part of the current packet."""
        return bool(self._event_left)

    def encode(self, data: bytes | memoryview) -> bytes:
        """Add event bytes, and return the packet bytes that are ready to be sent.

        Raises:
            BinlogError: an event's length is invalid.
        """
        out: list[bytes | memoryview] = []
        if self._pending:
            data = self._complete_pending(memoryview(data), out)
        # A view of a short event costs more than its copy.
        view = bytes(data) if len(data) <= PART_BYTES else memoryview(data)
        position, end = 0, len(view)
        while position < end:
            if self._event_left:
                position = self._continue_event(view, position, out)
                continue
            position = self._put_whole(view, position, out)
            if end - position < HEADER_BYTES:
                self._pending = bytes(view[position:])
                break
            _, length = TYPE_AND_LENGTH.unpack_from(view, position)
            if length < HEADER_BYTES:
                raise BinlogError(f"an event claims to be {length} bytes long")
            if length <= PART_BYTES:
                self._pending = bytes(view[position:])
                break
            self._event_left = length
            self._begin_packet(length + _PREFIX_BYTES, out)
            out.append(b"\0")
            self._packet_left -= _PREFIX_BYTES
        self.sequence &= 0xFF
        return b"".join(out)

    def _complete_pending(self, data: memoryview, out: list[bytes | memoryview]) -> bytes | memoryview:
        """Encode the short event that the last call left incomplete, and return the bytes that remain."""
        pending, self._pending = self._pending, b""
        if len(pending) >= HEADER_BYTES:
            missing = TYPE_AND_LENGTH.unpack_from(pending)[1] - len(pending)
            if self._put_whole(pending + data[:missing], 0, out):
                return data[missing:]
        return pending + data

    def _put_whole(self, view: bytes | memoryview, position: int, out: list[bytes | memoryview]) -> int:
        """Encode the complete events that fit into one packet each, and return the next event's offset."""
        sequence, size = self.sequence & 0xFF, len(view)
        last, read, pack = size - HEADER_BYTES, TYPE_AND_LENGTH.unpack_from, _EVENT_PACKET.pack
        while position <= last:
            _, length = read(view, position)
            end = position + length
            if end > size or length < HEADER_BYTES or length >= _MAX_IN_PACKET:
                break
            out.append(pack(sequence << 24 | length + _PREFIX_BYTES))
            out.append(view[position:end])
            sequence = sequence + 1 & 0xFF
            position = end
        self.sequence = sequence
        return position

    def _begin_packet(self, left: int, out: list[bytes | memoryview]) -> None:
        """Begin a packet of a payload of which `left` bytes are still to come."""
        self._packet_left = min(left, MAX_PACKET_PAYLOAD)
        self._packet_is_full = self._packet_left == MAX_PACKET_PAYLOAD
        out.append(header(self._packet_left, self.sequence))
        self.sequence += 1

    def _continue_event(self, view: bytes | memoryview, position: int, out: list[bytes | memoryview]) -> int:
        count = min(self._packet_left, len(view) - position)
        out.append(view[position : position + count])
        self._event_left -= count
        self._packet_left -= count
        # A full packet is followed by another one, an empty one if nothing is left.
        if not self._packet_left and self._packet_is_full:
            self._begin_packet(self._event_left, out)
        return position + count
