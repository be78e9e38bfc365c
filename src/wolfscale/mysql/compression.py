"""The compressed protocol cuts the stream of packets into pieces and compresses each piece with zlib.

This module does no I/O. A compressed packet has a seven-byte little-endian header and a body. The header
holds the length of the body (3 bytes), a sequence number (1), and the inflated length of the body (3; 0 if
the body is not compressed). The bodies hold ordinary packets one after the other, whose boundaries are
independent of those of the compressed packets. Compressed packets have their own sequence numbers, which
follow the usual rule: they start at 0 with each command, and both sides share the counter.
Sources: MariaDB documentation, "0-Packet" (compressed packet); sql/net_serv.cc (net_write_packet,
my_real_read).
"""

import zlib

from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import RemoteProtocolError
from wolfscale.mysql.framing import HEADER_BYTES as PACKET_HEADER_BYTES

HEADER_BYTES = 7
MIN_COMPRESSED_BYTES = 50
"""A piece shorter than this is sent uncompressed (MIN_COMPRESS_LENGTH in MariaDB's include/my_sys.h)."""
PIECE_BYTES = 1 << 16
"""A compressed packet holds whole packets up to this size. More gains little: zlib's window is half of it."""
MAX_INFLATED_BYTES = 0xFFFFFF - (1 << 13)
"""A compressed packet holds at most this many bytes, since incompressible data grows by up to 5 KiB."""
LEVEL = 1
"""The fastest zlib level is used, since one thread compresses for all sessions.

MariaDB's level, 6, takes three times as long (60 and 20 MB/s were measured) and sends a tenth less.
"""

_INFLATE_FROM_BYTES = 1 << 14
"""The reader gives zlib this many bytes at a time, since zlib copies the input that it leaves unconsumed."""


def compressed_packet(data: bytes | bytearray | memoryview, sequence: int) -> bytes:
    """Build one compressed packet.

    Args:
        data: at most `MAX_INFLATED_BYTES` of the stream.
        sequence: the packet's sequence number; only its low byte is used.
    """
    length = len(data)
    if length >= MIN_COMPRESSED_BYTES:
        body = zlib.compress(data, LEVEL)
        if len(body) < length:
            return _header(len(body), sequence, length) + body
    return _header(length, sequence, 0) + bytes(data)


def _header(length: int, sequence: int, inflated: int) -> bytes:
    return (length | (sequence & 0xFF) << 24 | inflated << 32).to_bytes(HEADER_BYTES, "little")


class CompressedWriter:
    """The writer turns a stream of packets, which may arrive cut anywhere, into compressed packets.

    Each compressed packet holds whole packets, and a packet longer than `PIECE_BYTES` gets one or two of its
    own, because some clients (mysql-connector-python) can read nothing else. The writer buffers the
    compressed form of such a long packet until it is complete, 16 MiB at most. Otherwise it buffers less than
    `PIECE_BYTES`.
    """

    __slots__ = ("_deflated", "_deflater", "_given", "_left", "_run")

    def __init__(self) -> None:
        self._run = bytearray()
        """This buffer begins with a packet that is still incomplete."""
        self._deflater: zlib._Compress | None = None
        """This compressor takes a long packet as its bytes arrive."""
        self._deflated = bytearray()
        self._given = 0
        """The compressor has been given this many bytes for the current compressed packet."""
        self._left = 0
        """This many bytes of the long packet are still to come."""

    def feed(self, data: bytes | bytearray | memoryview, sequence: int) -> list[bytes]:
        """Add bytes of the stream, and return the compressed packets that they complete.

        Args:
            data: the next bytes of the stream.
            sequence: the sequence number of the first compressed packet; only its low byte is used.
        """
        run, packets, whole = self._run, list[bytes](), 0
        run += data
        while True:
            if self._deflater is not None:
                self._deflate(sequence, packets)
            if len(run) - whole < PACKET_HEADER_BYTES or self._deflater is not None:
                break
            size = PACKET_HEADER_BYTES + int.from_bytes(run[whole : whole + 3], "little")
            if whole and whole + size > PIECE_BYTES:
                packets.append(self._cut(whole, sequence + len(packets)))
                whole = 0
            elif size > PIECE_BYTES:
                self._deflater, self._left = zlib.compressobj(LEVEL), size
            elif whole + size > len(run):
                break
            else:
                whole += size
        if whole:
            packets.append(self._cut(whole, sequence + len(packets)))
        return packets

    def _cut(self, whole: int, sequence: int) -> bytes:
        with memoryview(self._run) as view:
            packet = compressed_packet(view[:whole], sequence)
        del self._run[:whole]
        return packet

    def _deflate(self, sequence: int, packets: list[bytes]) -> None:
        """Continue to compress the long packet at the start of `_run`."""
        run = self._run
        while self._left and run:
            assert self._deflater is not None
            count = min(len(run), self._left, MAX_INFLATED_BYTES - self._given)
            with memoryview(run) as view:
                self._deflated += self._deflater.compress(view[:count])
            del run[:count]
            self._left -= count
            self._given += count
            if not self._left or self._given == MAX_INFLATED_BYTES:
                self._deflated += self._deflater.flush()
                head = _header(len(self._deflated), sequence + len(packets), self._given)
                packets.append(head + self._deflated)
                self._deflated.clear()
                self._given = 0
                self._deflater = zlib.compressobj(LEVEL) if self._left else None


