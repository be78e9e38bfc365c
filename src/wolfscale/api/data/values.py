"""These functions convert JSON values to bound parameters, and rows to JSON, without loss.

A value for which JSON has no type is sent as a string in one fixed form: decimals as they are, dates and
times in ISO 8601, bytes in base64. The numbers in a request are parsed as `int` or `Decimal`, never as a
float, so that no digit is lost; see `wolfscale.api.bodies`.
"""

import base64
import binascii
import json
import math
import re
import struct
from collections.abc import Callable
from datetime import UTC, datetime
from decimal import Decimal, InvalidOperation
from typing import Any

import msgspec

from wolfscale.api.data.tables import Holds, TableColumn
from wolfscale.api.errors import ApiError
from wolfscale.mysql.binary import UNSIGNED_FLAG, Parameter, Value
from wolfscale.mysql.constants import BINARY_COLLATION, ColumnType
from wolfscale.mysql.results import Column

type Json = Any
"""A parsed JSON value is None, a bool, an int, a Decimal, a str, a list or a dict."""

_MAX_DECIMAL_EXPONENT = 100
"""A larger exponent is refused early: MariaDB's decimals have 65 digits, so expanding it would be wasted."""
_MIN_INTEGER = -(1 << 63)
_MAX_INTEGER = (1 << 64) - 1

_INTEGER = re.compile(r"[+-]?[0-9]{1,20}", re.ASCII)
_DECIMAL = re.compile(r"[+-]?([0-9]+(\.[0-9]*)?|\.[0-9]+)([eE][+-]?[0-9]{1,3})?", re.ASCII)
_DATE = re.compile(r"[0-9]{4}-[0-9]{2}-[0-9]{2}", re.ASCII)
_CLOCK = r"[0-9]{2}:[0-9]{2}:[0-9]{2}(\.[0-9]{1,6})?"
_DATETIME = re.compile(rf"[0-9]{{4}}-[0-9]{{2}}-[0-9]{{2}}[T ]{_CLOCK}", re.ASCII)
_ZONED = re.compile(rf"(?P<local>{_DATETIME.pattern})(?P<zone>Z|[+-][0-9]{{2}}:[0-9]{{2}})", re.ASCII)
_TIME = re.compile(r"-?[0-9]{2,3}:[0-9]{2}:[0-9]{2}(\.[0-9]{1,6})?", re.ASCII)

_encode_document = msgspec.json.Encoder(decimal_format="number").encode


class ValueRefused(ApiError):
    """A value does not fit its column or placeholder; the message says what would fit, but not where."""


def json_type(value: Json) -> str:
    """Return the type of a JSON value in words, for error messages."""
    match value:
        case None:
            return "null"
        case bool():
            return "a boolean"
        case int():
            return "an integer"
        case Decimal() | float():
            return "a number"
        case str():
            return "a string"
        case list():
            return "an array"
        case _:
            return "an object"


# ---------------------------------------------------------------------- JSON to bound values


def to_parameter(column: TableColumn, value: Json) -> Parameter:
    """Convert a JSON value into the parameter that is bound for a column.

    Raises:
        ValueRefused: the value does not fit the column's type.
    """
    if value is None:
        return None
    convert, wanted = _TO_PARAMETER[column.holds]
    converted = convert(value)
    if converted is None:
        raise ValueRefused(f"{column.type} takes {wanted}, not {_shown(value)}")
    return converted


def free_parameter(value: Json) -> Parameter:
    """Convert a JSON value into the parameter for a query's placeholder, which has no column type.

    Bytes are written as `{"base64": "..."}`.

    Raises:
        ValueRefused: the value is an array, another kind of object, or a string that is not valid Unicode.
    """
    match value:
        case None:
            return None
        case bool():
            return int(value)
        case int():
            return value if _MIN_INTEGER <= value <= _MAX_INTEGER else Decimal(value)
        case Decimal():
            decimal = _to_decimal(value)
            if decimal is None:
                raise ValueRefused("a number this large cannot be bound: send it as a string")
            return decimal
        case str():
            text = _to_text(value)
            if text is None:
                raise ValueRefused("a string must be valid Unicode, and this one has an unpaired surrogate")
            return text
        case {"base64": str(text)} if len(value) == 1:
            data = _to_bytes(text)
            if data is None:
                raise ValueRefused("base64 takes standard base64 with its padding")
            return data
    raise ValueRefused(
        "a placeholder takes null, a boolean, a number, a string or an object with base64, not "
        f"{json_type(value)}"
    )


