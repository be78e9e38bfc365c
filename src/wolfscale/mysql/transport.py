"""This module sends and receives packets on a trio stream; the package's network I/O goes through it."""

import ssl
from contextlib import suppress

import trio

from wolfscale.host.net.streams import NonblockingStream
from wolfscale.mysql.constants import MAX_PACKET_PAYLOAD
from wolfscale.mysql.errors import ConnectionLost
from wolfscale.mysql.framing import DEFAULT_MAX_PAYLOAD_BYTES, PacketReader, header, packet_count, pieces

RECEIVE_BYTES = 1 << 18

# Payloads of this size or more go to the stream unchanged. Smaller ones are joined first, since one system
# call and one small copy cost less than many calls.
_JOIN_BELOW_BYTES = 1 << 16


class PacketStream:
    """A packet stream reads and writes MySQL packets on a trio stream.

    One task may read while another writes. Writes are collected by `queue` and sent by `flush`, so that a
    response of many packets takes one system call. Cancelling a read loses nothing. Cancelling `flush` or
    `write` may leave half a packet on the wire, so the stream must then be closed.

    Attributes:
        stream: the underlying stream, which `start_tls` replaces.
        next_sequence: the sequence number of the next packet written. A read sets it to one more than the
            number that was read, as a response requires.
        has_responded: bytes may have been sent since the last packet was read.
    """

    __slots__ = ("_out", "_reader", "_receive_bytes", "has_responded", "next_sequence", "stream")

    def __init__(
        self,
        stream: trio.abc.Stream,
        *,
        max_payload_bytes: int = DEFAULT_MAX_PAYLOAD_BYTES,
        receive_bytes: int = RECEIVE_BYTES,
    ) -> None:
        self.stream = stream
        self.next_sequence = 0
        self.has_responded = False
        self._reader = PacketReader(max_payload_bytes)
        self._receive_bytes = receive_bytes
        self._out: list[bytes | memoryview] = []

    @property
    def max_payload_bytes(self) -> int:
        """Return the size limit on a payload from the peer."""
        return self._reader.max_payload_bytes

    @max_payload_bytes.setter
    def max_payload_bytes(self, value: int) -> None:
        self._reader.max_payload_bytes = value

    @property
    def buffered_bytes(self) -> int:
        """Return the number of bytes that have been received but not yet read."""
        return self._reader.buffered_bytes

    def read_nowait(self) -> bytes | None:
        """Return the next payload if all of it has been received, else None."""
        payload = self._reader.next()
        if payload is not None:
            self.next_sequence, self.has_responded = self._reader.sequence + 1 & 0xFF, False
        return payload

    async def read(self) -> bytes:
        """Read the next logical payload. The call is a trio checkpoint only if it has to wait.

        Raises:
            ConnectionLost: the peer closed, or the connection broke.
            RemoteProtocolError: the payload is longer than `max_payload_bytes`.
        """
        while True:
            payload = self.read_nowait()
            if payload is not None:
                return payload
            self._reader.feed(await self._receive())

    async def read_batch(self) -> list[bytes]:
        """Wait for one payload, and return all payloads that have been received so far."""
        payloads = [await self.read()]
        while (payload := self.read_nowait()) is not None:
            payloads.append(payload)
        return payloads

    async def next_length(self) -> int:
        """Peek at the next packet's payload length. The call is a trio checkpoint only if it has to wait.

        Raises:
            ConnectionLost: the peer closed, or the connection broke.
        """
        while (length := self._reader.peek_length()) is None:
            self._reader.feed(await self._receive())
        return length

    async def read_header(self) -> int:
        """Read the next packet's header and return its length; `read_part` must then read the whole payload.

        Raises:
            ConnectionLost: the peer closed, or the connection broke.
        """
        while (length := self._reader.take_header()) is None:
            self._reader.feed(await self._receive())
        self.next_sequence, self.has_responded = self._reader.sequence + 1 & 0xFF, False
        return length

    async def read_part(self, most: int) -> bytes:
        """Read at least one byte of the payload that follows `read_header`.

        Args:
            most: the maximum number of bytes to read, which must not exceed the rest of the packet.

        Raises:
            ConnectionLost: the peer closed, or the connection broke.
        """
        while not (part := self._reader.take_part(most)):
            self._reader.feed(await self._receive())
        return part

    async def receive_raw(self) -> bytes | bytearray:
        """Return raw bytes, headers included: the buffered bytes, or else the next chunk without copying it.

        Raises:
            ConnectionLost: the peer closed, or the connection broke.
        """
        if self._reader.buffered_bytes:
            return self._reader.take_raw()
        return await self._receive()

    @property
    def inside_payload(self) -> bool:
        """Return whether the first packets of a multi-packet payload have already been consumed."""
        return self._reader.inside_payload

    def take_buffered(self) -> bytes:
        """Consume and return the unread bytes in the buffer, exactly as they were received.

        Raises:
            RemoteProtocolError: the bytes begin in the middle of a payload; see `inside_payload`.
        """
        return self._reader.take_raw() if self._reader.buffered_bytes else b""

    def unread(self, data: bytes | memoryview) -> None:
        """Put back surplus bytes that `receive_raw` or `take_buffered` returned."""
        self._reader.unread(data)

    async def _receive(self) -> bytes | bytearray:
        try:
            data = await self.stream.receive_some(self._receive_bytes)
        except (trio.BrokenResourceError, trio.ClosedResourceError) as error:
            raise ConnectionLost("the connection broke while reading") from error
        if not data:
            raise ConnectionLost("the peer closed the connection")
        return data

    def queue(self, payload: bytes, *, sequence: int | None = None) -> None:
        """Queue a packet for the next `flush`.

        Args:
            payload: a logical payload of any length; not copied if it is long.
            sequence: the packet's sequence number; `next_sequence` by default.
        """
        number = self.next_sequence if sequence is None else sequence
        length = len(payload)
        if length < MAX_PACKET_PAYLOAD:
            self._out.append(header(length, number))
            self._out.append(payload)
            self.next_sequence = number + 1 & 0xFF
            return
        self._out.extend(pieces(payload, number))
        self.next_sequence = number + packet_count(length) & 0xFF

    def queue_raw(self, data: bytes | memoryview) -> None:
        """Queue bytes that are already framed as packets."""
        self._out.append(data)

    async def flush(self) -> None:
        """Send the queued packets, in as few system calls as their size allows.

        Raises:
            ConnectionLost: the peer is gone.
        """
        out, self._out = self._out, []
        small: list[bytes | memoryview] = []
        for part in out:
            if len(part) < _JOIN_BELOW_BYTES:
                small.append(part)
                continue
            if small:
                await self.send_raw(b"".join(small))
                small.clear()
            await self.send_raw(part)
        if small:
            await self.send_raw(b"".join(small))

    async def write(self, payload: bytes, *, sequence: int | None = None) -> None:
        """Queue one packet and flush the queue."""
        unused = self.next_sequence
        self.queue(payload, sequence=sequence)
        try:
            await self.flush()
        except trio.Cancelled:
            # The error that reports a timeout takes the place of the packet that was not sent.
            self.next_sequence = unused
            raise

    async def command(self, payload: bytes) -> None:
        """Write a command packet, which restarts the sequence numbers at 0."""
        await self.write(payload, sequence=0)

    async def send_raw(self, data: bytes | bytearray | memoryview) -> None:
        """Send bytes that are already framed as packets, at once and without copying them."""
        self.has_responded = True
        try:
            await self.stream.send_all(data)
        except (trio.BrokenResourceError, trio.ClosedResourceError) as error:
            raise ConnectionLost("the connection broke while writing") from error

    def send_now(self, data: bytes) -> int:
        """Send as many framed bytes as the socket's buffer takes without blocking, and return their number.

        Return 0 if the connection is broken, which the reader will notice. The stream must be a
        `NonblockingStream`, and no other task may be sending.
        """
        assert isinstance(self.stream, NonblockingStream)
        try:
            return self.stream.socket.send(data)
        except OSError:
            return 0

    async def start_tls(
        self, context: ssl.SSLContext, *, server_side: bool, server_hostname: str | None = None
    ) -> None:
        """Upgrade the connection to TLS.

        A client sends its first TLS record right after its request, without waiting, so the bytes that are
        already buffered go to TLS. Bytes injected before the handshake are therefore never read as a packet.

        Raises:
            ConnectionLost: the TLS handshake failed.
        """
        inner = self.stream
        if self._reader.buffered_bytes:
            inner = _Preceded(self._reader.take_raw(), inner)
        stream = trio.SSLStream(
            inner,
            context,
            server_side=server_side,
            server_hostname=server_hostname,
            https_compatible=True,
        )
        try:
            await stream.do_handshake()
        except (trio.BrokenResourceError, trio.ClosedResourceError, ssl.SSLError) as error:
            raise ConnectionLost(f"the TLS handshake failed: {error.__cause__ or error}") from error
        self.stream = stream

    async def aclose(self) -> None:
        """Close the stream and drop the queued packets. The call is a trio checkpoint."""
        self._out.clear()
        # Another task may close the stream while TLS sends its close_notify.
        with suppress(trio.ClosedResourceError):
            await self.stream.aclose()

    async def aclose_forcefully(self) -> None:
        """Close the stream at once, even if the task is cancelled."""
        self._out.clear()
        if isinstance(self.stream, NonblockingStream):
            # This equals `trio.aclose_forcefully` without its cancel scope, which costs more than the rest.
            self.stream.close(farewell=not self.stream.torn_if_cancelled)
        else:
            await trio.aclose_forcefully(self.stream)


class _Preceded(trio.abc.Stream):
    """This wrapper returns the bytes that were already read from a stream, then reads from the stream."""

    def __init__(self, first: bytes, stream: trio.abc.Stream) -> None:
        self._first = first
        self._stream = stream

    async def receive_some(self, max_bytes: int | None = None) -> bytes | bytearray:
        if self._first:
            await trio.lowlevel.checkpoint()
            first, self._first = self._first[:max_bytes], self._first[max_bytes or len(self._first) :]
            return first
        return await self._stream.receive_some(max_bytes)

    async def send_all(self, data: bytes | bytearray | memoryview) -> None:
        await self._stream.send_all(data)

    async def wait_send_all_might_not_block(self) -> None:
        await self._stream.wait_send_all_might_not_block()

    async def aclose(self) -> None:
        await self._stream.aclose()
