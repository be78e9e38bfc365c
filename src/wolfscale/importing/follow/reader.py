"""This module turns the events of the source's binary log into the steps that apply them (pure).

The rows of other databases are left out, and so are those of sequences, which no transaction can undo.
"""

import re
import zlib
from collections.abc import Collection, Sequence
from dataclasses import dataclass

import msgspec

from wolfscale.importing.errors import ImportFailed
from wolfscale.importing.follow.statements import Scope
from wolfscale.importing.source import Position
from wolfscale.mysql.binlog.errors import BinlogError
from wolfscale.mysql.binlog.events import GroupFlag, parse_gtid_event, parse_rotate, query_text
from wolfscale.mysql.binlog.format import (
    ChecksumAlgorithm,
    build_format_description,
    parse_format_description,
)
from wolfscale.mysql.binlog.header import (
    CHECKSUM_BYTES,
    CRC32_RESIDUE,
    HEADER,
    HEADER_BYTES,
    HEADER_POSITIONS,
    EventFlag,
    EventType,
    check_checksum,
    parse_header,
)
from wolfscale.mysql.binlog.query import Query, parse_query
from wolfscale.mysql.binlog.row_changes import binlog_statement, rebuilt
from wolfscale.mysql.binlog.rows import (
    BODY_AT,
    FLAGS_AT,
    RELAXED_UNIQUE_CHECKS,
    ROWS_EVENTS,
    STATEMENT_END,
    TABLE_ID,
    mapped_table,
)

STATEMENT_BYTES = 1 << 18
"""A part ends with the first event that makes it longer than this."""

_ROWS = ROWS_EVENTS | {30, 31, 32}
"""MySQL's rows events have the second set of types."""
_PASSED_ON = _ROWS | {EventType.TABLE_MAP}
_COUNTED = _PASSED_ON | {EventType.QUERY}
_WITHOUT_CHANGES = frozenset({3, 5, 9, 11, 13, 14, 17, 28, 29, 33, 34, 35, 42, 160, 161, 163, 164})
"""These events carry GTIDs, comments and marks, or the context of a statement, which is
classified by itself.
"""
_ABOUT_THE_DUMP = frozenset({EventType.HEARTBEAT, EventType.ROTATE, EventType.FORMAT_DESCRIPTION})
# An enum's member takes as long to look up as a header to unpack.
_TABLE_MAP, _GTID, _XID, _QUERY = map(
    int, (EventType.TABLE_MAP, EventType.GTID, EventType.XID, EventType.QUERY)
)
_ARTIFICIAL, _STANDALONE = int(EventFlag.ARTIFICIAL), int(GroupFlag.STANDALONE)
_SAVEPOINT = re.compile(rb'(SAVEPOINT|ROLLBACK TO) ([`"]?)(.*)\2', re.DOTALL)
_LOAD_QUERY_BYTES = 13
"""An Execute_load_query event has this many bytes more than a Query event before its status variables."""


@dataclass(frozen=True, slots=True)
class Format:
    """This statement tells a session how the events after it are laid out."""

    sql: bytes


class Savepoint(msgspec.Struct, frozen=True):
    """The open transaction sets a savepoint, or rolls back to one."""

    name: str
    rolls_back: bool


class End(msgspec.Struct, frozen=True, kw_only=True):
    """No transaction is open here.

    Attributes:
        timestamp: the source's time of the event; None if the source has nothing more to send.
        commits: whether the parts since the last end count.
        has_left_out: whether they lack rows of unfollowed tables, which show a writer all the same.
    """

    timestamp: int | None
    commits: bool = True
    has_left_out: bool = False


Step = Format | bytes | Savepoint | End | Query
"""Bytes are a part of the open transaction: the events of one statement, ready for BINLOG."""


