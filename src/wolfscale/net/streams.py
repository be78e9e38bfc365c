"""A trio stream over a non-blocking socket that others than trio may read and write as well.

The proxy's relay engine works on the socket itself, between two turns of the task that owns the stream;
trio's own streams do not give their socket away. The socket may be a plain one, a `Channel`, an
`ssl.SSLSocket`, or a `TlsSocket`; the last two tell "not now" by exceptions of their own.
"""

import contextlib
import math
import socket
import ssl
import struct
from collections.abc import Callable
from select import EPOLLIN, EPOLLOUT
from typing import Any

import trio

from wolfscale.net.channels import Channel
from wolfscale.net.reactor import Descriptor, serve
from wolfscale.net.tls import RECEIVE_BYTES, TlsSocket

NOT_NOW = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)
"""What `recv` and `send` raise when they would have to wait."""

QUEUE_RETRY_SECONDS = 0.002
"""Between two attempts to connect to a unix socket whose queue is full."""

_RESET = struct.pack("ii", 1, 0)
"""SO_LINGER: on, for no second."""
_TURNS = 16
"""Operations that need not wait before the other tasks get their turn."""
RECORD_BYTES = 16 * 1024
"""The longest TLS record: more is never received at once."""
RECORDS = 16
"""How many are read in a row from a peer that has much to say."""


class NonblockingStream(trio.abc.Stream):
    """A byte stream; one task may read while another writes.

    An operation that can be executed at once is no checkpoint, but for every sixteenth: a peer that is
    always ready does not keep the other tasks waiting, and most exchanges cost no turn of trio's loop.

    Attributes:
        socket: non-blocking and connected.
        on_closing: called just before the socket is closed, for whoever else waits for it.
        torn_if_cancelled: a peer under TLS shall take the connection for lost when `aclose` is cancelled, not
            for ended on purpose.
    """

    __slots__ = ("_first", "_turns", "on_closing", "socket", "torn_if_cancelled")

    def __init__(self, sock: socket.socket | TlsSocket | Channel) -> None:
        """Take over a connected socket."""
        sock.setblocking(False)
        self.socket = sock
        self.on_closing: Callable[[], None] | None = None
        self.torn_if_cancelled = False
        self._first = b""
        self._turns = 0

    @property
    def plain_socket(self) -> socket.socket:
        """The socket that has addresses and options, whatever runs over it."""
        inner = self._inner
        return inner.carrier.plain_socket if isinstance(inner, Channel) else inner

    @property
    def descriptor(self) -> Descriptor:
        """What an `EventLoop` watches."""
        inner = self._inner
        return inner if isinstance(inner, Channel) else inner.fileno()

    @property
    def _inner(self) -> socket.socket | Channel:
        return self.socket.plain if isinstance(self.socket, TlsSocket) else self.socket

    async def receive_some(self, max_bytes: int | None = None) -> bytes:
        """Some bytes, or none at the end.

        Raises:
            trio.BrokenResourceError: the connection broke.
            trio.ClosedResourceError: it was closed by this side.
        """
        sock = self.socket
        size = max_bytes or RECEIVE_BYTES
        await self._begin()
        while True:
            try:
                return sock.recv(size)
            except (BlockingIOError, ssl.SSLWantReadError):
                await self._wait(EPOLLIN)
            except ssl.SSLWantWriteError:
                await self._wait(EPOLLOUT)
            except OSError as error:
                raise self._broken(error) from error

    async def receive_each(self, take: Callable[[bytes], None], *, until: Callable[[], bool]) -> None:
        """Have bytes taken as they come, by no task; the stream must not be closed meanwhile.

        Args:
            take: gets them; what it raises is raised here.
            until: asked after each time whether to return.

        Raises:
            trio.BrokenResourceError: the connection broke, or has ended.
        """
        receive = self.socket.recv

        def take_some() -> bool:
            try:
                data = receive(RECEIVE_BYTES)
            except NOT_NOW:
                return False
            except OSError as error:
                raise self._broken(error) from error
            if not data:
                raise trio.BrokenResourceError("the peer closed the connection")
            take(data)
            return until()

        await serve(self.descriptor, take_some)

    def send_first(self, data: bytes) -> None:
        """Have this sent together with what is sent first, where the other side needs it no sooner."""
        self._first = data

    async def send_all(self, data: bytes | bytearray | memoryview) -> None:
        """Send everything.

        Raises:
            trio.BrokenResourceError: the connection broke.
            trio.ClosedResourceError: it was closed by this side.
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
                except (BlockingIOError, ssl.SSLWantWriteError):
                    await self._wait(EPOLLOUT)
                except ssl.SSLWantReadError:
                    await self._wait(EPOLLIN)
                except OSError as error:
                    raise self._broken(error) from error

    async def do_handshake(self) -> None:
        """Shake hands, if this is TLS and it has not been done.

        Raises:
            trio.BrokenResourceError: it failed; the cause says why.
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
        """Wait until there is room to send."""
        await self._begin()
        await self._wait(EPOLLOUT)

    async def send_eof(self) -> None:
        """Say that nothing follows; of no effect under TLS."""
        await trio.lowlevel.checkpoint()
        if isinstance(self.socket, socket.socket) and not isinstance(self.socket, ssl.SSLSocket):
            with contextlib.suppress(OSError):
                self.socket.shutdown(socket.SHUT_WR)

    async def aclose(self) -> None:
        """Close; tasks that wait for the socket get `trio.ClosedResourceError`.

        No checkpoint if it was closed before: trio's listeners close every stream once more.
        """
        if self.socket.fileno() == -1:
            return
        cancelled = trio.current_effective_deadline() == -math.inf
        self.close(farewell=not (cancelled and self.torn_if_cancelled))
        await trio.lowlevel.checkpoint()

    def reset_on_close(self) -> None:
        """Have the peer told by a reset when this is closed: what it sends afterwards fails at once."""
        with contextlib.suppress(OSError):
            self.plain_socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET)

    def close(self, *, farewell: bool = True) -> None:
        """Close at once.

        Args:
            farewell: tell a peer under TLS that this is on purpose; else it takes the connection for lost.
        """
        if self.socket.fileno() == -1:
            return
        if self.on_closing is not None:
            self.on_closing()
        if isinstance(descriptor := self.descriptor, int):
            trio.lowlevel.notify_closing(descriptor)
        if farewell and isinstance(self.socket, ssl.SSLSocket | TlsSocket):
            # Sends the farewell, and then wants to hear the peer's, which nobody waits for.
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
            await trio.lowlevel.wait_readable(descriptor)
        else:
            await trio.lowlevel.wait_writable(descriptor)

    def _broken(self, error: OSError) -> trio.BrokenResourceError | trio.ClosedResourceError:
        if self.socket.fileno() == -1:
            return trio.ClosedResourceError("the stream was closed by this side")
        return trio.BrokenResourceError(f"the connection broke: {error}")


