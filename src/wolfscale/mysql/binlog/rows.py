"""This module reads row events to count the changed rows of each table, and to extract single values.

The length of each column value follows from its type in the Table_map event. A type whose length is not known
for certain stops the parsing, since a wrong length would give wrong numbers. Source: MariaDB sql/log_event.cc
and sql/field.cc of 10.11.
"""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import lru_cache
from typing import NamedTuple

import msgspec

from wolfscale.mysql.binlog.errors import BinlogError
from wolfscale.mysql.binlog.header import CHECKSUM_BYTES, HEADER_BYTES, EventType, is_unknown, parse_header
from wolfscale.mysql.buffer import PacketBuffer
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.errors import RemoteProtocolError

ROWS_EVENTS = frozenset({EventType.WRITE_ROWS, EventType.UPDATE_ROWS, EventType.DELETE_ROWS})
_COMPRESSED_ROWS = frozenset(
    {EventType.WRITE_ROWS_COMPRESSED, EventType.UPDATE_ROWS_COMPRESSED, EventType.DELETE_ROWS_COMPRESSED}
)
TABLE_ID, FLAGS_AT, BODY_AT = slice(HEADER_BYTES, HEADER_BYTES + 6), HEADER_BYTES + 6, HEADER_BYTES + 8
"""Both Table_map and rows events begin with a table's id and two bytes of flags."""
STATEMENT_END, NO_FOREIGN_KEY_CHECKS, RELAXED_UNIQUE_CHECKS = 1, 2, 4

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
DIGITS_BYTES = (0, 1, 1, 2, 2, 3, 3, 4, 4, 4)
"""A DECIMAL stores up to nine digits in this many bytes."""

Image = tuple[bytes | None, ...]
"""An image has each column's value without its length prefix; None for NULL and for unlogged columns."""


class Length(NamedTuple):
    """A column's values have a prefix with their length, or a fixed size, or else an unknown one."""

    prefix_bytes: int = 0
    fixed_bytes: int = 0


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
        metadata: the parameters of each column's type.
        lengths: the length of each column's values.
    """

    schema: str
    name: str
    types: bytes
    metadata: tuple[bytes, ...]
    lengths: tuple[Length, ...]


class ChangedRows(msgspec.Struct, frozen=True, kw_only=True):
    """This record summarizes the rows that one row event changes.

    Attributes:
        table: the table that the rows belong to.
        type: the event type: `WRITE_ROWS`, `UPDATE_ROWS` or `DELETE_ROWS`.
        count: the number of rows.
        first: the first row's values, or its old values in an update.
    """

    table: Table
    type: int
    count: int
    first: Image

    def integer(self, column: int, *, signed: bool = True) -> int | None:
        """Return the first row's integer in a column (from 0), or None if it is missing or not an integer."""
        if column >= len(self.first) or self.table.types[column] not in _INTEGERS:
            return None
        value = self.first[column]
        return int.from_bytes(value, "little", signed=signed) if value is not None else None


def mapped_table(event: bytes) -> TableName:
    """Return the name of a Table_map event's table."""
    return _mapped_table(event[BODY_AT:-CHECKSUM_BYTES])


def changed_rows(events: bytes) -> Iterator[ChangedRows]:
    """Yield a summary of each row event in a group, in order.

    Args:
        events: the whole group, each event with its checksum.

    Raises:
        BinlogError: the events cannot be parsed with certainty.
    """
    try:
        for kind, table_map, body, _ in _rows_events(events):
            table = _table(table_map)
            images = _bitmaps(kind, table, body)
            count, first = 0, None
            while body.remaining:
                values = [_row(table, present, body) for present in images]
                count, first = count + 1, first or values[0]
            yield ChangedRows(table=table, type=kind, count=count, first=first or ())
    except RemoteProtocolError as error:
        raise BinlogError(f"a row event cannot be read: {error}") from error


