"""This module provides a trio stream over a non-blocking socket that code outside trio may also use.

The proxy's relay works on the socket itself while the task that owns the stream is suspended, and trio's own
streams do not expose their socket. The socket may be an ordinary socket, a `Channel`, an `ssl.SSLSocket` or a
`TlsSocket`; the last two report that they would block with exceptions of their own.
"""

import contextlib
import math
import socket
import ssl
import struct
import time
from collections.abc import Callable
from select import EPOLLIN, EPOLLOUT
from typing import Any

import trio

from wolfscale.host.net.channels import Channel
from wolfscale.host.net.reactor import Descriptor, serve
from wolfscale.host.net.tls import RECEIVE_BYTES, TlsSocket, has_unread

NOT_NOW = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)
"""A socket's `recv` and `send` raise these exceptions when they would block."""

QUEUE_RETRY_SECONDS = 0.002
"""A connection attempt to a unix socket whose backlog is full is retried after this long."""

_RESET = struct.pack("ii", 1, 0)
"""This SO_LINGER value (on, zero seconds) makes a close reset the connection."""
_TURNS = 16
"""A stream yields to other tasks after this many operations that did not have to wait."""
RECORD_BYTES = 16 * 1024
"""A TLS record holds at most this many bytes, so one read never returns more."""
_BULK_BYTES = 256 * 1024
"""A callback gets up to this many bytes at once from a peer that sends much."""
RECORDS = 16
"""At most this many TLS records are read in a row from a busy peer."""


