"""This module takes rows events apart, and builds BINLOG statements that apply their changes one by one."""

import base64
from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Self

from wolfscale.mysql.binlog.header import CHECKSUM_BYTES, HEADER_BYTES, EventType, build_event, parse_header
from wolfscale.mysql.binlog.rows import (
    BODY_AT,
    FLAGS_AT,
    NO_FOREIGN_KEY_CHECKS,
    RELAXED_UNIQUE_CHECKS,
    STATEMENT_END,
    mapped_table,
    row_images,
)
from wolfscale.mysql.changed_tables import TableName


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
        return mapped_table(self.table_map)

    @property
    def statement(self) -> bytes:
        """Return the BINLOG statement that makes the change."""
        ending = self._with(self.event[4], self.event[BODY_AT:-CHECKSUM_BYTES], STATEMENT_END)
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
            deletion = self._with(EventType.DELETE_ROWS, before, NO_FOREIGN_KEY_CHECKS)
            insertion = self._with(EventType.WRITE_ROWS, after, NO_FOREIGN_KEY_CHECKS)
            yield (
                self._with(kind, b"".join([width, *bitmaps, *images])),
                None if kind == EventType.WRITE_ROWS else deletion,
                None if kind == EventType.DELETE_ROWS else insertion,
            )

    def moved_to(self, table: TableName) -> Self:
        """Return the same change for another table with the same columns."""
        end = BODY_AT
        for _ in table:
            end += self.table_map[end] + 2
        names = b"".join(bytes([len(part)]) + part + b"\0" for part in map(str.encode, table))
        body = self.table_map[HEADER_BYTES:BODY_AT] + names + self.table_map[end:-CHECKSUM_BYTES]
        return replace(self, table_map=rebuilt(self.table_map, EventType.TABLE_MAP, body))

    def _with(self, kind: int, rows: bytes, flags: int = 0) -> Self:
        # Without both checks InnoDB may insert in bulk, and an error would then undo earlier statements.
        flags |= int.from_bytes(self.event[FLAGS_AT:BODY_AT], "little") & ~RELAXED_UNIQUE_CHECKS
        body = self.event[HEADER_BYTES:FLAGS_AT] + flags.to_bytes(2, "little") + rows
        return replace(self, event=rebuilt(self.event, kind, body))


def rebuilt(event: bytes, kind: int, body: bytes) -> bytes:
    """Return an event for a BINLOG statement, with only the time and the server id of another."""
    header = parse_header(event)
    return build_event(kind, body, server_id=header.server_id, timestamp=header.timestamp)