def _shown(value: Json) -> str:
    if isinstance(value, str):
        return "this string"
    return json_type(value)


def _to_integer(value: Json) -> int | None:
    if isinstance(value, bool):
        return int(value)
    if isinstance(value, str) and _INTEGER.fullmatch(value):
        value = int(value)
    return value if isinstance(value, int) and _MIN_INTEGER <= value <= _MAX_INTEGER else None


def _to_bits(value: Json) -> int | None:
    number = _to_integer(value)
    return number if number is not None and number >= 0 else None


def _to_decimal(value: Json) -> Decimal | None:
    if isinstance(value, bool):
        return None
    if isinstance(value, str):
        if not _DECIMAL.fullmatch(value):
            return None
        value = Decimal(value)
    if isinstance(value, int):
        value = Decimal(value)
    if not isinstance(value, Decimal) or not value.is_finite():
        return None
    exponent = value.as_tuple().exponent
    small = isinstance(exponent, int) and -_MAX_DECIMAL_EXPONENT <= exponent <= _MAX_DECIMAL_EXPONENT
    return value if small and value.adjusted() <= _MAX_DECIMAL_EXPONENT else None


def _to_double(value: Json) -> float | None:
    if isinstance(value, bool) or not isinstance(value, int | Decimal):
        return None
    try:
        number = float(value)
    except OverflowError, InvalidOperation:
        return None
    return number if math.isfinite(number) else None


def _to_single(value: Json) -> float | None:
    """Return the nearest single-precision number, so that a comparison finds the stored value."""
    number = _to_double(value)
    if number is None:
        return None
    try:
        return float(struct.unpack("<f", struct.pack("<f", number))[0])
    except OverflowError:
        return None


def _to_text(value: Json) -> str | None:
    if not isinstance(value, str):
        return None
    try:
        value.encode()
    except UnicodeEncodeError:
        return None
    return value


def _to_bytes(value: Json) -> bytes | None:
    if not isinstance(value, str):
        return None
    try:
        return base64.b64decode(value.encode("ascii"), validate=True)
    except binascii.Error, UnicodeEncodeError:
        return None


def _matching(pattern: re.Pattern[str]) -> Callable[[Json], str | None]:
    def convert(value: Json) -> str | None:
        return value if isinstance(value, str) and pattern.fullmatch(value) else None

    return convert


def _to_timestamp(value: Json) -> str | None:
    """Return a timestamp as a datetime string in UTC, converting from its time zone if it has one."""
    if not isinstance(value, str):
        return None
    if _DATETIME.fullmatch(value):
        return value
    zoned = _ZONED.fullmatch(value)
    if zoned is None:
        return None
    if zoned["zone"] == "Z":
        return zoned["local"]
    try:
        moment = datetime.fromisoformat(value).astimezone(UTC)
    except ValueError, OverflowError:
        return None
    return moment.replace(tzinfo=None).isoformat(sep=" ")


def _to_year(value: Json) -> int | None:
    number = _to_integer(value)
    return number if number is not None and not isinstance(value, bool) else None


def _to_document(value: Json) -> str | None:
    try:
        return _encode_document(value).decode()
    except UnicodeEncodeError, msgspec.MsgspecError, RecursionError, ValueError, OverflowError:
        return None


_TO_PARAMETER: dict[Holds, tuple[Callable[[Json], Parameter], str]] = {
    Holds.INTEGER: (_to_integer, "an integer of at most 64 bits"),
    Holds.BITS: (_to_bits, "a non-negative integer, or a boolean"),
    Holds.DECIMAL: (_to_decimal, "a number, or a string that holds one"),
    Holds.SINGLE: (_to_single, "a number within its range"),
    Holds.DOUBLE: (_to_double, "a number within its range"),
    Holds.TEXT: (_to_text, "a string of valid Unicode"),
    Holds.BINARY: (_to_bytes, "standard base64 in a string"),
    Holds.DATE: (_matching(_DATE), 'a string such as "2024-12-31"'),
    Holds.DATETIME: (_matching(_DATETIME), 'a string such as "2024-12-31T23:59:59.5", without a zone'),
    Holds.TIMESTAMP: (_to_timestamp, 'a string such as "2024-12-31T23:59:59Z" (UTC unless it has a zone)'),
    Holds.TIME: (_matching(_TIME), 'a string such as "23:59:59.5"'),
    Holds.YEAR: (_to_year, "a year as an integer"),
    Holds.JSON: (_to_document, "a JSON value without unpaired surrogates"),
}


# ---------------------------------------------------------------------- rows to JSON

