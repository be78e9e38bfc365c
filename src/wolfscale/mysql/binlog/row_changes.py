"""This module takes rows events apart, and builds BINLOG statements that apply their changes one by one."""

import base64
from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Self

from wolfscale.mysql.binlog.header import CHECKSUM_BYTES, HEADER_BYTES, EventType, build_event, parse_header
from wolfscale.mysql.binlog.row_estimates import mapped_table
from wolfscale.mysql.binlog.rows import row_images
from wolfscale.mysql.binlog.selection import Slices, split_events
from wolfscale.mysql.changed_tables import TableName

ROWS_EVENTS = frozenset({EventType.WRITE_ROWS, EventType.UPDATE_ROWS, EventType.DELETE_ROWS})
TABLE_ID = slice(HEADER_BYTES, HEADER_BYTES + 6)

_BODY_AT = HEADER_BYTES + 8
_STATEMENT_END, _NO_FOREIGN_KEY_CHECKS, _RELAXED_UNIQUE_CHECKS = 1, 2, 4


def whole_events(slices: Slices) -> Iterator[bytes]:
    """Yield the events of a group.

    Raises:
        BinlogError: the slices do not hold valid events.
    """
    event = bytearray()
    for parts in split_events(slices):
        for begins, part in parts:
            if begins and event:
                yield bytes(event)
                event.clear()
            event += part
    if event:
        yield bytes(event)


def binlog_statement(events: bytes) -> bytes:
    """Return the statement that applies events in a session."""
    return b"BINLOG '%s'" % base64.b64encode(events)


@dataclass(frozen=True, slots=True, kw_only=True)
class RowChange:
    """A row change is a rows event together with the Table_map event that it needs."""

    table_map: bytes
    event: bytes

    @property
    def table(self) -> TableName:
        """Return the name of the changed table."""
        return TableName(*mapped_table(self.table_map))

    @property
    def statement(self) -> bytes:
        """Return the BINLOG statement that makes the change."""
        ending = self._with(self.event[4], self.event[_BODY_AT:-CHECKSUM_BYTES], _STATEMENT_END)
        return binlog_statement(self.table_map + ending.event)

    def each_row(self) -> Iterator[tuple[Self, Self | None, Self | None]]:
        """Yield the change of each row, with the deletion and the insertion that it amounts to.

        The deletion and the insertion ignore foreign keys, so neither cascades.

        Raises:
            BinlogError: the rows cannot be told apart with certainty.
        """
        kind = self.event[4]
        width, bitmaps, rows = row_images(self.table_map, self.event)
        for images in rows:
            before, after = (width + bitmaps[side] + images[side] for side in (0, -1))
            deletion = self._with(EventType.DELETE_ROWS, before, _NO_FOREIGN_KEY_CHECKS)
            insertion = self._with(EventType.WRITE_ROWS, after, _NO_FOREIGN_KEY_CHECKS)
            yield (
                self._with(kind, b"".join([width, *bitmaps, *images])),
                None if kind == EventType.WRITE_ROWS else deletion,
                None if kind == EventType.DELETE_ROWS else insertion,
            )

    def moved_to(self, table: TableName) -> Self:
        """Return the same change for another table with the same columns."""
        end = _BODY_AT
        for _ in table:
            end += self.table_map[end] + 2
        names = b"".join(bytes([len(part)]) + part + b"\0" for part in map(str.encode, table))
        body = self.table_map[HEADER_BYTES:_BODY_AT] + names + self.table_map[end:-CHECKSUM_BYTES]
        return replace(self, table_map=_rebuilt(self.table_map, EventType.TABLE_MAP, body))

    def _with(self, kind: int, rows: bytes, flags: int = 0) -> Self:
        # Without both checks InnoDB may insert in bulk, and an error would then undo earlier statements.
        flags |= int.from_bytes(self.event[TABLE_ID.stop : _BODY_AT], "little") & ~_RELAXED_UNIQUE_CHECKS
        body = self.event[TABLE_ID] + flags.to_bytes(2, "little") + rows
        return replace(self, event=_rebuilt(self.event, kind, body))


def _rebuilt(event: bytes, kind: int, body: bytes) -> bytes:
    header = parse_header(event)
    return build_event(kind, body, server_id=header.server_id, timestamp=header.timestamp)