class SslSocket(ssl.SSLSocket):
    """Keeps the errors of a broken connection to itself.

    OpenSSL queues errors by thread. Python 3.13 leaves one of the operating system in the queue, and the next
    operations on *other* connections, which would only have to wait, then fail with it.

    Bytes go to OpenSSL directly: `ssl.SSLSocket` takes several calls more for each small message.
    An end without a farewell is always an error.
    """

    _sslobj: "ssl.SSLObject | None"

    def recv(self, buflen: int = 1024, flags: int = 0) -> bytes:
        """As `ssl.SSLSocket`."""
        try:
            tls = self._sslobj
            return tls.read(buflen) if tls is not None else super().recv(buflen, flags)
        except OSError as error:
            _clear_queue(error)
            raise

    def send(self, data: Any, flags: int = 0) -> int:
        """As `ssl.SSLSocket`."""
        try:
            tls = self._sslobj
            return tls.write(data) if tls is not None else super().send(data, flags)
        except OSError as error:
            _clear_queue(error)
            raise

    def do_handshake(self, block: bool = False) -> None:
        """As `ssl.SSLSocket`."""
        try:
            super().do_handshake(block)
        except OSError as error:
            _clear_queue(error)
            raise

    def unwrap(self) -> socket.socket:
        """As `ssl.SSLSocket`."""
        try:
            return super().unwrap()
        except OSError as error:
            _clear_queue(error)
            raise


_ANY_CONTEXT = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)


def _clear_queue(error: OSError) -> None:
    if not isinstance(error, ssl.SSLError):
        # Whatever begins under TLS begins with an empty queue.
        _ANY_CONTEXT.wrap_bio(ssl.MemoryBIO(), ssl.MemoryBIO(), server_side=True)


def over_tls(
    sock: socket.socket,
    context: ssl.SSLContext,
    *,
    server_hostname: str | None = None,
) -> NonblockingStream:
    """A stream over a connection that has just been made, before its TLS handshake.

    Args:
        sock: the connection; it belongs to the stream from now on.
        context: the certificate, and what is asked of the other side.
        server_hostname: whom a client wants to reach; None for a server.

    Raises:
        trio.BrokenResourceError: the other side has reset the connection already.
    """
    try:
        # Asked here first, since `wrap_socket` asks the same and forgets to close its socket when it fails.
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
    """Continue a stream under TLS; the plain one is of no use any more.

    Args:
        stream: not under a `TlsSocket` yet.
        context: the certificate, and what is asked of the other side.
        server_side: which side this is.
        server_hostname: whom a client wants to reach.
        first: what was read from the stream and belongs to TLS.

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
    """Connect to a unix socket, waiting while its queue of connections to be accepted is full.

    Raises:
        OSError: nobody listens there.
    """
    sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    try:
        sock.setblocking(False)
        while True:
            try:
                sock.connect(path)
                break
            except BlockingIOError:
                # Not "in progress", as it would be for TCP: connect(2) has done nothing, and no event tells
                # when there is room. (trio's own connect takes it for progress.)
                await trio.sleep(QUEUE_RETRY_SECONDS)
        await trio.lowlevel.checkpoint_if_cancelled()
    except BaseException:
        sock.close()
        raise
    return NonblockingStream(sock)
