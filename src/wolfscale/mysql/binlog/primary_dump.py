"""This module turns a semi-synchronous primary's dump into group slices and binlog checkpoints.

Nearly all groups are small row-based transactions, and a client waits for each, so a fast path reads them in
one pass. Any other group, or a damaged one, goes to `DumpDecoder` and `GroupAssembler` from its beginning.
All clients wait for a large group, so its row events are only verified here, and passed on together.
"""

import struct
from zlib import crc32

import msgspec

from wolfscale.mysql.binlog.commit_marker import is_marker
from wolfscale.mysql.binlog.dump import PART_BYTES, DumpDecoder
from wolfscale.mysql.binlog.groups import GroupAssembler, GroupEnd, GroupSlice, is_transactional
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.binlog.header import CHECKSUM_BYTES, CRC32_RESIDUE, HEADER_BYTES, EventType
from wolfscale.mysql.binlog.logged_text import LoggedText
from wolfscale.mysql.binlog.small_transactions import ROW_EVENTS, SMALL_BYTES

_PACKET = struct.Struct("<I3s4xB4xI")
"""This layout covers a packet's header, its semi-sync prefix, and its event's type and length."""
_BEGINNING = struct.Struct("<5xIII2xQIB")
"""This layout covers a Gtid event's server id, length, end position, sequence number, domain and flags."""
_END_POSITION = struct.Struct("<13xI")
_UNFLAGGED, _FLAGGED = b"\0\xef\0", b"\0\xef\1"
_BEFORE_EVENT = 7
_SHORTEST = HEADER_BYTES + CHECKSUM_BYTES
_LAST_BEGIN = (1 << 32) - SMALL_BYTES
"""A group that begins at this offset or later may have positions that overflow an event header's 32 bits."""
_XID, _ANNOTATE_ROWS = int(EventType.XID), int(EventType.ANNOTATE_ROWS)
_FIRST = frozenset({int(EventType.GTID)})
_CHECKPOINT = int(EventType.BINLOG_CHECKPOINT)


class Checkpoint(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """A checkpoint marks the end of a Binlog_checkpoint event; a primary's binlog ends with one or a group.

    The opening events of a binlog file end with a Binlog_checkpoint event, and another follows when crash
    recovery no longer needs the previous file.

    Attributes:
        file: the binlog file that holds the event.
        end_position: the offset at which the event ends in that file.
    """

    file: str
    end_position: int


class PrimaryDump:
    """This parser reads the binlog dump of one connection to the primary, without doing any I/O.

    Attributes:
        decoder: the packet decoder, which knows whether the dump has ended.
        assembler: the group assembler, which knows the file and the format of the events.
    """

    def __init__(self, text: LoggedText) -> None:
        """Create a parser whose slices keep this much of the statements' text."""
        self._text = text
        self.decoder = DumpDecoder()
        self.assembler = GroupAssembler(text=text)
        self._beginning = b""
        """These bytes are the beginning of a group that may turn out to be a small transaction."""
        self._is_between = False
        """This is true if the next byte begins a packet between two groups, so the fast path can be used."""

    def feed(self, data: bytes) -> list[GroupSlice | Checkpoint]:
        """Add received bytes, and return the slices and checkpoints that they complete.

        Raises:
            ServerError: the primary ended the dump with an error.
            BinlogError: the bytes are not a binlog dump, or are damaged.
        """
        slices: list[GroupSlice | Checkpoint] = []
        if self._is_between:
            data = self._beginning + data
            at, may_go_on = self._take_small(data, slices)
            self._beginning = data = data[at:]
            if may_go_on:
                return slices
            self._beginning = b""
        assembler = self.assembler
        if assembler.awaits_rows:
            rows, omitted, data = _leading_rows(self.decoder.take_back() + data, self._text)
            if rows:
                slices += assembler.receive_rows(rows, omitted)
        for part in self.decoder.feed(data):
            slices += assembler.receive(
                part.data, first=part.first, last=part.last, acknowledge=part.acknowledge
            )
            if part.first and part.data[4] == _CHECKPOINT:
                [end_position] = _END_POSITION.unpack_from(part.data)
                slices.append(Checkpoint(file=assembler.file, end_position=end_position))
        self._is_between = self.decoder.is_between_events and assembler.awaits_usual_group
        return slices

    def _take_small(self, data: bytes, slices: list[GroupSlice | Checkpoint]) -> tuple[int, bool]:
        """Parse the leading small transactions; return their end, and whether the rest may become another."""
        began = at = 0
        events: list[bytes] = []
        expected = _FIRST
        size, read = len(data), _PACKET.unpack_from
        last = size - _PACKET.size
        while at <= last:
            header, prefix, kind, length = read(data, at)
            start = at + _BEFORE_EVENT
            at = start + length
            if header & 0xFFFFFF != length + 3:
                return began, False
            events.append(data[start:at])
            if prefix == _UNFLAGGED and kind in expected:
                expected = ROW_EVENTS
                continue
            if prefix == _UNFLAGGED and expected is ROW_EVENTS and is_marker(events[-1]):
                continue
            if kind != _XID or prefix not in (_UNFLAGGED, _FLAGGED) or at - began > SMALL_BYTES:
                return began, False
            if at > size:
                return began, True
            piece = self._slice_of(events, prefix == _FLAGGED) if expected is ROW_EVENTS else None
            if piece is None:
                return began, False
            slices.append(piece)
            began, events, expected = at, [], _FIRST
        # An error, or the end of the dump, may be shorter than any event.
        return began, at - began <= SMALL_BYTES and (at + 4 >= size or not data[at + 4])

    def _slice_of(self, events: list[bytes], acknowledge: bool) -> GroupSlice | None:
        for place, event in enumerate(events):
            if len(event) < _SHORTEST or crc32(event) != CRC32_RESIDUE:
                return None
            if event[4] == _ANNOTATE_ROWS:
                events[place] = self._text.annotation(event)
        if len(events[0]) < _BEGINNING.size:
            return None
        server_id, length, position, sequence, domain, flags2 = _BEGINNING.unpack_from(events[0])
        if position - length >= _LAST_BEGIN or not is_transactional(flags2):
            return None
        end = GroupEnd(
            transactional=True,
            file=self.assembler.file,
            end_position=_END_POSITION.unpack_from(events[-1])[0],
            acknowledge=acknowledge,
            statement=None,
        )
        gtid = Gtid(domain=domain, server_id=server_id, sequence=sequence)
        return GroupSlice(gtid=gtid, flags2=flags2, number=0, data=b"".join(events), end=end)


def _leading_rows(data: bytes, text: LoggedText) -> tuple[bytes, int, bytes]:
    """Return the leading packets' intact, unflagged row events, the bytes omitted of them, and the rest."""
    events: list[bytes | memoryview] = []
    view, at, omitted = memoryview(data), 0, 0
    size, read = len(data), _PACKET.unpack_from
    last = size - _PACKET.size
    while at <= last:
        header, prefix, kind, length = read(data, at)
        start = at + _BEFORE_EVENT
        end = start + length
        if (
            end > size
            or prefix != _UNFLAGGED
            or kind not in ROW_EVENTS
            or header & 0xFFFFFF != length + 3
            or not _SHORTEST <= length <= PART_BYTES
            or crc32(event := view[start:end]) != CRC32_RESIDUE
        ):
            break
        if kind == _ANNOTATE_ROWS:
            events.append(text.annotation(data[start:end]))
            omitted += length - len(events[-1])
        else:
            events.append(event)
        at = end
    return b"".join(events), omitted, data[at:]
