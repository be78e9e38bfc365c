"""This module writes the values of row images as SQL literals, with which a server can find and show rows.

A literal gives its value when it is assigned to a column of the same type, in UTC and without strict mode.
Source: MariaDB sql/field.cc, sql/compat56.cc and strings/decimal.c of 10.11.
"""

import struct
import time
import zlib
from collections.abc import Callable
from functools import partial

from wolfscale.mysql.binlog.errors import BinlogError
from wolfscale.mysql.binlog.rows import DIGITS_BYTES
from wolfscale.mysql.catalog import TableColumn

Format = Callable[[bytes], str]

_FIXED_BINARY = {"inet4": 4, "inet6": 16, "uuid": 16}
"""Values of these types have this many bytes, and are logged without their trailing zeros."""
_RAW_DEFLATE, _LENGTH_BYTES = 0x08, 0x07


def literal_format(column: TableColumn, metadata: bytes) -> Format:
    """Return the function that writes a column's values; those of ENUM and SET become their numbers."""
    if column.type in ("tinyint", "smallint", "mediumint", "int", "bigint", "enum", "set"):
        signed = column.type.endswith("int") and "unsigned" not in column.full_type
        signed |= column.type == "set" and metadata[1] == 8  # the 64th member makes a SET negative
        return lambda value: str(int.from_bytes(value, "little", signed=signed))
    if column.type == "decimal":
        return partial(_decimal, metadata[0], metadata[1])
    if size := _FIXED_BINARY.get(column.type):
        return lambda value: _hexadecimal(value.ljust(size, b"\0"))
    if "COMPRESSED" in column.full_type:
        return _compressed
    return _FORMATS.get(column.type, _hexadecimal)


def _hexadecimal(value: bytes) -> str:
    return f"x'{value.hex()}'"


def _compressed(value: bytes) -> str:
    if not value or not value[0]:
        return _hexadecimal(value[1:])
    window = -zlib.MAX_WBITS if value[0] & _RAW_DEFLATE else zlib.MAX_WBITS
    try:
        return _hexadecimal(zlib.decompress(value[1 + (value[0] & _LENGTH_BYTES) :], window))
    except zlib.error as error:
        raise BinlogError(f"a value of a COMPRESSED column cannot be read: {error}") from error


def _decimal(precision: int, scale: int, value: bytes) -> str:
    is_negative, whole = value[0] < 0x80, precision - scale
    value = bytes([value[0] ^ 0x80]) + value[1:]
    if is_negative:
        value = bytes(byte ^ 0xFF for byte in value)
    digits = ""
    for count in filter(None, (whole % 9, *[9] * (whole // 9 + scale // 9), scale % 9)):
        digits += f"{int.from_bytes(value[: DIGITS_BYTES[count]]):0{count}}"
        value = value[DIGITS_BYTES[count] :]
    return f"'{'-' * is_negative}0{digits[:whole]}.{digits[whole:]}'"


def _year(value: bytes) -> str:
    return str(value[0] and 1900 + value[0])


def _date(value: bytes) -> str:
    packed = int.from_bytes(value, "little")
    return f"'{packed >> 9:04}-{packed >> 5 & 15:02}-{packed & 31:02}'"


def _datetime(value: bytes) -> str:
    packed = int.from_bytes(value[:5]) & ~(1 << 39)
    year, month = divmod(packed >> 22, 13)
    return f"'{year:04}-{month:02}-{packed >> 17 & 31:02} {_clock(packed & 0x1FFFF)}{_fraction(value[5:])}'"


def _timestamp(value: bytes) -> str:
    moment = time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime(int.from_bytes(value[:4])))
    return f"'{moment}{_fraction(value[4:])}'" if any(value) else "0"


def _time(value: bytes) -> str:
    packed = int.from_bytes(value) - (1 << 8 * len(value) - 1)
    value = abs(packed).to_bytes(len(value))
    return f"'{'-' * (packed < 0)}{_clock(int.from_bytes(value[:3]))}{_fraction(value[3:])}'"


def _clock(packed: int) -> str:
    return f"{packed >> 12:02}:{packed >> 6 & 63:02}:{packed & 63:02}"


def _fraction(value: bytes) -> str:
    return f".{int.from_bytes(value):0{2 * len(value)}}"


_FORMATS: dict[str, Format] = {
    "float": lambda value: f"'{struct.unpack('<f', value)[0]!r}'",
    "double": lambda value: f"'{struct.unpack('<d', value)[0]!r}'",
    "year": _year,
    "year(2)": _year,
    "date": _date,
    "datetime": _datetime,
    "timestamp": _timestamp,
    "time": _time,
}
