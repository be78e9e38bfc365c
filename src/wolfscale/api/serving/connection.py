"""This module restricts hypercorn's connections to HTTP/1.1 and gives them limits and timeouts.

hypercorn relays between a socket, h11 and the application. The subclasses here differ from it in six ways:

* One port takes http and https, which are told apart by the first byte.
* HTTP/2 is never used, whether by upgrade, prior knowledge or negotiation. No client of a node gains from it,
  and its streams would multiply every limit. Upgrades are ignored, as a server may do (RFC 9110, 7.8).
* A client that does not read its response is disconnected. hypercorn would wait for ever, even if cancelled.
* A body that the application does not read ends the connection after the response. hypercorn would wait for
  ever for space in the application's queue. Data still in transit is first read and dropped for a moment, or
  the client would see a reset instead of the response (RFC 9112, 9.6).
* A short response is sent in one piece.
* Input that is not HTTP gets the same JSON error body as every other failure.
"""

import json
import socket
import ssl
from collections.abc import Awaitable, Callable
from typing import Any, Final, cast

import h11
import trio
from hypercorn.config import Config as HypercornConfig
from hypercorn.events import Closed, Event, RawData, Updated
from hypercorn.protocol.events import Request
from hypercorn.protocol.h11 import STREAM_ID, H11Protocol
from hypercorn.protocol.http_stream import HTTPStream
from hypercorn.trio.task_group import TaskGroup
from hypercorn.trio.tcp_server import TCPServer
from hypercorn.trio.worker_context import WorkerContext
from hypercorn.typing import AppWrapper, ConnectionState, H11SendableEvent
from hypercorn.utils import parse_socket_addr

from wolfscale.api.serving.unix_users import peer_user
from wolfscale.common import logs
from wolfscale.errors import first_leaf

log = logs.logger("wolfscale.api.connection")

SEND_SECONDS: Final = 30.0
"""A client must accept the next chunk of its response within this timeout."""
_UNUSED_SECONDS: Final = 1.0
"""A connection that has been idle for less is likely to have a request on its way."""
_PIECE_BYTES: Final = 64 << 10
_LINGER_SECONDS: Final = 2.0
_LINGER_BYTES: Final = 16 << 20
_TLS_HANDSHAKE: Final = b"\x16"
"""This is the content type of a client's first TLS record (RFC 8446, 5.1); no method of HTTP begins so."""
_GONE: Final = (trio.BrokenResourceError, trio.ClosedResourceError, OSError)

_REASONS: Final = {
    408: ("request_too_slow", "the request did not arrive in time"),
    414: ("address_too_long", "the URL is too long"),
    431: ("headers_too_large", "the request's line and headers are too long"),
    501: ("not_implemented", "this node does not know how to read such a request"),
}


def _problem(error: str, message: str) -> bytes:
    """Encode an error body in the format of `wolfscale.api.problems`."""
    return json.dumps(
        {"error": error, "message": message, "field": None, "errno": None, "sqlstate": None}
    ).encode()


class Http1(H11Protocol):
    """This protocol handler passes HTTP/1.1 requests from h11 to the application."""

    _unsent = b""

    async def _send_h11_event(self, event: H11SendableEvent) -> None:
        """Send a response's head together with its body, since each write wakes the client."""
        try:
            self._unsent += self.connection.send(event) or b""
        except h11.LocalProtocolError:
            if self.connection.their_state is not h11.ERROR:
                raise
        if self._unsent and not isinstance(event, h11.Response):
            data, self._unsent = self._unsent, b""
            await self.send(RawData(data=data))

    async def _check_protocol(self, _event: h11.Request) -> None:
        """Ignore every request to switch to another protocol."""

    async def _create_stream(self, request: h11.Request) -> None:
        self.stream = HTTPStream(
            self.app,
            self.config,
            self.context,
            self.task_group,
            self.ssl,
            self.client,
            self.server,
            self.stream_send,
            STREAM_ID,
        )
        await self.stream.handle(
            Request(
                stream_id=STREAM_ID,
                headers=list(request.headers),
                http_version=request.http_version.decode(),
                method=request.method.decode("ascii").upper(),
                raw_path=request.target,
                state=self.connection_state,
            )
        )
        self.keep_alive_requests += 1

    async def _maybe_recycle(self) -> None:
        if self.connection.their_state is h11.DONE:
            await super()._maybe_recycle()
        else:
            await self.send(Closed())

    async def _send_error_response(self, status_code: int) -> None:
        error, message = _REASONS.get(status_code, ("bad_request", "this is not an HTTP request"))
        body = _problem(error, message)
        headers = [
            (b"content-type", b"application/json"),
            (b"content-length", str(len(body)).encode()),
            (b"connection", b"close"),
            *self.config.response_headers("h11"),
        ]
        await self._send_h11_event(h11.Response(status_code=status_code, headers=headers))
        await self._send_h11_event(h11.Data(data=body))
        await self._send_h11_event(h11.EndOfMessage())


