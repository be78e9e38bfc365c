"""This module reads row events to count the changed rows of each table, and to extract single values.

The length of each column value follows from its type in the Table_map event. A type whose length is not known
for certain stops the parsing, since a wrong length would give wrong numbers. Source: MariaDB sql/log_event.cc
and sql/field.cc of 10.11.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import partial

import msgspec

from wolfscale.mysql.binlog.errors import BinlogError
from wolfscale.mysql.binlog.header import CHECKSUM_BYTES, HEADER_BYTES, EventType, parse_header
from wolfscale.mysql.buffer import PacketBuffer
from wolfscale.mysql.errors import RemoteProtocolError

_TABLE_ID_AND_FLAGS = 8
_FIXED_BYTES = {1: 1, 2: 2, 3: 4, 4: 4, 5: 8, 8: 8, 9: 3, 10: 3, 13: 1, 14: 3}
"""Integers, FLOAT, DOUBLE, DATE and YEAR have these fixed sizes, keyed by column type."""
_INTEGERS = frozenset({1, 2, 3, 8, 9})
_FRACTIONAL_BYTES = {17: 4, 18: 5, 19: 3}
"""TIMESTAMP, DATETIME and TIME values have this many bytes before their fractional seconds."""
_VARCHAR, _BIT, _DECIMAL, _ENUM, _SET, _STRING = 15, 16, 246, 247, 248, 254
_COMPRESSED_BLOB, _COMPRESSED_VARCHAR = 140, 141
_BLOBS = frozenset({_COMPRESSED_BLOB, 249, 250, 251, 252, 255})
_METADATA_BYTES = {
    **dict.fromkeys((4, 5, *_FRACTIONAL_BYTES, *_BLOBS), 1),
    **dict.fromkeys((_VARCHAR, _COMPRESSED_VARCHAR, _BIT, _DECIMAL, _ENUM, _SET, _STRING), 2),
}
_DIGITS_BYTES = (0, 1, 1, 2, 2, 3, 3, 4, 4, 4)

Length = Callable[[PacketBuffer], int]
"""A length function returns the size of the value at the buffer's position, consuming any length prefix."""


class WrittenGroup(msgspec.Struct, frozen=True, kw_only=True):
    """This record holds a committed event group.

    Attributes:
        sequence: the sequence number of the group's GTID.
        plain: whether the group is transactional.
        events: the group's events; empty if they are too long to be inspected.
    """

    sequence: int
    plain: bool
    events: bytes