class Reader:
    """A reader gets the events of one binlog dump.

    Attributes:
        position: the end of the last event; it is exact at each `End` and `Query`.
        is_open: whether that event lies inside a transaction.
        left_out: the database and the name of each table that is not followed; to be renewed after DDL.
    """

    def __init__(self, start: Position, scope: Scope) -> None:
        self.position = self._start = start
        self.is_open = False
        self.left_out: Collection[tuple[str, str]] = ()
        self._scope = scope
        self._has_checksums = True
        self._has_left_out = False
        self._has_rows = False
        self._maps: dict[bytes, bytes] = {}
        self._rows: list[bytes] = []
        self._row_bytes = 0

    def read(self, event: bytes) -> Sequence[Step]:
        """Return the steps that an event completes.

        Raises:
            ImportFailed: the event cannot be followed.
            BinlogError, RemoteProtocolError: the event is damaged.
        """
        if len(event) < HEADER_BYTES:
            raise BinlogError(f"an event of {len(event)} bytes has no room for a header")
        timestamp, kind, server_id, length, end, flags = HEADER.unpack_from(event)
        if kind in _ABOUT_THE_DUMP:
            return self._take_news(event)
        if self._has_checksums:
            check_checksum(event)
        if not self._advance(kind, length, end, flags):
            return ()
        # The leader expects checksums, and must not act on a header's flags or on a false length.
        if not self._has_checksums or length != len(event) or (flags and kind in _PASSED_ON):
            event = rebuilt(
                event, kind, event[HEADER_BYTES : -CHECKSUM_BYTES if self._has_checksums else None]
            )
        if kind in _ROWS:
            return self._take_rows(event)
        if kind == _TABLE_MAP:
            self.is_open = True
            if (table := mapped_table(event))[0] in self._scope and table not in self.left_out:
                self._maps[event[TABLE_ID]] = event
            elif table in self._scope.choices.unfollowed:
                self._has_left_out = True
        elif kind == _GTID:
            self.is_open = not parse_gtid_event(event, server_id).flags2 & _STANDALONE
        else:
            return self._take_other(kind, timestamp, flags, event[:-CHECKSUM_BYTES])
        return ()

    def _take_news(self, event: bytes) -> Sequence[Step]:
        """Take an event that tells of the dump, which counts even before the start."""
        header = parse_header(event)
        if header.type == EventType.HEARTBEAT:
            return [End(timestamp=None)] if not self.is_open and self.position >= self._start else []
        if header.type == EventType.ROTATE:
            # A dump's first event comes before any Format Description event has told of checksums.
            file = parse_rotate(event, checksum=zlib.crc32(event) == CRC32_RESIDUE)
            self.position = Position.at(
                file, int.from_bytes(event[HEADER_BYTES : HEADER_BYTES + 8], "little")
            )
            # If a transaction is open, the source has crashed while it wrote that.
            return [self._end(header.timestamp, commits=False)] if self.is_open else []
        layout, algorithm = parse_format_description(event)
        self._has_checksums = algorithm is ChecksumAlgorithm.CRC32
        step = Format(binlog_statement(build_format_description(layout, server_id=header.server_id)))
        is_new = self._advance(header.type, header.length, header.end_position, header.flags)
        return [step, End(timestamp=0)] if is_new and not self.is_open else [step]

    def _advance(self, kind: int, length: int, end: int, flags: int) -> bool:
        """Move the position past an event, and return whether that lies after the start.

        A header's position has only 32 bits, and MariaDB 11.4 gives some events none.
        """
        offset = self.position.offset
        if end and not flags & _ARTIFICIAL:
            offset += (end - offset) % HEADER_POSITIONS
        elif kind in _COUNTED:
            offset += length
        self.position = Position(self.position.number, offset, self.position.file)
        return self.position > self._start

    def _take_other(self, kind: int, timestamp: int, flags: int, event: bytes) -> Sequence[Step]:
        if kind == _XID:
            return [self._end(timestamp)]
        if kind == _QUERY:
            return self._take_query(timestamp, event)
        if kind == EventType.EXECUTE_LOAD_QUERY:
            end = HEADER_BYTES + _LOAD_QUERY_BYTES
            return [parse_query(event[:end] + event[end + _LOAD_QUERY_BYTES :])]
        if kind == EventType.XA_PREPARE:
            is_one_phase = event[HEADER_BYTES:][:1] != b"\0"
            if self._has_rows and not is_one_phase:
                raise ImportFailed("the source has prepared an XA transaction, which no import can follow")
            return [self._end(timestamp)]
        if kind in _WITHOUT_CHANGES or flags & EventFlag.IGNORABLE:
            return [] if self.is_open else [End(timestamp=0)]
        raise ImportFailed(
            f"the source has logged an event of type {kind}, which no import can follow: it compresses "
            "its binary log, divides large row events, or has lost events"
        )

    def _take_query(self, timestamp: int, event: bytes) -> Sequence[Step]:
        sql = query_text(event, len(event))
        if sql == b"BEGIN" or sql.startswith(b"XA START "):
            self.is_open = True
            return []
        if sql in (b"COMMIT", b"ROLLBACK"):
            return [self._end(timestamp, commits=sql == b"COMMIT")]
        if found := _SAVEPOINT.fullmatch(sql):
            verb, quote, name = found.groups()
            return [Savepoint(name.replace(quote * 2, quote).decode(errors="replace"), verb != b"SAVEPOINT")]
        return [parse_query(event)] if self.is_open else [parse_query(event), self._end(timestamp)]

    def _take_rows(self, event: bytes) -> Sequence[Step]:
        if len(event) < BODY_AT + CHECKSUM_BYTES:
            raise BinlogError(f"a rows event of {len(event)} bytes is too short")
        is_last, rows, parts = event[FLAGS_AT] & STATEMENT_END, self._rows, []
        if event[TABLE_ID] in self._maps:
            rows.append(_flagged(event, 0) if event[FLAGS_AT] & RELAXED_UNIQUE_CHECKS else event)
            self._row_bytes += len(event)
        if rows and (is_last or self._row_bytes > STATEMENT_BYTES):
            if not rows[-1][FLAGS_AT] & STATEMENT_END:
                rows[-1] = _flagged(rows[-1], STATEMENT_END)
            parts.append(b"".join([*self._maps.values(), *rows]))
            self._rows, self._row_bytes, self._has_rows = [], 0, True
        if is_last:
            self._maps.clear()
        return parts

    def _end(self, timestamp: int, *, commits: bool = True) -> End:
        self.is_open = self._has_rows = False
        self._maps, self._rows, self._row_bytes = {}, [], 0
        has_left_out, self._has_left_out = self._has_left_out, False
        return End(timestamp=timestamp, commits=commits, has_left_out=has_left_out)


def _flagged(event: bytes, ending: int) -> bytes:
    """Return a rows event that keeps unique checks on (MARIADB.md, 31.25), and may end its statement."""
    flags = event[FLAGS_AT] & ~RELAXED_UNIQUE_CHECKS | ending
    return rebuilt(
        event, event[4], b"%b%c%b" % (event[TABLE_ID], flags, event[FLAGS_AT + 1 : -CHECKSUM_BYTES])
    )
