"""These pure functions select the events of a group that a binlog reader has asked for.

A group comes in slices that are cut anywhere, and an event may be too long to hold in memory. Omitted events
leave gaps between the positions, as they do with MariaDB (sql/sql_repl.cc, send_event_to_slave).
"""

import struct
import sys
from collections.abc import Container, Iterable, Iterator

from wolfscale.mysql.binlog.errors import BinlogError
from wolfscale.mysql.binlog.events import GroupFlag, parse_gtid_event
from wolfscale.mysql.binlog.header import (
    HEADER_BYTES,
    TYPE_AND_LENGTH,
    UNKNOWN_TYPES,
    EventType,
    build_event,
    is_unknown,
    parse_header,
)

_HEAD_BYTES = 32
"""This many bytes cover an event header and the body of a Gtid event up to its flags."""
_GTID, _ANNOTATE_ROWS = int(EventType.GTID), int(EventType.ANNOTATE_ROWS)
_BEGIN = struct.pack("<IIBHH", 0, 0, 0, 0, 0) + b"\0BEGIN"
"""This Query event body says BEGIN, without thread, time, default database, error or status variables."""
_SUPPRESS_USE = 0x8

Slices = Iterable[bytes | memoryview]


class EventSplitter:
    """This parser finds the events in one group's slices, which it gets one at a time."""

    def __init__(self) -> None:
        self._rest, self._missing = b"", 0
        self._event = bytearray()

    def parts(self, piece: bytes | memoryview) -> list[tuple[bool, bytes]]:
        """Return the next slice's event parts, each paired with whether the part begins an event.

        An event's first part holds at least its first 32 bytes, or the whole event.

        Raises:
            BinlogError: an event's length is invalid.
        """
        data = self._rest + piece
        at = min(self._missing, len(data))
        missing = self._missing - at
        parts = [(False, data[:at])] if at else []
        while len(data) - at >= HEADER_BYTES:
            _, length = TYPE_AND_LENGTH.unpack_from(data, at)
            if length < HEADER_BYTES:
                raise BinlogError(f"an event claims to be {length} bytes long")
            part = data[at : at + length]
            if len(part) < min(length, _HEAD_BYTES):
                break
            parts.append((True, part))
            at += len(part)
            missing = length - len(part)
        self._rest, self._missing = data[at:], missing
        return parts

    def events(
        self, piece: bytes | memoryview, kinds: Container[int], enough_bytes: int, tail_bytes: int = 0
    ) -> Iterator[bytes]:
        """Yield the events that end in the next slice; see `whole_events`.

        With `tail_bytes`, a long event keeps that many of its last bytes, and lacks its middle instead.
        """
        event = self._event
        for begins, part in self.parts(piece):
            if begins and event:
                yield bytes(event)
                event.clear()
            if part[4] in kinds if begins else 0 < len(event) < enough_bytes:
                event += part
            elif event and tail_bytes and not begins:
                event += part[-tail_bytes:]
        if event and not self._missing:
            yield bytes(event)
            event.clear()

    def end(self) -> None:
        """Raise `BinlogError` if the last event is truncated."""
        if self._rest or self._missing:
            raise BinlogError("a group ends in the middle of an event")


def split_events(slices: Slices) -> Iterator[list[tuple[bool, bytes]]]:
    """Yield the event parts of each slice; see `EventSplitter.parts`.

    Raises:
        BinlogError: an event's length is invalid, or the last event is truncated.
    """
    splitter = EventSplitter()
    yield from map(splitter.parts, slices)
    splitter.end()


def whole_events(
    slices: Slices, kinds: Container[int] = range(256), enough_bytes: int = sys.maxsize
) -> Iterator[bytes]:
    """Yield a group's events of some types; one that is longer than `enough_bytes` may lack its end.

    Raises:
        BinlogError: the slices do not hold valid events.
    """
    splitter = EventSplitter()
    for piece in slices:
        yield from splitter.events(piece, kinds, enough_bytes)
    splitter.end()


def has_unknown_event(slices: Slices) -> bool:
    """Return whether `is_unknown` holds for one of a group's events. It raises as `whole_events` does."""
    return any(map(is_unknown, whole_events(slices, UNKNOWN_TYPES, HEADER_BYTES)))


def select_events(slices: Slices, *, annotations: bool, gtids: bool, skip: int = 0) -> Iterator[bytes]:
    """For each slice of a group, yield the bytes that the binlog reader should get, which may be none.

    Args:
        slices: the group's events.
        annotations: whether the reader wants Annotate_rows events.
        gtids: whether the reader understands Gtid events; if not, a transaction begins with BEGIN.
        skip: the number of the group's events that the reader already has.

    Raises:
        BinlogError: the slices do not hold valid events.
    """
    is_wanted = False
    for parts in split_events(slices):
        selected = []
        for begins, part in parts:
            if begins:
                kind = part[4]
                is_wanted = skip <= 0 and (annotations or kind != _ANNOTATE_ROWS)
                skip -= 1
                if is_wanted and kind == _GTID and not gtids:
                    is_wanted = False
                    selected.append(_begin_for(part))
            if is_wanted:
                selected.append(part)
        yield b"".join(selected)


def _begin_for(gtid_event: bytes) -> bytes:
    """Return the event that replaces a Gtid event: BEGIN, or nothing before a standalone statement."""
    header = parse_header(gtid_event)
    if parse_gtid_event(gtid_event, header.server_id).flags2 & GroupFlag.STANDALONE:
        return b""
    return build_event(
        EventType.QUERY,
        _BEGIN,
        server_id=header.server_id,
        flags=_SUPPRESS_USE,
        timestamp=header.timestamp,
        end_position=header.end_position,
    )
