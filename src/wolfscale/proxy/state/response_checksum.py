"""A response's checksum covers what the client has learned from it, and is the same on any server (pure).

It leaves out the status flags, session tracking and the flags of columns, which depend on the connection
and on the query plan. The response must have one result.
"""

import hashlib
from typing import NamedTuple

from wolfscale.mysql.binary import parse_binary_row
from wolfscale.mysql.buffer import lenenc_at
from wolfscale.mysql.constants import Capability
from wolfscale.mysql.results import (
    EOF_HEADER,
    ERROR_HEADER,
    OK_HEADER,
    parse_column,
    parse_ok,
    parse_text_row,
)

_HEADER = 4
_FILE_REQUEST = 0xFB
_AUTO_INCREMENT_FLAG = 512
_FLAGS_BYTES = 5
"""A column definition ends with its flags, its decimals and two unused bytes."""
_KEPT_BYTES = 16 << 10
"""This much is kept of the first rows, for their id, and of the end, which has the status."""


class Summary(NamedTuple):
    """A summary stands for a response when its statement is replayed.

    Attributes:
        checksum: the SHA-256 of the response's content.
        insert_id: the id in the OK packet or in the first row of a RETURNING clause, or 0.
        single_row: whether the response is the OK of a statement that was given one row and affected one.
    """

    checksum: bytes
    insert_id: int = 0
    single_row: bool = False


class ResponseChecksum:
    """This object is fed one response in chunks of any size, and keeps no more than its ends."""

    __slots__ = ("_capabilities", "_definitions", "_first_rows", "_hash", "_rest")

    def __init__(self, capabilities: int) -> None:
        self._capabilities = capabilities
        self._hash = hashlib.sha256()
        self._definitions: list[bytes] = []
        self._first_rows = self._rest = b""

    def feed(self, data: bytes | bytearray) -> None:
        """Add the next bytes of the response, with their packet headers."""
        self._rest += data
        if (self._definitions or self._take_definitions()) and len(self._rest) > _KEPT_BYTES:
            self._first_rows = self._first_rows or self._rest[:_KEPT_BYTES]
            self._hash.update(memoryview(self._rest)[:-_KEPT_BYTES])
            self._rest = self._rest[-_KEPT_BYTES:]

    def summary(self, *, writes: bool, binary: bool) -> Summary:
        """Return the summary of the complete response.

        Args:
            writes: whether the statement is DML, whose rows may show a generated id.
            binary: whether the rows are in the binary protocol.
        """
        rest = self._rest
        if not self._definitions and rest[_HEADER] == OK_HEADER:
            ok = parse_ok(rest[_HEADER:], self._capabilities)
            self._hash.update(b"%d %d %d %b" % (ok.affected_rows, ok.last_insert_id, ok.warnings, ok.info))
            return Summary(self._hash.digest(), ok.last_insert_id, ok.affected_rows == 1 and not ok.info)
        rows = _without_end(rest)
        self._hash.update(rows)
        insert_id = self._returned_id(self._first_rows or rows, binary=binary) if writes else 0
        return Summary(self._hash.digest(), insert_id)

    def _take_definitions(self) -> bool:
        """Consume the packets before the rows; return False if there is no result set, or not yet."""
        data = self._rest
        first = _payload_at(data, 0)
        if not first or first[0] in (OK_HEADER, ERROR_HEADER, _FILE_REQUEST):
            return False
        columns, _ = lenenc_at(first, 0, len(first))
        position, payloads = _HEADER + len(first), []
        for _ in range(columns + (not self._capabilities & Capability.DEPRECATE_EOF)):
            payload = _payload_at(data, position)
            if not payload or payload[0] == ERROR_HEADER:
                return False
            payloads.append(payload)
            position += _HEADER + len(payload)
        self._definitions, self._rest = payloads[:columns], data[position:]
        self._hash.update(b"".join([payload[:-_FLAGS_BYTES] for payload in self._definitions]))
        return True

    def _returned_id(self, rows: bytes, *, binary: bool) -> int:
        """Return the value of the AUTO_INCREMENT column in the first row, or 0."""
        payload = _payload_at(rows, 0)
        if not self._definitions or not payload or payload[0] == ERROR_HEADER:
            return 0
        columns = [parse_column(definition, self._capabilities) for definition in self._definitions]
        row = parse_binary_row(payload, columns) if binary else parse_text_row(payload, len(columns))
        for column, value in zip(columns, row, strict=True):
            if column.flags & _AUTO_INCREMENT_FLAG and (
                isinstance(value, int) or (isinstance(value, bytes) and value.isdigit())
            ):
                return max(int(value), 0)
        return 0


def _payload_at(data: bytes, position: int) -> bytes:
    """Return the payload of the packet at this offset, or b"" if the packet is incomplete."""
    end = position + _HEADER + int.from_bytes(data[position : position + 3], "little")
    return data[position + _HEADER : end] if end <= len(data) else b""


def _without_end(data: bytes) -> bytes:
    """Remove the EOF or OK packet that ends a result set; it is found from behind, to spare a walk."""
    body = len(data)
    while (body := data.rfind(EOF_HEADER, _HEADER, body)) >= 0:
        if int.from_bytes(data[body - _HEADER : body - 1], "little") == len(data) - body:
            return data[: body - _HEADER]
    return data