def rows_per_byte(events: bytes | memoryview, sample_bytes: int = 16 * 1024) -> float:
    """Estimate a group's rows for each of its bytes from its first slice; return 0 if it shows no row.

    The sample begins with the event in the slice's middle, since small statements often precede a large one.
    """
    first = end = rows = 0
    with suppress(BinlogError, RemoteProtocolError):  # the slice may end in any event
        for kind, table_map, body, start in _rows_events(events, len(events) // 2):
            table, first = _table(table_map), first or start
            images = _bitmaps(kind, table, body)
            while body.remaining:
                for present in images:
                    _row(table, present, body)
                rows, end = rows + 1, start + BODY_AT + body.position
                if end - first >= sample_bytes:
                    return rows / (end - first)
    return rows / (end - first) if rows else 0.0


def main_table(events: bytes | memoryview) -> str:
    """Return the name of the table with the rows in the middle of a group's first slice, or "" if unknown."""
    with suppress(BinlogError, RemoteProtocolError):  # the slice may end in any event
        for _, table_map, _, _ in _rows_events(events, len(events) // 2):
            return str(_mapped_table(table_map))
    return ""


def row_images(table_map: bytes, event: bytes) -> tuple[bytes, list[bytes], list[list[bytes]]]:
    """Split a rows event into its number of columns, one or two bitmaps, and as many images of each row.

    Even with full row images MariaDB 11.8 may leave generated columns out, which the replica then computes.

    Raises:
        BinlogError: the events cannot be parsed with certainty.
    """
    data = event[BODY_AT:-CHECKSUM_BYTES]
    body = PacketBuffer(data)

    def image(present: Sequence[int]) -> bytes:
        start = body.position
        _row(table, present, body)
        return data[start : body.position]

    try:
        table = _table(table_map[BODY_AT:-CHECKSUM_BYTES])
        images, size = _bitmaps(event[4], table, body), (len(table.types) + 7) // 8
        starts = range(body.position - size * len(images), body.position, size)
        rows = []
        while body.remaining:
            rows.append([image(present) for present in images])
    except RemoteProtocolError as error:
        raise BinlogError(f"a row event cannot be read: {error}") from error
    return data[: starts[0]], [data[start : start + size] for start in starts], rows


def table_of(table_map: bytes) -> Table:
    """Return the table that a Table_map event describes.

    Raises:
        BinlogError: the event is truncated.
    """
    try:
        return _table(table_map[BODY_AT:-CHECKSUM_BYTES])
    except RemoteProtocolError as error:
        raise BinlogError(f"a Table_map event cannot be read: {error}") from error


def row_values(table: Table, event: bytes) -> tuple[frozenset[int], list[tuple[Image | None, Image | None]]]:
    """Return the columns that all images of a rows event have, and each row before and after its change.

    Raises:
        BinlogError: the event cannot be parsed with certainty.
    """
    kind, body, rows = event[4], PacketBuffer(event[BODY_AT:-CHECKSUM_BYTES]), []
    has_before, has_after = kind != EventType.WRITE_ROWS, kind != EventType.DELETE_ROWS
    try:
        images = _bitmaps(kind, table, body)
        while body.remaining:
            before = _row(table, images[0], body) if has_before else None
            rows.append((before, _row(table, images[-1], body) if has_after else None))
    except RemoteProtocolError as error:
        raise BinlogError(f"a row event cannot be read: {error}") from error
    return frozenset(images[0]).intersection(images[-1]), rows


def build_image(table: Table, present: Sequence[int], image: Image) -> bytes:
    """Return some columns of an image as a rows event holds them."""
    nulls, values = 0, []
    for number, column in enumerate(present):
        if (value := image[column]) is None:
            nulls |= 1 << number
        elif prefix := table.lengths[column].prefix_bytes:
            values.append(len(value).to_bytes(prefix, "little") + value)
        else:
            values.append(value)
    return nulls.to_bytes((len(present) + 7) // 8, "little") + b"".join(values)


def hides_rows(event: bytes) -> bool:
    """Return whether an event may change rows that this module cannot read."""
    return event[4] in _COMPRESSED_ROWS or is_unknown(event)


def _rows_events(events: bytes | memoryview, skip: int = 0) -> Iterator[tuple[int, bytes, PacketBuffer, int]]:
    """Yield the type, the Table_map's body, the body and the offset of each rows event from `skip` on."""
    maps: dict[bytes, bytes] = {}
    end = 0
    while (start := end) < len(events):
        header = parse_header(events, start)
        end += header.length
        event = bytes(events[start : end - CHECKSUM_BYTES])
        if header.type == EventType.TABLE_MAP:
            maps[event[TABLE_ID]] = event[BODY_AT:]
        elif header.type in ROWS_EVENTS and end >= skip:
            yield header.type, maps.get(event[TABLE_ID], b""), PacketBuffer(event[BODY_AT:]), start
        elif hides_rows(bytes(events[start : start + HEADER_BYTES])):
            raise BinlogError(f"an event of type {header.type} may change rows, and cannot be read")


@lru_cache(maxsize=1024)
def _mapped_table(table_map: bytes) -> TableName:
    return _name(PacketBuffer(table_map))


def _name(body: PacketBuffer) -> TableName:
    return TableName(*(body.take(body.uint8() + 1)[:-1].decode(errors="replace") for _ in range(2)))


@lru_cache(maxsize=16)
def _table(table_map: bytes) -> Table:
    body = PacketBuffer(table_map)
    schema, name = _name(body)
    types, metadata = body.lenenc_bytes(), PacketBuffer(body.lenenc_bytes())
    parameters = tuple(metadata.take(_METADATA_BYTES.get(kind, 0)) for kind in types)
    lengths = tuple(map(_length, types, parameters, strict=False))
    return Table(schema=schema, name=name, types=types, metadata=parameters, lengths=lengths)


def _length(kind: int, metadata: bytes) -> Length:
    fixed = _FIXED_BYTES.get(kind, 0)
    if kind in _FRACTIONAL_BYTES:
        fixed = _FRACTIONAL_BYTES[kind] + (metadata[0] + 1) // 2
    elif kind == _BIT:
        fixed = metadata[1] + (metadata[0] > 0)
    elif kind == _DECIMAL:
        precision, scale = metadata
        fixed = sum(count // 9 * 4 + DIGITS_BYTES[count % 9] for count in (precision - scale, scale))
    elif kind in _BLOBS:
        return Length(prefix_bytes=metadata[0])
    elif kind in (_VARCHAR, _COMPRESSED_VARCHAR):
        return Length(prefix_bytes=1 if int.from_bytes(metadata, "little") < 256 else 2)
    elif kind in (_ENUM, _SET, _STRING):
        # The upper bits of a long CHAR's length are hidden, inverted, in its type.
        if metadata[0] in (_ENUM, _SET):
            fixed = metadata[1]
        else:
            longest = metadata[1] | (((metadata[0] & 0x30) ^ 0x30) << 4)
            return Length(prefix_bytes=1 if longest < 256 else 2)
    return Length(fixed_bytes=fixed)


def _bitmaps(kind: int, table: Table, body: PacketBuffer) -> list[list[int]]:
    """Read a rows event up to its rows, and return the numbers of the columns in each image of a row."""
    columns, sides = body.lenenc_int(), 1 + (kind == EventType.UPDATE_ROWS)
    bitmaps = [int.from_bytes(body.take((columns + 7) // 8), "little") for _ in range(sides)]
    images = [[column for column in range(columns) if bits >> column & 1] for bits in bitmaps]
    if columns != len(table.types) or not all(images):
        raise BinlogError("a rows event does not have the columns of its table")
    return images


def _row(table: Table, present: Sequence[int], body: PacketBuffer) -> Image:
    nulls = int.from_bytes(body.take((len(present) + 7) // 8), "little")
    values: list[bytes | None] = [None] * len(table.types)
    for number, column in enumerate(present):
        if not nulls >> number & 1:
            prefix, fixed = table.lengths[column]
            if not (prefix or fixed):
                raise BinlogError("a column has a type whose length is not known")
            values[column] = body.take(fixed or int.from_bytes(body.take(prefix), "little"))
    return tuple(values)