_BLOBS = frozenset({ColumnType.TINY_BLOB, ColumnType.MEDIUM_BLOB, ColumnType.LONG_BLOB, ColumnType.BLOB})
_ENUM_FLAG = 0x100
_SET_FLAG = 0x800
_PLAIN_NAMES: dict[int, str] = {
    ColumnType.TINY: "tinyint",
    ColumnType.SHORT: "smallint",
    ColumnType.INT24: "mediumint",
    ColumnType.LONG: "int",
    ColumnType.LONGLONG: "bigint",
    ColumnType.FLOAT: "float",
    ColumnType.DOUBLE: "double",
    ColumnType.DECIMAL: "decimal",
    ColumnType.NEWDECIMAL: "decimal",
    ColumnType.BIT: "bit",
    ColumnType.DATE: "date",
    ColumnType.NEWDATE: "date",
    ColumnType.DATETIME: "datetime",
    ColumnType.TIMESTAMP: "timestamp",
    ColumnType.TIME: "time",
    ColumnType.YEAR: "year",
    ColumnType.NULL: "null",
    ColumnType.GEOMETRY: "geometry",
}
_INTEGERS = frozenset({"tinyint", "smallint", "mediumint", "int", "bigint", "year"})
_ENCODINGS = {
    "float": "number",
    "double": "number",
    "decimal": "decimal",
    "bit": "integer",
    "date": "date",
    "datetime": "datetime",
    "timestamp": "timestamp",
    "time": "time",
    "geometry": "base64",
    "blob": "base64",
    "binary": "base64",
    "varbinary": "base64",
    "json": "json",
    "null": "null",
}


def type_name(column: Column) -> str:
    """Return the type of a result column, e.g. `bigint unsigned`, `varchar` or `json`."""
    extended = _extended_name(column)
    if extended:
        return extended
    plain = _PLAIN_NAMES.get(column.type)
    if plain is not None:
        unsigned = plain in _INTEGERS and plain != "year" and column.flags & UNSIGNED_FLAG
        return f"{plain} unsigned" if unsigned else plain
    binary = column.collation == BINARY_COLLATION
    if column.flags & _ENUM_FLAG or column.type == ColumnType.ENUM:
        return "enum"
    if column.flags & _SET_FLAG or column.type == ColumnType.SET:
        return "set"
    if column.type in _BLOBS:
        return "blob" if binary else "text"
    if column.type == ColumnType.STRING:
        return "binary" if binary else "char"
    return "varbinary" if binary else "varchar"


def encoding(column: Column, *, integers_as_text: bool = False) -> str:
    """Return the JSON form of a column's values: `integer`, `number`, `decimal`, `text`, `base64`, etc."""
    name = type_name(column).removesuffix(" unsigned")
    if column.type == ColumnType.GEOMETRY:
        return "base64"
    if name in _INTEGERS or name == "bit":
        return "integer in a string" if integers_as_text else "integer"
    return _ENCODINGS.get(name, "text")


def _extended_name(column: Column) -> str:
    """Return the type name (0) or format name (1) in a column's extended metadata, or ""."""
    data = column.extended or b""
    if len(data) > 2 and len(data) == 2 + data[1]:
        return data[2:].decode(errors="replace")
    return ""


def from_value(how: str, value: Value) -> Json:
    """Convert a value of a column with this `encoding` into its JSON form, ready for msgspec's encoder."""
    if value is None:
        return None
    if how in ("integer", "integer in a string"):
        number = value if isinstance(value, int) else int.from_bytes(_bytes(value), "big")
        return number if how == "integer" else str(number)
    if isinstance(value, int | float):
        return value
    if isinstance(value, str):
        return _iso(how, value)
    if how == "base64":
        return base64.b64encode(value).decode("ascii")
    text = value.decode(errors="replace")
    if how == "json":
        return _raw_document(text)
    return text


def _bytes(value: Value) -> bytes:
    assert isinstance(value, bytes)
    return value


def _iso(how: str, text: str) -> str:
    match how:
        case "datetime":
            return text.replace(" ", "T")
        case "timestamp":
            return text.replace(" ", "T") + "Z"
        case _:
            return text


def _raw_document(text: str) -> Json:
    """Return a JSON document verbatim, with every digit; return invalid JSON as an ordinary string."""
    try:
        json.loads(text, parse_constant=_refuse_constant)
    except ValueError, RecursionError:
        return text
    return msgspec.Raw(text.encode())


def _refuse_constant(text: str) -> None:
    raise ValueError(text)