class NonblockingStream(trio.abc.Stream):
    """This byte stream wraps a non-blocking socket; one task may read while another writes.

    An operation that completes at once is not a trio checkpoint, except for every sixteenth. So a peer that
    is always ready does not starve other tasks, and most exchanges cost no iteration of trio's loop.

    Attributes:
        socket: the connected, non-blocking socket.
        on_closing: a function that is called just before the socket is closed, for other code that watches
            the socket.
        torn_if_cancelled: whether a cancelled `aclose` omits the TLS close_notify, so that the peer sees a
            lost connection rather than a deliberate close.
        receiving_since: when a task began its current wait for bytes, by the monotonic clock; else infinity.
        sending_since: when a task began its current wait for buffer space; else infinity.
    """

    __slots__ = (
        *("_first", "_turns", "on_closing", "receiving_since", "sending_since", "socket"),
        "torn_if_cancelled",
    )

    def __init__(self, sock: socket.socket | TlsSocket | Channel) -> None:
        """Take over a connected socket."""
        sock.setblocking(False)
        self.socket = sock
        self.on_closing: Callable[[], None] | None = None
        self.torn_if_cancelled = False
        self.receiving_since = self.sending_since = math.inf
        self._first = b""
        self._turns = 0

    @property
    def plain_socket(self) -> socket.socket:
        """Return the operating system's socket beneath any TLS or channel, for its addresses and options."""
        inner = self._inner
        return inner.carrier.plain_socket if isinstance(inner, Channel) else inner

    @property
    def descriptor(self) -> Descriptor:
        """Return the file descriptor or the channel that an `EventLoop` watches for this stream."""
        inner = self._inner
        return inner if isinstance(inner, Channel) else inner.fileno()

    @property
    def _inner(self) -> socket.socket | Channel:
        return self.socket.plain if isinstance(self.socket, TlsSocket) else self.socket

    async def receive_some(self, max_bytes: int | None = None) -> bytes:
        """Receive some bytes, or b"" at the end of the stream.

        Raises:
            trio.BrokenResourceError: the connection broke.
            trio.ClosedResourceError: this side has closed the stream.
        """
        sock = self.socket
        size = max_bytes or RECEIVE_BYTES
        await self._begin()
        while True:
            try:
                return sock.recv(size)
            except BlockingIOError, ssl.SSLWantReadError:
                await self._wait(EPOLLIN)
            except ssl.SSLWantWriteError:
                await self._wait(EPOLLOUT)
            except OSError as error:
                raise self._broken(error) from error

    async def receive_each(self, take: Callable[[bytes], None], *, until: Callable[[], bool]) -> None:
        """Pass bytes to a callback as they arrive, outside any task; the stream must stay open meanwhile.

        Args:
            take: the callback that gets the bytes; its exceptions are re-raised here.
            until: a function that is called after each callback, and returns true to stop receiving.

        Raises:
            trio.BrokenResourceError: the connection broke, or has ended.
        """
        receive, size = self.socket.recv, RECEIVE_BYTES

        def take_some() -> bool:
            nonlocal size
            try:
                data = receive(size)
            except NOT_NOW:
                return False
            except OSError as error:
                raise self._broken(error) from error
            if not data:
                raise trio.BrokenResourceError("the peer closed the connection")
            # Allocating a large buffer would slow down every short message.
            size = RECEIVE_BYTES if len(data) < RECORD_BYTES else _BULK_BYTES
            take(data)
            return until()

        await serve(self.descriptor, take_some)

    def send_first(self, data: bytes) -> None:
        """Prepend bytes to the next `send_all`, if the peer does not need them any sooner."""
        self._first = data

    async def send_all(self, data: bytes | bytearray | memoryview) -> None:
        """Send all of the bytes, waiting for buffer space as needed.

        Raises:
            trio.BrokenResourceError: the connection broke.
            trio.ClosedResourceError: this side has closed the stream.
        """
        sock = self.socket
        if self._first:
            data, self._first = self._first + bytes(data), b""
        await self._begin()
        sent = 0
        with memoryview(data) as view:
            while sent < len(view):
                try:
                    sent += sock.send(view[sent:])
                except BlockingIOError, ssl.SSLWantWriteError:
                    await self._wait(EPOLLOUT)
                except ssl.SSLWantReadError:
                    await self._wait(EPOLLIN)
                except OSError as error:
                    raise self._broken(error) from error

    async def do_handshake(self) -> None:
        """Complete the TLS handshake, if the stream uses TLS and the handshake has not been done.

        Raises:
            trio.BrokenResourceError: the handshake failed; the exception's cause says why.
        """
        sock = self.socket
        if not isinstance(sock, ssl.SSLSocket | TlsSocket):
            return
        while True:
            try:
                sock.do_handshake()
                return
            except ssl.SSLWantReadError:
                await self._wait(EPOLLIN)
            except ssl.SSLWantWriteError:
                await self._wait(EPOLLOUT)
            except OSError as error:
                raise self._broken(error) from error

    async def wait_send_all_might_not_block(self) -> None:
        """Wait until the socket has buffer space for sending."""
        await self._begin()
        await self._wait(EPOLLOUT)

    async def send_eof(self) -> None:
        """Shut down the sending side of the socket; do nothing under TLS."""
        await trio.lowlevel.checkpoint()
        if isinstance(self.socket, socket.socket) and not isinstance(self.socket, ssl.SSLSocket):
            with contextlib.suppress(OSError):
                self.socket.shutdown(socket.SHUT_WR)

    def half_close(self) -> bool:
        """End the stream that the peer receives, and keep receiving; return False to be called again later.

        A `TlsSocket` sends no close_notify, which MariaDB would take for a further command.
        """
        inner = self._inner
        with contextlib.suppress(OSError, ValueError):
            if not isinstance(inner, ssl.SSLSocket):
                inner.shutdown(socket.SHUT_WR)
            elif inner.pending() or has_unread(inner):
                return False  # `unwrap` looks for the peer's close_notify, and fails on anything else
            else:
                inner.unwrap()
        return True

    def has_input(self) -> bool:
        """Return whether a peer that has hung up has sent bytes that are yet to be received."""
        return self.socket.read_ahead() if isinstance(self.socket, TlsSocket) else has_unread(self.socket)

    async def aclose(self) -> None:
        """Close the stream; tasks that wait for the socket get `trio.ClosedResourceError`.

        Closing a closed stream is not a trio checkpoint, since trio's listeners close every stream again.
        """
        if self.socket.fileno() == -1:
            return
        cancelled = trio.current_effective_deadline() == -math.inf
        self.close(farewell=not (cancelled and self.torn_if_cancelled))
        await trio.lowlevel.checkpoint()

    def reset_on_close(self) -> None:
        """Make the close reset the connection, so that anything the peer sends afterwards fails at once."""
        with contextlib.suppress(OSError):
            self.plain_socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET)

    def break_off(self) -> None:
        """Make the connection fail for the code that uses it, which then closes it with a reset."""
        self.reset_on_close()
        with contextlib.suppress(OSError):
            self.plain_socket.shutdown(socket.SHUT_RDWR)

    def close(self, *, farewell: bool = True) -> None:
        """Close the stream at once.

        Args:
            farewell: whether to send a TLS close_notify, without which the peer sees a lost connection.
        """
        if self.socket.fileno() == -1:
            return
        if self.on_closing is not None:
            self.on_closing()
        if isinstance(descriptor := self.descriptor, int):
            trio.lowlevel.notify_closing(descriptor)
        if farewell and isinstance(self.socket, ssl.SSLSocket | TlsSocket):
            # `unwrap` sends close_notify and then expects the peer's, which we do not wait for.
            with contextlib.suppress(OSError, ValueError):
                self.socket.unwrap()
        self.socket.close()

    async def _begin(self) -> None:
        self._turns += 1
        if self._turns >= _TURNS:
            self._turns = 0
            await trio.lowlevel.checkpoint()
        else:
            await trio.lowlevel.checkpoint_if_cancelled()

    async def _wait(self, mask: int) -> None:
        self._turns = 0
        if self.socket.fileno() == -1:
            raise trio.ClosedResourceError("the stream was closed by this side")
        descriptor = self.descriptor
        if isinstance(descriptor, Channel):
            await descriptor.wait(mask)
        elif mask == EPOLLIN:
            self.receiving_since = time.monotonic()
            try:
                await trio.lowlevel.wait_readable(descriptor)
            finally:
                self.receiving_since = math.inf
        else:
            self.sending_since = time.monotonic()
            try:
                await trio.lowlevel.wait_writable(descriptor)
            finally:
                self.sending_since = math.inf

    def _broken(self, error: OSError) -> trio.BrokenResourceError | trio.ClosedResourceError:
        if self.socket.fileno() == -1:
            return trio.ClosedResourceError("the stream was closed by this side")
        return trio.BrokenResourceError(f"the connection broke: {error}")


