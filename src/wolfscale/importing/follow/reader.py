"""This module turns the events of the source's binary log into the steps that apply them (pure).

The rows of other databases are left out, and so are those of sequences, which no transaction can undo.
"""

import hashlib
import zlib
from collections.abc import Collection, Iterator
from dataclasses import dataclass

from wolfscale.importing.errors import ImportFailed
from wolfscale.importing.follow.statements import Query, Scope, parse_query
from wolfscale.importing.source import Position
from wolfscale.mysql.binlog.events import GroupFlag, parse_gtid_event, parse_rotate
from wolfscale.mysql.binlog.format import (
    ChecksumAlgorithm,
    build_format_description,
    parse_format_description,
)
from wolfscale.mysql.binlog.header import (
    CHECKSUM_BYTES,
    CRC32_RESIDUE,
    HEADER_BYTES,
    HEADER_POSITIONS,
    EventFlag,
    EventHeader,
    EventType,
    build_event,
    check_checksum,
    parse_header,
)
from wolfscale.mysql.binlog.row_changes import binlog_statement
from wolfscale.mysql.binlog.rows import ROWS_EVENTS, TABLE_ID, mapped_table
from wolfscale.mysql.buffer import PacketBuffer

STATEMENT_BYTES = 1 << 18
"""A part ends with the first event that makes it longer than this."""

_ROWS = ROWS_EVENTS | {30, 31, 32}
"""MySQL's rows events have the second set of types."""
_COUNTED = _ROWS | {EventType.QUERY, EventType.TABLE_MAP}
_WITHOUT_CHANGES = frozenset({3, 5, 9, 11, 13, 14, 17, 28, 29, 33, 34, 35, 42, 160, 161, 163, 164})
"""These events carry GTIDs, comments and marks, or the context of a statement, which is judged by itself."""
_FLAGS_AT = TABLE_ID.stop
_STATEMENT_END, _RELAXED_UNIQUE_CHECKS = 1, 4
_LOAD_QUERY_BYTES = 13
"""An Execute_load_query event has this many bytes more than a Query event before its status variables."""


@dataclass(frozen=True, slots=True)
class Format:
    """This statement tells a session how the events after it are laid out."""

    sql: bytes


@dataclass(frozen=True, slots=True)
class Part:
    """A part of the open transaction is the events of one statement, or else the SQL for a savepoint."""

    data: bytes
    has_rows: bool = True


@dataclass(frozen=True, slots=True, kw_only=True)
class End:
    """No transaction is open here.

    Attributes:
        timestamp: the source's time of the event; None if the source has nothing more to send.
        commits: whether the parts since the last end count.
    """

    timestamp: int | None
    commits: bool = True


