"""The acceptor authenticates connections from other nodes, and dispatches each stream by its kind."""

import socket
import ssl
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

import trio

from wolfscale.common import logs
from wolfscale.common.tasks.timers import sleep_aligned
from wolfscale.errors import InvariantError
from wolfscale.host.net.dead_peers import POLL_SECONDS, end_if_unresponsive
from wolfscale.host.net.frames import FrameError, build_frame, read_frame
from wolfscale.host.net.streams import NonblockingStream, over_tls
from wolfscale.node.peers.dialer import SESSION_NAME, describe, format_address, is_secret_mismatch, tune
from wolfscale.node.peers.hello import decode_hello, encode_response
from wolfscale.node.peers.tls import Credentials

log = logs.logger("wolfscale.node.listener")

MAX_HANDSHAKES = 64
"""At most this many connections may be unauthenticated at once; further connections are closed."""

HANDSHAKE_TIMEOUT = 5.0
"""The TLS handshake and the first frame must complete within this many seconds."""

CLOSE_TIMEOUT = 2.0
"""The orderly TLS shutdown of a stream may take this many seconds."""

COMPLAINT_INTERVAL = 30.0
"""Refused connections are logged at most once in this many seconds."""

CLIENT_HELLO_BYTES = 4096
"""The acceptor peeks at this many bytes of the TLS ClientHello, which has the server name in clear text."""

StreamHandler = Callable[[str, bytes, NonblockingStream], Awaitable[None]]
"""A stream handler receives the kind, header and stream; the stream is closed when the handler returns."""

StreamAdmission = Callable[[bytes], str | None]
"""An admission check receives a stream's header, and returns a reason to refuse the stream or None."""


@dataclass(frozen=True, slots=True, kw_only=True)
class AcceptorStatus:
    """The acceptor reports its open streams and handshakes, and its failures since the process started."""

    open_streams: int
    handshakes: int
    wrong_secret: int
    failed_handshakes: int
    turned_away: int


