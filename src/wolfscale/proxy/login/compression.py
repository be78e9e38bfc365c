"""The proxy speaks the compressed protocol with clients that ask for it, once their login has ended.

Compression runs inside TLS. The relay does not know compressed packets, so the session's task serves such a
client alone. Input is inflated in pieces, so a small packet that expands greatly is no burden. Output is
compressed 64 KiB at a time at zlib's fastest level, since one thread serves all sessions. A compressed packet
always holds whole packets, because mysql-connector-python reads nothing else; so up to 16 MiB may be in
memory.

The connections to MariaDB are not compressed: they are on the same machine, or on the link between nodes.
"""

import trio

from wolfscale.mysql.compression import PIECE_BYTES, CompressedReader, CompressedWriter
from wolfscale.mysql.transport import PacketStream

RECEIVE_BYTES = 1 << 15
_LONG_BYTES = 1 << 14
"""Compressing this many bytes takes long enough that the task then yields to other sessions."""


class CompressedStream(trio.abc.Stream):
    """This byte stream runs over the compressed protocol, and only one task may use it.

    A receive returns bytes of one compressed packet only. So a response continues the sequence numbers of its
    own command, even if the client has already sent the next command.

    Attributes:
        inner: the stream that carries the compressed packets.
        next_sequence: the sequence number of the next packet to send, which follows the last one received.
    """

    __slots__ = ("_reader", "_writer", "inner", "next_sequence")

    def __init__(self, inner: trio.abc.Stream, first: bytes = b"") -> None:
        """Wrap a stream in the compressed protocol.

        Args:
            inner: the stream that was used until now.
            first: compressed bytes that were already read from that stream.
        """
        self.inner = inner
        self.next_sequence = 0
        self._reader = CompressedReader()
        self._reader.feed(first)
        self._writer = CompressedWriter()

    @property
    def has_input(self) -> bool:
        """Return whether compressed bytes have been received and not yet returned."""
        return self._reader.has_input

    async def receive_some(self, max_bytes: int | None = None) -> bytes:
        """Return some decompressed bytes, or b"" at the end of the stream.

        Raises:
            RemoteProtocolError: the client sent an invalid compressed packet.
            trio.BrokenResourceError: the connection broke.
            trio.ClosedResourceError: this side has closed the stream.
        """
        limit = min(max_bytes or RECEIVE_BYTES, RECEIVE_BYTES)
        await trio.lowlevel.checkpoint_if_cancelled()  # A later cancellation would lose the piece.
        piece = self._reader.next(limit)
        if piece is not None:
            # A few bytes can inflate a thousandfold, so yield to other sessions between the pieces.
            await trio.lowlevel.cancel_shielded_checkpoint()
        while piece is None:
            data = await self.inner.receive_some(RECEIVE_BYTES)
            if not data:
                return b""
            self._reader.feed(data)
            piece = self._reader.next(limit)
        self.next_sequence = self._reader.sequence + 1 & 0xFF
        return piece

    async def send_all(self, data: bytes | bytearray | memoryview) -> None:
        """Compress and send all complete packets, and keep an incomplete packet until its end follows.

        Raises:
            trio.BrokenResourceError: the connection broke.
            trio.ClosedResourceError: this side has closed the stream.
        """
        with memoryview(data) as view:
            for start in range(0, len(view), PIECE_BYTES):
                piece = view[start : start + PIECE_BYTES]
                packets = self._writer.feed(piece, self.next_sequence)
                self.next_sequence = self.next_sequence + len(packets) & 0xFF
                for packet in packets:
                    await self.inner.send_all(packet)
                if len(piece) >= _LONG_BYTES:
                    await trio.lowlevel.checkpoint()

    async def wait_send_all_might_not_block(self) -> None:
        """Wait until the underlying stream has buffer space."""
        await self.inner.wait_send_all_might_not_block()

    async def aclose(self) -> None:
        """Close the underlying stream."""
        await self.inner.aclose()


def begin_compression(client: PacketStream) -> None:
    """Switch a client to the compressed protocol, after it has been sent the OK of its login."""
    client.stream = CompressedStream(client.stream, client.take_buffered())