class Connection(TCPServer):
    """A connection serves one HTTP client, from the TLS handshake until the socket is closed."""

    def __init__(
        self,
        app: AppWrapper,
        config: HypercornConfig,
        context: WorkerContext,
        stream: trio.SocketStream,
        *,
        tls: ssl.SSLContext | None,
        user: int | None,
    ) -> None:
        super().__init__(app, config, context, ConnectionState({"unix_user": user}), cast(Any, stream))
        self._socket = stream.socket
        self._tls = tls
        self._whole = trio.CancelScope()
        self._reading = trio.CancelScope()
        self._lingers = False
        self.idle_since: float | None = trio.current_time()
        """The last request ended at this time on trio's clock; the value is None during a request."""

    async def run(self) -> None:
        """Serve requests until the client leaves or a limit is hit, then close the stream; raise nothing."""
        try:
            with self._whole:
                await self._run()
        except* _GONE:
            pass  # the client has disconnected, which is not an error
        except* Exception as group:
            log.error("an HTTP connection failed", error=first_leaf(group))
        finally:
            with trio.move_on_after(_LINGER_SECONDS, shield=True):
                await self._close()

    def drop(self) -> None:
        """End the connection immediately."""
        self._whole.cancel()

    async def _run(self) -> None:
        async with TaskGroup() as task_group:
            self._task_group = task_group
            await self.idle_task.restart(task_group, self._idle_timeout)
            with self._reading:
                if await self._shake_hands():
                    self.protocol = cast(Any, self._protocol(task_group))
                    await self._read_data()
            if self._lingers:
                await self._linger()
                self.drop()
            await self.idle_task.stop()

    def _protocol(self, task_group: TaskGroup) -> Http1:
        return Http1(
            self.app,
            self.config,
            self.context,
            task_group,
            ConnectionState(self.state),
            isinstance(self.stream, trio.SSLStream),
            parse_socket_addr(self._socket.family, self._socket.getpeername()),
            parse_socket_addr(self._socket.family, self._socket.getsockname()),
            self.protocol_send,
        )

    async def _shake_hands(self) -> bool:
        """Begin TLS if the client does, and return whether a request can follow."""
        if self._tls is None or await self._socket.recv(1, socket.MSG_PEEK) != _TLS_HANDSHAKE:
            return True
        plain = cast(trio.SocketStream, self.stream)
        self.stream = trio.SSLStream(plain, self._tls, server_side=True, https_compatible=True)
        with trio.move_on_after(self.config.ssl_handshake_timeout):
            await self.stream.do_handshake()
            return True
        return False

    async def protocol_send(self, event: Event) -> None:
        """Handle an event from the HTTP protocol: send data, close, or update the idle state."""
        if isinstance(event, RawData):
            async with self.send_lock:
                await self._send(event.data)
        elif isinstance(event, Closed):
            self._lingers = True
            self._reading.cancel()
        elif isinstance(event, Updated):
            self.idle_since = trio.current_time() if event.idle else None
            await super().protocol_send(event)

    async def _send(self, data: bytes) -> None:
        try:
            for start in range(0, len(data), _PIECE_BYTES):
                with trio.fail_after(SEND_SECONDS):
                    await self.stream.send_all(data[start : start + _PIECE_BYTES])
        except (*_GONE, trio.TooSlowError):
            self.drop()
            await trio.lowlevel.checkpoint_if_cancelled()

    async def _linger(self) -> None:
        """Send EOF, then read and drop the client's remaining data for a moment."""
        with trio.move_on_after(_LINGER_SECONDS):
            if isinstance(self.stream, trio.SocketStream):
                await self.stream.send_eof()
            dropped = 0
            while dropped < _LINGER_BYTES:
                data = await self.stream.receive_some(_PIECE_BYTES)
                if not data:
                    break
                dropped += len(data)

    async def _idle_timeout(self) -> None:
        with trio.move_on_after(self.config.keep_alive_timeout):
            await self.context.terminated.wait()
        self._reading.cancel()


class Connections:
    """This class serves all connections of one listener, up to a limit.

    Args:
        limit: the maximum number of connections. A further connection replaces the one that has been idle
            longest; if all are busy, the new one is closed at once.
        tls: the context for clients that begin with TLS; None if there is no certificate.
        tells_users: whether the kernel can name the owner of a client's socket.
    """

    def __init__(
        self,
        app: Callable[..., Awaitable[None]],
        config: HypercornConfig,
        context: WorkerContext,
        *,
        limit: int,
        tls: ssl.SSLContext | None,
        tells_users: bool,
    ) -> None:
        self._app = cast(AppWrapper, app)
        self._config = config
        self._context = context
        self._limit = limit
        self._tls = tls
        self._tells_users = tells_users
        self._open: set[Connection] = set()

    async def serve(self, stream: trio.SocketStream) -> None:
        """Serve one client until its connection ends."""
        if len(self._open) >= self._limit and not self._evict_idle():
            await trio.aclose_forcefully(stream)
            return
        # Asked once and at once: a request may still be read when its socket's port has another owner.
        user = peer_user(stream.socket) if self._tells_users else None
        connection = Connection(self._app, self._config, self._context, stream, tls=self._tls, user=user)
        self._open.add(connection)
        try:
            await connection.run()
        finally:
            self._open.discard(connection)

    async def close_idle_after(self, event: trio.Event) -> None:
        """Wait for an event, and close the unused connections, whose clients then connect anew."""
        await event.wait()
        used_after = trio.current_time() - _UNUSED_SECONDS
        for connection in self._open:
            if connection.idle_since is not None and connection.idle_since < used_after:
                connection.drop()

    def _evict_idle(self) -> bool:
        idle = [connection for connection in self._open if connection.idle_since is not None]
        if not idle:
            return False
        longest = min(idle, key=lambda connection: cast(float, connection.idle_since))
        self._open.discard(longest)
        longest.drop()
        return True
