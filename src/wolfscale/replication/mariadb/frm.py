"""This module reads a table's .frm file, as `build_frm_image` in MariaDB's sql/unireg.cc writes it.

Equal tables need not have equal files: each has an id and its server's version, and a replica builds the
table of a CREATE TABLE ... SELECT from other words than its primary. So only parts of the file are compared.
"""

import struct
from collections.abc import Hashable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import NamedTuple

from wolfscale.replication.errors import ReplicationError

_MAGIC = b"\xfe\x01"
_HEADER = struct.Struct("<2sBBHH6xHH12xH15xI13x")
_FORM = struct.Struct("<258xHH6xHH2xH8xHH")
_COLUMN = struct.Struct("<3xH3sHxBBBB2x")
_KEY = struct.Struct("<H2xBB2x")
_KEY_PART = struct.Struct("<H2xB2xH")
_EXPRESSION = struct.Struct("<B2xHB")

ENGINE_OF_PARTITIONS_AT = 61
_ENGINE_AT = 3
_MEMORY, _PARTITIONED = b"\x06", b"\x14"
"""These engines have fixed numbers (`legacy_db_type` in sql/handler.h)."""
_WITH_EXPRESSIONS = 11
"""From this format on, which came with MariaDB 10.2, each expression has a header that says what it is."""
_BEFORE_EXPRESSIONS = 16
_GENERATED_STORED = 1
_PACK_RECORD = 1
_BIT_AS_CHAR, _NO_DEFAULT, _NULLABLE = 0x1000, 0x4000, 0x8000
_GENERATED_KEY = 0x2000
_FLOAT, _VARCHAR, _BIT, _ENUM, _SET, _CHAR = 4, 15, 16, 247, 248, 254


class FrmUnreadable(ReplicationError):
    """A file is not the .frm file of a table, or has an unknown format."""


class _Column(NamedTuple):
    type: int
    length: int
    offset: int
    flags: int
    collation: int
    value_list: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Frm:
    """This record holds the parts of a .frm file that comparisons and repairs need.

    Attributes:
        layout: the format of rows and indexes, in which the file must agree with the storage engine.
        values: each column's ENUM or SET values and its default, where SHOW CREATE TABLE may change them.
        floats: the constant defaults of FLOAT columns, by name.
        expressions: the text of generated columns, defaults and constraints.
        writable: the whole file, with ordinary columns in place of the stored generated ones.
    """

    layout: Hashable
    values: tuple[tuple[bytes, bytes], ...]
    floats: Mapping[str, float]
    expressions: tuple[bytes, ...]
    writable: bytes


def parse_frm(data: bytes) -> Frm:
    """Parse the .frm file of a table.

    Raises:
        FrmUnreadable: the file is something else.
    """
    try:
        return _parse(data)
    except (struct.error, IndexError, ValueError) as error:
        raise FrmUnreadable(f"a .frm file cannot be read: {error}") from error


def is_memory_table(data: bytes) -> bool:
    """Return whether a .frm file describes a table whose rows are kept by the engine MEMORY."""
    at = ENGINE_OF_PARTITIONS_AT if data.startswith(_PARTITIONED, _ENGINE_AT) else _ENGINE_AT
    return data.startswith(_MEMORY, at)