class SslSocket(ssl.SSLSocket):
    """This TLS socket keeps the errors of a broken connection from affecting other connections.

    OpenSSL queues errors per thread. Python 3.13 leaves an operating system error in the queue, and the next
    operations on *other* connections, which would only have to wait, then fail with it.

    Bytes go to OpenSSL directly, because `ssl.SSLSocket` makes several more calls for each small message.
    A connection that ends without close_notify always raises an error.
    """

    _sslobj: ssl.SSLObject | None

    def recv(self, buflen: int = 1024, flags: int = 0) -> bytes:
        """Receive bytes as `ssl.SSLSocket` does, and clear OpenSSL's error queue after a system error."""
        try:
            tls = self._sslobj
            return tls.read(buflen) if tls is not None else super().recv(buflen, flags)
        except OSError as error:
            _clear_queue(error)
            raise

    def send(self, data: Any, flags: int = 0) -> int:
        """Send bytes as `ssl.SSLSocket` does, and clear OpenSSL's error queue after a system error."""
        try:
            tls = self._sslobj
            return tls.write(data) if tls is not None else super().send(data, flags)
        except OSError as error:
            _clear_queue(error)
            raise

    def do_handshake(self, block: bool = False) -> None:
        """Run the handshake as `ssl.SSLSocket` does, and clear OpenSSL's error queue after a system error."""
        try:
            super().do_handshake(block)
        except OSError as error:
            _clear_queue(error)
            raise

    def unwrap(self) -> socket.socket:
        """Shut TLS down as `ssl.SSLSocket` does, and clear OpenSSL's error queue after a system error."""
        try:
            return super().unwrap()
        except OSError as error:
            _clear_queue(error)
            raise


_ANY_CONTEXT = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)


def _clear_queue(error: OSError) -> None:
    if not isinstance(error, ssl.SSLError):
        # Creating any TLS object clears the error queue.
        _ANY_CONTEXT.wrap_bio(ssl.MemoryBIO(), ssl.MemoryBIO(), server_side=True)


def over_tls(
    sock: socket.socket,
    context: ssl.SSLContext,
    *,
    server_hostname: str | None = None,
) -> NonblockingStream:
    """Wrap a new connection in a TLS stream, without starting the handshake.

    Args:
        sock: the connection; it belongs to the stream from now on.
        context: the TLS context, with the certificate and the requirements on the peer.
        server_hostname: the name of the server that a client wants to reach; None on the server's side.

    Raises:
        trio.BrokenResourceError: the peer has already reset the connection.
    """
    try:
        # `wrap_socket` makes the same call, but leaks its socket when the call fails.
        sock.getpeername()
        context.sslsocket_class = SslSocket
        secured = context.wrap_socket(
            sock,
            server_side=server_hostname is None,
            server_hostname=server_hostname,
            do_handshake_on_connect=False,
            suppress_ragged_eofs=False,
        )
    except OSError as error:
        sock.close()
        raise trio.BrokenResourceError(str(error)) from error
    return NonblockingStream(secured)


async def start_tls(
    stream: NonblockingStream,
    context: ssl.SSLContext,
    *,
    server_side: bool,
    server_hostname: str | None = None,
    first: bytes = b"",
) -> NonblockingStream:
    """Upgrade a stream to TLS and return the new stream; the old one must no longer be used.

    Args:
        stream: a stream that does not use a `TlsSocket` yet.
        context: the TLS context, with the certificate and the requirements on the peer.
        server_side: whether this side is the TLS server.
        server_hostname: the name of the server that a client wants to reach.
        first: the TLS bytes that have already been read from the stream.

    Raises:
        trio.BrokenResourceError: the handshake failed; the stream is closed.
    """
    assert not isinstance(stream.socket, TlsSocket)
    secured = NonblockingStream(
        TlsSocket(
            stream.socket, context, server_side=server_side, server_hostname=server_hostname, first=first
        )
    )
    try:
        await secured.do_handshake()
    except BaseException:
        secured.close()
        raise
    return secured


async def open_unix_stream(path: str) -> NonblockingStream:
    """Connect to a unix socket, waiting while its backlog is full.

    Raises:
        OSError: no process listens on the socket.
    """
    sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    try:
        sock.setblocking(False)
        while True:
            try:
                sock.connect(path)
                break
            except BlockingIOError:
                # Unlike with TCP, this does not mean "in progress": connect(2) has done nothing, and no event
                # reports when the backlog has space. (trio's own connect mistakes it for progress.)
                await trio.sleep(QUEUE_RETRY_SECONDS)
        await trio.lowlevel.checkpoint_if_cancelled()
    except BaseException:
        sock.close()
        raise
    return NonblockingStream(sock)
