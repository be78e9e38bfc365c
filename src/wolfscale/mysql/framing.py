"""This module frames packets, each of which has a three-byte length, a sequence number and a payload.

It does no I/O. Payloads of 16 MiB - 1 bytes and more are split into several packets. A logical payload of an
exact multiple of `MAX_PACKET_PAYLOAD` bytes ends with an empty packet.
"""

import struct
from collections.abc import Iterator

from wolfscale.mysql.constants import MAX_PACKET_PAYLOAD
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import RemoteProtocolError

HEADER_BYTES = 4
DEFAULT_MAX_PAYLOAD_BYTES = (1 << 30) + MAX_PACKET_PAYLOAD
"""The default payload limit is MariaDB's maximum max_allowed_packet, 1 GiB, plus a command's overhead."""

# Consumed bytes are kept in front of the buffer until there are this many of them: cutting the front
# of a bytearray moves everything behind it.
_COMPACT_BYTES = 1 << 18

read_header = struct.Struct("<I").unpack_from
"""This reads a packet header as one integer, sequence number on top, which is cheaper than byte by byte."""


def header(length: int, sequence: int) -> bytes:
    """Build the header of a packet with `length` payload bytes."""
    return (length | (sequence & 0xFF) << 24).to_bytes(4, "little")


def packet(payload: bytes, sequence: int) -> bytes:
    """Frame a payload for the wire; this is fastest for a one-packet payload, such as our own responses."""
    length = len(payload)
    if length >= MAX_PACKET_PAYLOAD:
        return b"".join(pieces(payload, sequence))
    return (length | (sequence & 0xFF) << 24).to_bytes(4, "little") + payload


def packet_count(length: int) -> int:
    """Return the number of packets that carry a payload of `length` bytes."""
    return length // MAX_PACKET_PAYLOAD + 1


def pieces(payload: bytes | memoryview, sequence: int) -> Iterator[bytes | memoryview]:
    """Yield the packet headers and zero-copy slices of a payload, in wire order."""
    view = memoryview(payload)
    for number, start in enumerate(range(0, len(view) + 1, MAX_PACKET_PAYLOAD)):
        part = view[start : start + MAX_PACKET_PAYLOAD]
        yield header(len(part), sequence + number)
        if len(part):
            yield part


class PacketReader:
    """A packet reader turns received bytes into logical payloads.

    Sequence numbers are reported but not checked: a server that sends a semi-synchronous dump restarts them
    after each acknowledgement, and a proxy passes on the numbers that it receives.

    Attributes:
        sequence: the sequence number of the last packet that was read.
        max_payload_bytes: the limit on a logical payload. A longer one raises `RemoteProtocolError` (1153) as
            soon as its headers announce it. The limit may be changed at any time, e.g. raised after login.
    """

    __slots__ = ("_buffer", "_joined", "_start", "max_payload_bytes", "sequence")

    def __init__(self, max_payload_bytes: int = DEFAULT_MAX_PAYLOAD_BYTES) -> None:
        self._buffer = bytearray()
        self._start = 0
        self._joined: bytearray | None = None
        self.sequence = -1
        self.max_payload_bytes = max_payload_bytes

    @property
    def buffered_bytes(self) -> int:
        """Return the number of bytes received but not yet read, including an unfinished payload."""
        joined = len(self._joined) if self._joined is not None else 0
        return len(self._buffer) - self._start + joined

    @property
    def inside_payload(self) -> bool:
        """Return whether the first packets of a long payload have been joined, so their headers are gone."""
        return self._joined is not None

    def feed(self, data: bytes | bytearray | memoryview) -> None:
        """Add received bytes to the buffer."""
        if self._start == len(self._buffer):
            self._buffer[:] = data
            self._start = 0
            return
        if self._start >= _COMPACT_BYTES:
            del self._buffer[: self._start]
            self._start = 0
        self._buffer += data

    def next(self) -> bytes | None:
        """Return the next complete logical payload, or None until more bytes are fed.

        Raises:
            RemoteProtocolError: the payload is longer than `max_payload_bytes`.
        """
        buffer = self._buffer
        while True:
            start = self._start
            body = start + HEADER_BYTES
            if len(buffer) < body:
                return None
            length = buffer[start] | buffer[start + 1] << 8 | buffer[start + 2] << 16
            joined = self._joined
            if length + (len(joined) if joined is not None else 0) > self.max_payload_bytes:
                raise RemoteProtocolError(
                    f"a packet of more than {self.max_payload_bytes} bytes was announced",
                    errno=Errno.NET_PACKET_TOO_LARGE,
                    sqlstate="08S01",
                )
            end = body + length
            if len(buffer) < end:
                return None
            self.sequence = buffer[start + 3]
            self._start = end
            with memoryview(buffer) as view:
                if joined is None and length < MAX_PACKET_PAYLOAD:
                    return bytes(view[body:end])
                if joined is None:
                    self._joined = bytearray(view[body:end])
                    continue
                joined += view[body:end]
            if length < MAX_PACKET_PAYLOAD:
                self._joined = None
                return bytes(joined)

    def peek_length(self) -> int | None:
        """Return the payload length in the next header without consuming it, or None until it has arrived."""
        buffer, start = self._buffer, self._start
        if len(buffer) - start < HEADER_BYTES:
            return None
        return buffer[start] | buffer[start + 1] << 8 | buffer[start + 2] << 16

    def take_header(self) -> int | None:
        """Consume the next header and return its payload length, or None; `take_part` reads the payload."""
        length = self.peek_length()
        if length is not None:
            self.sequence = self._buffer[self._start + 3]
            self._start += HEADER_BYTES
        return length

    def take_part(self, most: int) -> bytes:
        """Consume up to `most` buffered bytes of the payload that follows `take_header`."""
        start = self._start
        with memoryview(self._buffer) as view:
            part = bytes(view[start : start + most])
        self._start = start + len(part)
        return part

    def take_raw(self) -> bytes:
        """Consume and return all buffered bytes, headers included, exactly as they were received.

        Raises:
            RemoteProtocolError: a payload of several packets is only half read, so its headers are gone.
        """
        if self._joined is not None:
            raise RemoteProtocolError("the raw bytes of a half-read long packet are not kept")
        with memoryview(self._buffer) as view:
            data = bytes(view[self._start :])
        self._buffer.clear()
        self._start = 0
        return data

    def unread(self, data: bytes | memoryview) -> None:
        """Put raw bytes back at the front of the buffer."""
        rest = bytes(memoryview(self._buffer)[self._start :])
        self._buffer = bytearray(data)
        self._buffer += rest
        self._start = 0