def _parse(data: bytes) -> Frm:
    magic, version, engine, extra, keys_at, short, row_bytes, options, long = _HEADER.unpack_from(data)
    if magic != _MAGIC:
        raise ValueError("it does not describe a table")
    [form_at] = struct.unpack_from("<I", data, _HEADER.size + extra)
    count, screens, names, lists, list_bytes, comments, expression_bytes = _FORM.unpack_from(data, form_at)
    form_end = form_at + _FORM.size
    columns = [_column(data, form_end + screens + place * _COLUMN.size) for place in range(count)]
    lists_at = form_end + screens + count * _COLUMN.size + names
    value_lists = [b"", *_value_lists(data[lists_at : lists_at + list_bytes], lists)]
    row_at = keys_at + (long if short == 0xFFFF else short)
    defaults = [*_defaults(data[row_at : row_at + row_bytes], columns, packed=bool(options & _PACK_RECORD))]
    named = zip(data[lists_at - names : lists_at].split(b"\xff")[1:-1], columns, defaults, strict=True)

    start = lists_at + list_bytes + comments
    first, end = start + _BEFORE_EXPRESSIONS, start + expression_bytes
    expressions = list(_expressions(data[first:end])) if version >= _WITH_EXPRESSIONS else []
    writable = bytearray(data)
    if expressions:
        kept = b"".join(head + text for head, text in expressions if head[0] != _GENERATED_STORED)
        writable[first:end] = kept.ljust(end - first, b"\0")
        struct.pack_into("<H", writable, form_end - 2, _BEFORE_EXPRESSIONS + len(kept))

    stored = tuple((each.type, each.offset, each.collation, each.flags & _NULLABLE) for each in columns)
    return Frm(
        layout=(version, engine, options, row_bytes, stored, tuple(_keys(data, keys_at))),
        values=tuple(zip((value_lists[each.value_list] for each in columns), defaults, strict=True)),
        floats={
            name.decode(): struct.unpack("<f", value)[0]
            for name, column, value in named
            if column.type == _FLOAT and value
        },
        expressions=tuple(text for _, text in expressions),
        writable=bytes(writable),
    )


def _column(data: bytes, at: int) -> _Column:
    length, place, flags, high, value_list, kind, low = _COLUMN.unpack_from(data, at)
    offset = int.from_bytes(place, "little") - 1
    return _Column(kind, length, offset, flags, high << 8 | low, value_list if kind in {_ENUM, _SET} else 0)


def _value_lists(data: bytes, count: int) -> Iterator[bytes]:
    """Yield the lists of ENUM and SET values; each begins with its separator, and ends with it and a NUL."""
    for _ in range(count):
        values, _, data = data.partition(data[:1] + b"\0")
        yield values


def _defaults(row: bytes, columns: Sequence[_Column], *, packed: bool) -> Iterator[bytes]:
    """Yield each column's bytes in the row of defaults; none if it has no default or the text is exact."""
    ends = dict(pairwise([*sorted({column.offset for column in columns}), len(row)]))
    bit = 0 if packed else 1
    for column in columns:
        value = row[column.offset : ends[column.offset]]
        is_null = False
        if column.flags & _NULLABLE:
            is_null = bool(row[bit // 8] >> bit % 8 & 1)
            bit += 1
        if column.type == _BIT and not column.flags & _BIT_AS_CHAR:
            bit += column.length % 8
        if is_null or column.flags & _NO_DEFAULT:
            yield b""
        elif column.type == _VARCHAR:
            prefix = 1 if column.length <= 0xFF else 2
            yield value[prefix : prefix + int.from_bytes(value[:prefix], "little")]
        elif column.type == _CHAR:  # UUID and INET6 have this type too, and are shorter than their text
            yield value[: column.length] if len(value) >= column.length else b""
        elif column.type == _FLOAT:
            yield value[:4]
        else:
            yield value.rstrip(b"\0") if column.type in {_ENUM, _SET} else b""


def _expressions(data: bytes) -> Iterator[tuple[bytes, bytes]]:
    """Yield the header, with the name, and the text of each expression."""
    while data:
        _, length, name_length = _EXPRESSION.unpack_from(data)
        start = _EXPRESSION.size + name_length
        yield data[:start], data[start : start + length]
        data = data[start + length :]


def _keys(data: bytes, at: int) -> Iterator[Hashable]:
    """Yield the kind and the columns of each index, and then all their names."""
    low, high, name_bytes = struct.unpack_from("<BB2xH", data, at)
    at += 6
    for _ in range(high << 7 | low & 0x7F if low & 0x80 else low):
        flags, parts, algorithm = _KEY.unpack_from(data, at)
        start, at = at + _KEY.size, at + _KEY.size + parts * _KEY_PART.size
        yield flags & ~_GENERATED_KEY, algorithm, tuple(_KEY_PART.iter_unpack(data[start:at]))
    yield data[at : at + name_bytes].partition(b"\0")[0]