class CompressedReader:
    """The reader turns received compressed packets back into the stream of ordinary packets.

    A body is inflated only as the caller consumes it. So whatever length a packet announces, memory holds
    only the bytes that were fed and one piece. As with ordinary packets, sequence numbers are reported but
    not checked.

    Attributes:
        sequence: the sequence number of the packet that the last piece came from; -1 before the first.
    """

    __slots__ = ("_buffer", "_due", "_inflater", "_left", "_open", "_start", "sequence")

    def __init__(self) -> None:
        self._buffer = bytearray()
        self._start = 0
        self._open = False
        """This is true from when a header has been read until its body has been consumed."""
        self._left = 0
        """This many bytes of the body have not yet been passed to zlib or to the caller."""
        self._due = 0
        """The body must still yield this many bytes."""
        self._inflater: zlib._Decompress | None = None
        self.sequence = -1

    @property
    def has_input(self) -> bool:
        """Return whether a packet has begun to arrive whose bytes have not all been returned."""
        if self._inflater is None:
            return self._start < len(self._buffer)
        # What is left of a body that has yielded all its bytes is only zlib's checksum.
        return self._due > 0 or self._start + self._left < len(self._buffer)

    def feed(self, data: bytes | bytearray | memoryview) -> None:
        """Add received bytes to the buffer."""
        del self._buffer[: self._start]
        self._start = 0
        self._buffer += data

    def next(self, most: int) -> bytes | None:
        """Return the next bytes of the stream, all from one packet, or None until more bytes are fed.

        Args:
            most: the maximum number of bytes to return; at least one.

        Raises:
            RemoteProtocolError: a body is not a zlib stream, or lacks the announced length (1157).
        """
        while self._open or self._begin():
            inflater = self._inflater
            piece = self._uncompressed(most) if inflater is None else self._inflated(inflater, most)
            if piece:
                return piece
            if self._open:
                return None
        return None

    def _begin(self) -> bool:
        """Read the next compressed packet's header, and return whether it was there."""
        start, buffer = self._start, self._buffer
        if len(buffer) - start < HEADER_BYTES:
            return False
        self._left = int.from_bytes(buffer[start : start + 3], "little")
        self.sequence = buffer[start + 3]
        inflated = int.from_bytes(buffer[start + 4 : start + HEADER_BYTES], "little")
        self._due = inflated or self._left
        self._inflater = zlib.decompressobj() if inflated else None
        self._start = start + HEADER_BYTES
        self._open = True
        return True

    def _take(self, most: int) -> bytes:
        """Consume up to `most` bytes of the body, as they came over the wire."""
        start = self._start
        with memoryview(self._buffer) as view:
            data = bytes(view[start : start + min(most, self._left)])
        self._start = start + len(data)
        self._left -= len(data)
        return data

    def _uncompressed(self, most: int) -> bytes:
        data = self._take(most)
        self._open = self._left > 0
        return data

    def _inflated(self, inflater: zlib._Decompress, most: int) -> bytes:
        while True:
            source = inflater.unconsumed_tail or self._take(_INFLATE_FROM_BYTES)
            try:
                # Asking for one extra byte detects an oversized body without inflating all of it.
                piece = inflater.decompress(source, min(most, self._due + 1))
            except zlib.error as error:
                raise _broken(f"its body cannot be inflated ({error})") from error
            self._due -= len(piece)
            if self._due < 0:
                raise _broken("its body inflates to more bytes than its header says")
            if inflater.eof:
                if self._due or self._left or inflater.unused_data:
                    raise _broken("its body ends elsewhere than its header says")
                self._open = False
                return piece
            if piece:
                return piece
            if not source:
                if not self._left:
                    raise _broken("its body is cut short")
                return b""


def _broken(what: str) -> RemoteProtocolError:
    return RemoteProtocolError(
        f"Couldn't uncompress communication packet: {what}; connect again, without compression if need be",
        errno=Errno.NET_UNCOMPRESS_ERROR,
        sqlstate="08S01",
    )