Step = Format | Part | End | Query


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
        self._has_rows = False
        self._maps: dict[bytes, bytes] = {}
        self._rows: list[bytes] = []
        self._row_bytes = 0

    def read(self, event: bytes) -> Iterator[Step]:
        """Yield the steps that an event completes.

        Raises:
            ImportFailed: the event cannot be followed.
            BinlogError, RemoteProtocolError: the event is damaged.
        """
        header = parse_header(event)
        if header.type == EventType.HEARTBEAT:
            if not self.is_open and self.position >= self._start:
                yield End(timestamp=None)
            return
        if header.type == EventType.ROTATE:
            # A dump's first event comes before any Format Description event has told of checksums.
            file = parse_rotate(event, checksum=zlib.crc32(event) == CRC32_RESIDUE)
            self.position = Position.at(
                file, int.from_bytes(event[HEADER_BYTES : HEADER_BYTES + 8], "little")
            )
            if self.is_open:  # The source has crashed while it wrote this transaction.
                yield self._end(header, commits=False)
            return
        if header.type == EventType.FORMAT_DESCRIPTION:
            layout, algorithm = parse_format_description(event)
            self._has_checksums = algorithm is ChecksumAlgorithm.CRC32
            yield Format(binlog_statement(build_format_description(layout, server_id=header.server_id)))
        elif self._has_checksums:
            check_checksum(event)
            event = event[:-CHECKSUM_BYTES]
        self._advance(header)
        if self.position > self._start:
            yield from self._steps(header, event)

    def _advance(self, header: EventHeader) -> None:
        """Follow the position beyond 32 bits, and through the events that MariaDB 11.4 gives none."""
        offset = self.position.offset
        if header.end_position and not header.flags & EventFlag.ARTIFICIAL:
            offset += (header.end_position - offset) % HEADER_POSITIONS
        elif header.type in _COUNTED:
            offset += header.length
        self.position = Position(self.position.number, offset, self.position.file)

    def _steps(self, header: EventHeader, event: bytes) -> Iterator[Step]:
        kind = header.type
        if kind in _ROWS:
            yield from self._take_rows(event)
        elif kind == EventType.TABLE_MAP:
            self.is_open = True
            if (table := mapped_table(event))[0] in self._scope and table not in self.left_out:
                self._maps[event[TABLE_ID]] = _with_checksum(event)
        elif kind == EventType.GTID:
            self.is_open = not parse_gtid_event(event, header.server_id).flags2 & GroupFlag.STANDALONE
        elif kind == EventType.QUERY:
            yield from self._take_query(header, parse_query(event))
        elif kind == EventType.EXECUTE_LOAD_QUERY:
            end = HEADER_BYTES + _LOAD_QUERY_BYTES
            yield parse_query(event[:end] + event[end + _LOAD_QUERY_BYTES :])
        elif kind in (EventType.XID, EventType.XA_PREPARE):
            is_one_phase = kind == EventType.XID or event[HEADER_BYTES:][:1] != b"\0"
            if self._has_rows and not is_one_phase:
                raise ImportFailed("the source has prepared an XA transaction, which no import can follow")
            yield self._end(header)
        elif kind in _WITHOUT_CHANGES | {EventType.FORMAT_DESCRIPTION} or header.flags & EventFlag.IGNORABLE:
            if not self.is_open:
                yield End(timestamp=0)
        else:
            raise ImportFailed(
                f"the source has logged an event of type {kind}, which no import can follow: it compresses "
                "its binary log, or has lost events"
            )

    def _take_query(self, header: EventHeader, query: Query) -> Iterator[Step]:
        if query.sql == b"BEGIN" or query.sql.startswith(b"XA START "):
            self.is_open = True
        elif query.sql in (b"COMMIT", b"ROLLBACK"):
            yield self._end(header, commits=query.sql == b"COMMIT")
        elif query.sql.startswith((b"SAVEPOINT ", b"ROLLBACK TO ")):
            # The source's text is not passed on, and savepoints' names ignore case.
            verb, _, name = query.sql.replace(b"ROLLBACK TO", b"ROLLBACK", 1).partition(b" ")
            mark = hashlib.sha256(name.strip(b'`"').lower()).hexdigest()[:16].encode()
            yield Part(b"%bSAVEPOINT s%b" % (b"ROLLBACK TO " * (verb == b"ROLLBACK"), mark), has_rows=False)
        else:
            yield query
            if not self.is_open:
                yield self._end(header)

    def _take_rows(self, event: bytes) -> Iterator[Step]:
        is_last = PacketBuffer(event, _FLAGS_AT).uint8() & _STATEMENT_END
        if event[TABLE_ID] in self._maps:
            self._rows.append(event)
            self._row_bytes += len(event)
        if self._rows and (is_last or self._row_bytes > STATEMENT_BYTES):
            *rows, last = self._rows
            self._rows, self._row_bytes, self._has_rows = [], 0, True
            events = [
                *self._maps.values(),
                *(_flagged(each, 0) for each in rows),
                _flagged(last, _STATEMENT_END),
            ]
            yield Part(b"".join(events))
        if is_last:
            self._maps.clear()

    def _end(self, header: EventHeader, *, commits: bool = True) -> End:
        self.is_open = self._has_rows = False
        self._maps, self._rows, self._row_bytes = {}, [], 0
        return End(timestamp=header.timestamp, commits=commits)


def _flagged(event: bytes, ending: int) -> bytes:
    """Return a rows event that keeps unique checks on (MARIADB.md, 31.25), and may end its statement."""
    flags = event[_FLAGS_AT] & ~(_STATEMENT_END | _RELAXED_UNIQUE_CHECKS) | ending
    return _with_checksum(b"%b%c%b" % (event[:_FLAGS_AT], flags, event[_FLAGS_AT + 1 :]))


def _with_checksum(event: bytes) -> bytes:
    header = parse_header(event)
    return build_event(
        header.type, event[HEADER_BYTES:], server_id=header.server_id, timestamp=header.timestamp
    )
