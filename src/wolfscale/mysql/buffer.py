"""This module reads the fields of a packet's payload within its bounds, and builds length-encoded values."""

import struct

from wolfscale.mysql.errors import RemoteProtocolError

_UINT16 = struct.Struct("<H")
_UINT32 = struct.Struct("<I")
_UINT64 = struct.Struct("<Q")
_NULL_STRING = 0xFB
_LENENC_BYTES = {0xFC: 3, 0xFD: 4, 0xFE: 9}
"""The first byte of a multi-byte length-encoded integer determines its size in bytes."""


class PacketBuffer:
    """A packet buffer reads integers and strings from a payload, front to back.

    Every method raises `RemoteProtocolError` when the payload is too short for the field. No method allocates
    more than the payload holds, whatever length the peer claims.
    """

    __slots__ = ("_data", "_end", "position")

    def __init__(self, data: bytes | bytearray | memoryview, position: int = 0) -> None:
        self._data = bytes(data) if not isinstance(data, bytes) else data
        self._end = len(self._data)
        self.position = position

    @property
    def remaining(self) -> int:
        """Return the number of unread bytes."""
        return self._end - self.position

    def _take(self, count: int, what: str) -> int:
        start = self.position
        if count > self._end - start:
            raise RemoteProtocolError(
                f"malformed packet: {what} of {count} bytes at offset {start}, {self._end - start} bytes left"
            )
        self.position = start + count
        return start

    def peek(self) -> int | None:
        """Return the next byte without consuming it, or None at the end of the payload."""
        return self._data[self.position] if self.position < self._end else None

    def uint8(self) -> int:
        """Read a one-byte unsigned integer."""
        return self._data[self._take(1, "integer")]

    def uint16(self) -> int:
        """Read a two-byte unsigned integer, which is little-endian like all integers of the protocol."""
        return int(_UINT16.unpack_from(self._data, self._take(2, "integer"))[0])

    def uint24(self) -> int:
        """Read a three-byte unsigned integer."""
        start = self._take(3, "integer")
        return int.from_bytes(self._data[start : start + 3], "little")

    def uint32(self) -> int:
        """Read a four-byte unsigned integer."""
        return int(_UINT32.unpack_from(self._data, self._take(4, "integer"))[0])

    def uint64(self) -> int:
        """Read an eight-byte unsigned integer."""
        return int(_UINT64.unpack_from(self._data, self._take(8, "integer"))[0])

    def take(self, count: int) -> bytes:
        """Read exactly `count` bytes."""
        start = self._take(count, "string")
        return self._data[start : start + count]

    def rest(self) -> bytes:
        """Read all remaining bytes of the payload."""
        start = self.position
        self.position = self._end
        return self._data[start:]

    def lenenc_int(self) -> int:
        """Read a length-encoded integer of one, three, four or nine bytes."""
        first = self.uint8()
        if first < _NULL_STRING:
            return first
        if first == 0xFC:
            return self.uint16()
        if first == 0xFD:
            return self.uint24()
        if first == 0xFE:
            return self.uint64()
        raise RemoteProtocolError(
            f"malformed packet: 0x{first:02x} at offset {self.position - 1} is not a length-encoded integer"
        )

    def lenenc_bytes(self) -> bytes:
        """Read a length-encoded string."""
        start = self.position + 1
        if start <= self._end and self._data[start - 1] < _NULL_STRING:
            # Nearly all strings are short enough for a one-byte length.
            end = start + self._data[start - 1]
            if end <= self._end:
                self.position = end
                return self._data[start:end]
        return self.take(self.lenenc_int())

    def null_terminated(self) -> bytes:
        """Read a NUL-terminated string, and consume the NUL byte."""
        end = self._data.find(b"\0", self.position)
        if end < 0:
            raise RemoteProtocolError(
                f"malformed packet: the string at offset {self.position} is not terminated"
            )
        start = self.position
        self.position = end + 1
        return self._data[start:end]

    def null_terminated_or_rest(self) -> bytes:
        """Read a string up to a NUL byte or, since some clients omit the NUL, to the end of the payload."""
        if self._data.find(b"\0", self.position) < 0:
            return self.rest()
        return self.null_terminated()


def lenenc_at(data: bytes | bytearray, at: int, end: int) -> tuple[int, int]:
    """Return the length-encoded integer at an offset and the offset after it; hot paths save calls this way.

    Raises:
        RemoteProtocolError: there is no complete integer before `end`.
    """
    if at < end:
        first = data[at]
        if first < _NULL_STRING:
            return first, at + 1
        behind = at + _LENENC_BYTES.get(first, end)
        if behind <= end:
            return int.from_bytes(data[at + 1 : behind], "little"), behind
    raise RemoteProtocolError(f"malformed packet: no length-encoded integer at offset {at}")


def lenenc_int(value: int) -> bytes:
    """Encode a number as a length-encoded integer."""
    if value < _NULL_STRING:
        return bytes((value,))
    if value < 1 << 16:
        return b"\xfc" + _UINT16.pack(value)
    if value < 1 << 24:
        return b"\xfd" + _UINT32.pack(value)[:3]
    return b"\xfe" + _UINT64.pack(value)


def lenenc_bytes(value: bytes) -> bytes:
    """Encode bytes as a length-encoded string."""
    return lenenc_int(len(value)) + value