class Table(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """This record describes a table as its Table_map event does.

    Attributes:
        schema: the name of the table's schema.
        name: the table's name.
        types: the type number of each column.
        lengths: the length function of each column.
    """

    schema: str
    name: str
    types: bytes
    lengths: tuple[Length, ...]


class ChangedRows(msgspec.Struct, frozen=True, kw_only=True):
    """This record summarizes the rows that one row event changes.

    Attributes:
        table: the table that the rows belong to.
        type: the event type: `WRITE_ROWS`, `UPDATE_ROWS` or `DELETE_ROWS`.
        count: the number of rows.
        first: the first row's values, or its old values in an update; None for NULL and for unlogged columns.
    """

    table: Table
    type: int
    count: int
    first: tuple[bytes | None, ...]

    def integer(self, column: int, *, signed: bool = True) -> int | None:
        """Return the first row's integer in a column (from 0), or None if it is missing or not an integer."""
        if column >= len(self.first) or self.table.types[column] not in _INTEGERS:
            return None
        value = self.first[column]
        return int.from_bytes(value, "little", signed=signed) if value is not None else None


def changed_rows(events: bytes) -> Iterator[ChangedRows]:
    """Yield a summary of each row event in a group, in order.

    Args:
        events: the whole group, each event with its checksum.

    Raises:
        BinlogError: the events cannot be parsed with certainty.
    """
    tables: dict[int, Table] = {}
    start = 0
    while start < len(events):
        header = parse_header(events, start)
        body = PacketBuffer(events[start + HEADER_BYTES : start + header.length - CHECKSUM_BYTES])
        start += header.length
        try:
            if header.type == EventType.TABLE_MAP:
                table_id = _table_id(body)
                tables[table_id] = _table(body)
            elif header.type in (EventType.WRITE_ROWS, EventType.UPDATE_ROWS, EventType.DELETE_ROWS):
                yield _changed(header.type, tables[_table_id(body)], body)
            elif header.type in _OTHER_ROWS:
                raise BinlogError(f"row events of type {header.type} are not read")
        except (RemoteProtocolError, KeyError) as error:
            raise BinlogError(f"a row event cannot be read: {error}") from error


def rows_per_byte(events: bytes | memoryview, sample_bytes: int = 16 * 1024) -> float:
    """Estimate a group's rows for each of its bytes from its first slice; return 0 if it shows no row.

    The sample begins with the event in the slice's middle, since small statements often precede a large one.
    """
    maps: dict[int, bytes | memoryview] = {}
    start = first = end = rows = 0
    with suppress(BinlogError, RemoteProtocolError, KeyError):  # the slice may end in any event
        while end - first < sample_bytes:
            header = parse_header(events, start)
            data = events[start + HEADER_BYTES : start + header.length - CHECKSUM_BYTES]
            body, body_end = PacketBuffer(data), start + HEADER_BYTES + len(data)
            start += header.length
            if header.type == EventType.TABLE_MAP:
                maps[_table_id(body)] = data[_TABLE_ID_AND_FLAGS:]
            if start < len(events) // 2:
                first = start
            elif header.type in (EventType.WRITE_ROWS, EventType.UPDATE_ROWS, EventType.DELETE_ROWS):
                table, columns = _table(PacketBuffer(maps[_table_id(body)])), body.lenenc_int()
                images = [_present(body, columns) for _ in range(1 + (header.type == EventType.UPDATE_ROWS))]
                while body.remaining and all(images) and end - first < sample_bytes:
                    for present in images:
                        _row(table, present, body)
                    rows, end = rows + 1, body_end - body.remaining
    return rows / (end - first) if rows else 0.0


def row_images(table_map: bytes, event: bytes) -> tuple[bytes, list[bytes], list[list[bytes]]]:
    """Split a rows event into its number of columns, one or two bitmaps, and as many images of each row.

    Even with full row images MariaDB 11.8 may leave generated columns out, which the replica then computes.

    Raises:
        BinlogError: the events cannot be parsed with certainty.
    """
    start, sides = HEADER_BYTES + _TABLE_ID_AND_FLAGS, 1 + (parse_header(event).type == EventType.UPDATE_ROWS)
    data = event[start:-CHECKSUM_BYTES]
    body = PacketBuffer(data)

    def taken_by(read: Callable[[], object]) -> bytes:
        before = len(data) - body.remaining
        read()
        return data[before : len(data) - body.remaining]

    try:
        table = _table(PacketBuffer(table_map[start:-CHECKSUM_BYTES]))
        count, width = len(table.types), taken_by(body.lenenc_int)
        bitmaps = [taken_by(lambda: _present(body, count)) for _ in range(sides)]
        present = [_present(PacketBuffer(bitmap), count) for bitmap in bitmaps]
        if not all(present) or count != PacketBuffer(width).lenenc_int():
            raise BinlogError("a rows event does not have the columns of its table")
        rows = []
        while body.remaining:
            rows.append([taken_by(partial(_row, table, columns, body)) for columns in present])
    except RemoteProtocolError as error:
        raise BinlogError(f"a row event cannot be read: {error}") from error
    return width, bitmaps, rows


_OTHER_ROWS = frozenset({20, 21, 22, 30, 31, 32, 166, 167, 168, 169, 170, 171, 172})
"""These row event types are not parsed: old formats, other servers' formats, compressed and partial rows."""


def _table_id(body: PacketBuffer) -> int:
    return int.from_bytes(body.take(_TABLE_ID_AND_FLAGS)[:6], "little")


def _table(body: PacketBuffer) -> Table:
    schema = body.take(body.uint8() + 1)[:-1]
    name = body.take(body.uint8() + 1)[:-1]
    types = body.take(body.lenenc_int())
    metadata = PacketBuffer(body.lenenc_bytes())
    return Table(
        schema=schema.decode(errors="replace"),
        name=name.decode(errors="replace"),
        types=types,
        lengths=tuple(_length(kind, metadata.take(_METADATA_BYTES.get(kind, 0))) for kind in types),
    )


def _length(kind: int, metadata: bytes) -> Length:
    """Return the function that gives the length of a column's values."""
    fixed = _FIXED_BYTES.get(kind)
    if kind in _FRACTIONAL_BYTES:
        fixed = _FRACTIONAL_BYTES[kind] + (metadata[0] + 1) // 2
    elif kind == _BIT:
        fixed = metadata[1] + (metadata[0] > 0)
    elif kind == _DECIMAL:
        precision, scale = metadata
        fixed = sum(count // 9 * 4 + _DIGITS_BYTES[count % 9] for count in (precision - scale, scale))
    elif kind in _BLOBS:
        return _after(metadata[0])
    elif kind in (_VARCHAR, _COMPRESSED_VARCHAR):
        return _after(1 if int.from_bytes(metadata, "little") < 256 else 2)
    elif kind in (_ENUM, _SET, _STRING):
        # The upper bits of a long CHAR's length are hidden, inverted, in its type.
        if metadata[0] in (_ENUM, _SET):
            fixed = metadata[1]
        else:
            longest = metadata[1] | (((metadata[0] & 0x30) ^ 0x30) << 4)
            return _after(1 if longest < 256 else 2)
    if fixed is None:
        return _unknown
    return lambda _: fixed


def _after(length_bytes: int) -> Length:
    return lambda buffer: int.from_bytes(buffer.take(length_bytes), "little")


def _unknown(_: PacketBuffer) -> int:
    raise BinlogError("a column has a type whose length is not known")


def _changed(kind: int, table: Table, body: PacketBuffer) -> ChangedRows:
    columns = body.lenenc_int()
    if columns != len(table.types):
        raise BinlogError(f"a row event has {columns} columns, its table {len(table.types)}")
    images = [_present(body, columns)]
    if kind == EventType.UPDATE_ROWS:
        images.append(_present(body, columns))
    count, first = 0, None
    while body.remaining:
        for present in images:
            values = _row(table, present, body)
            first = first or values
        count += 1
    return ChangedRows(table=table, type=kind, count=count, first=first or ())


def _present(body: PacketBuffer, columns: int) -> Sequence[int]:
    """Read a column bitmap, and return the numbers of the columns that the row images contain."""
    bits = int.from_bytes(body.take((columns + 7) // 8), "little")
    return [column for column in range(columns) if bits >> column & 1]


def _row(table: Table, present: Sequence[int], body: PacketBuffer) -> tuple[bytes | None, ...]:
    nulls = int.from_bytes(body.take((len(present) + 7) // 8), "little")
    values: list[bytes | None] = [None] * len(table.types)
    for number, column in enumerate(present):
        if not nulls >> number & 1:
            values[column] = body.take(table.lengths[column](body))
    return tuple(values)