class Acceptor:
    """An acceptor owns every stream that another node has opened to this process.

    Attributes:
        pass_on: a function that passes a session's descriptor to another process and returns whether one took
            it; the local socket is then closed. If it is None, this process serves all connections.
        passed_on: the number of streams that other processes serve.
    """

    def __init__(self, credentials: Credentials) -> None:
        self.pass_on: Callable[[socket.socket], bool] | None = None
        self.passed_on = 0
        self._credentials = credentials
        self._handlers: dict[str, tuple[StreamHandler, StreamAdmission | None]] = {}
        self._streams: set[NonblockingStream] = set()
        self._outdated: dict[NonblockingStream, tuple[str, str]] = {}
        self._handshakes = self._wrong_secret = self._failed = self._turned_away = 0
        self._complained_at = float("-inf")

    def handle(self, kind: str, handler: StreamHandler, admit: StreamAdmission | None = None) -> None:
        """Register the handler, and optionally the admission check, for one kind of stream.

        Raises:
            InvariantError: the kind has a handler already.
        """
        if kind in self._handlers:
            raise InvariantError(f"streams of kind {kind!r} have a handler already")
        self._handlers[kind] = (handler, admit)

    def status(self) -> AcceptorStatus:
        """Return a snapshot of the acceptor's counters."""
        return AcceptorStatus(
            open_streams=len(self._streams) + self.passed_on,
            handshakes=self._handshakes,
            wrong_secret=self._wrong_secret,
            failed_handshakes=self._failed,
            turned_away=self._turned_away,
        )

    def outdated_peers(self) -> set[tuple[str, str]]:
        """Return the name and the host of each connected peer that has only the previous secret."""
        return set(self._outdated.values())

    async def end_unresponsive(self) -> None:
        """Close the streams of dead peers, which releases their clients' locks; run until cancelled."""
        while True:
            await sleep_aligned(POLL_SECONDS)
            for stream in self._streams:
                end_if_unresponsive(stream)

    async def serve(self, plain: socket.socket) -> None:
        """Serve a newly accepted connection until it ends."""
        plain.setblocking(False)
        deadline = trio.current_time() + HANDSHAKE_TIMEOUT
        with plain:  # closes nothing once TLS owns the socket
            if self._handshakes >= MAX_HANDSHAKES:
                self._turned_away += 1
                return
            is_session = self.pass_on is not None and await self._is_session(plain, deadline)
            # The workers may have been stopped meanwhile.
            if is_session and self.pass_on is not None and self.pass_on(plain):
                return
            self._handshakes += 1
            try:
                await self._credentials.refresh()
                stream = over_tls(plain, self._credentials.server)
            except trio.BrokenResourceError:
                self._failed += 1
                return
            finally:
                self._handshakes -= 1
        stream.torn_if_cancelled = True
        try:
            taken = await self._greet(stream, deadline)
            if taken is not None:
                await self._run_handler(stream, *taken)
        finally:
            stream.close(farewell=False)

    async def _is_session(self, plain: socket.socket, deadline: float) -> bool:
        """Return whether the TLS ClientHello announces a session, without consuming any bytes.

        A client whose first bytes do not announce a session is served by this process.
        """
        self._handshakes += 1
        try:
            with trio.move_on_at(deadline):
                await trio.lowlevel.wait_readable(plain)
                return SESSION_NAME in plain.recv(CLIENT_HELLO_BYTES, socket.MSG_PEEK)
        except OSError:
            pass  # the client is gone, which the handshake will detect
        finally:
            self._handshakes -= 1
        return False

    async def _greet(
        self, stream: NonblockingStream, deadline: float
    ) -> tuple[StreamHandler, str, bytes] | None:
        self._handshakes += 1
        authenticated = False
        try:
            with trio.fail_at(deadline):
                await stream.do_handshake()
                authenticated = True
                hello = decode_hello(await read_frame(stream))
                handler, admit = self._handlers.get(hello.kind, (None, None))
                if handler is None:
                    refusal: str | None = f"this node takes no streams of kind {hello.kind!r}"
                else:
                    refusal = admit(hello.header) if admit is not None else None
                await stream.send_all(build_frame(encode_response(refusal)))
                if handler is None or refusal is not None:
                    await stream.aclose()
                    return None
                tune(stream.plain_socket, hello.kind)
                return handler, hello.kind, hello.header
        except (OSError, trio.BrokenResourceError, FrameError, trio.TooSlowError) as error:
            if not authenticated:
                self._refused(stream, error)
            return None
        finally:
            self._handshakes -= 1

    def _refused(self, stream: NonblockingStream, error: Exception) -> None:
        if is_secret_mismatch(error):
            self._wrong_secret += 1
        else:
            self._failed += 1
        now = trio.current_time()
        if now - self._complained_at < COMPLAINT_INTERVAL:
            return
        self._complained_at = now
        try:
            peer = format_address(*stream.plain_socket.getpeername()[:2])
        except OSError:
            peer = "a peer that is gone"
        log.warning(
            "refused a peer connection that did not authenticate with the cluster's secret",
            peer=peer,
            reason="timed out" if isinstance(error, trio.TooSlowError) else describe(error),
            refused_so_far=self._wrong_secret + self._failed,
        )

    async def _run_handler(
        self,
        stream: NonblockingStream,
        handler: StreamHandler,
        kind: str,
        header: bytes,
    ) -> None:
        self._streams.add(stream)
        try:
            assert isinstance(stream.socket, ssl.SSLSocket)
            if (name := self._credentials.name_if_outdated(stream.socket)) is not None:
                self._outdated[stream] = name, stream.socket.getpeername()[0]
            await handler(kind, header, stream)
            with trio.move_on_after(CLOSE_TIMEOUT):
                await stream.aclose()
        except (OSError, trio.BrokenResourceError, trio.ClosedResourceError, FrameError) as error:
            log.debug("a stream ended", kind=kind, reason=describe(error))
        except InvariantError:
            raise
        except Exception as error:
            # A failing stream handler must not bring down the peer port, and the node with it.
            log.error("an unexpected error ended a stream from a peer", error=error, kind=kind)
        finally:
            self._streams.discard(stream)
            self._outdated.pop(stream, None)
