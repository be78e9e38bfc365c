"""Connections from other nodes: proved, asked what they are for, and handed on by kind."""

import socket
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

import trio

from wolfscale import logs
from wolfscale.errors import InvariantError
from wolfscale.net.dead_peers import POLL_SECONDS, end_if_silent
from wolfscale.net.frames import FrameError, build_frame, read_frame
from wolfscale.net.streams import NonblockingStream, over_tls
from wolfscale.net.timers import sleep_aligned
from wolfscale.node.peers.dialer import SESSION_NAME, describe, format_address, is_secret_mismatch, tune
from wolfscale.node.peers.hello import decode_hello, encode_response
from wolfscale.node.peers.tls import Credentials

log = logs.logger("wolfscale.node.listener")

MAX_HANDSHAKES = 64
"""Connections that have not proved the secret yet; more are closed at once."""

HANDSHAKE_TIMEOUT = 5.0
"""Seconds for the proof and the first frame together."""

CLOSE_TIMEOUT = 2.0
"""Seconds for telling a peer that its stream was closed on purpose."""

COMPLAINT_INTERVAL = 30.0
"""Seconds between two log lines about refused connections."""

CLIENT_HELLO_BYTES = 4096
"""Of TLS's first message, which says in plain text whom the client wants to reach."""

StreamHandler = Callable[[str, bytes, NonblockingStream], Awaitable[None]]
"""Called with kind, header and stream; the stream is closed when it returns."""

StreamAdmission = Callable[[bytes], str | None]
"""Looks at a header before the stream is taken; returns why not, or None."""


@dataclass(frozen=True, slots=True, kw_only=True)
class AcceptorStatus:
    """Counters since the start."""

    open_streams: int
    handshakes: int
    wrong_secret: int
    failed_handshakes: int
    turned_away: int


class Acceptor:
    """Owns the life of every stream that another node has opened to this process.

    Attributes:
        pass_on: gives a connection that will be a session to another process, if one takes it; this one's
            socket is closed then. None: all are served here.
        passed_on: how many streams other processes serve.
    """

    def __init__(self, credentials: Credentials) -> None:
        self.pass_on: Callable[[socket.socket], bool] | None = None
        self.passed_on = 0
        self._credentials = credentials
        self._handlers: dict[str, tuple[StreamHandler, StreamAdmission | None]] = {}
        self._streams: set[NonblockingStream] = set()
        self._handshakes = self._wrong_secret = self._failed = self._turned_away = 0
        self._complained_at = float("-inf")

    def handle(self, kind: str, handler: StreamHandler, admit: StreamAdmission | None = None) -> None:
        """Take streams of a kind from now on.

        Raises:
            InvariantError: the kind has a handler already.
        """
        if kind in self._handlers:
            raise InvariantError(f"streams of kind {kind!r} have a handler already")
        self._handlers[kind] = (handler, admit)

    def status(self) -> AcceptorStatus:
        """The counters now."""
        return AcceptorStatus(
            open_streams=len(self._streams) + self.passed_on,
            handshakes=self._handshakes,
            wrong_secret=self._wrong_secret,
            failed_handshakes=self._failed,
            turned_away=self._turned_away,
        )

    async def end_silent(self) -> None:
        """What a lost machine's clients hold here, such as locks, is given up; runs until cancelled."""
        while True:
            await sleep_aligned(POLL_SECONDS)
            for stream in self._streams:
                end_if_silent(stream)

    async def serve(self, plain: socket.socket) -> None:
        """Serve a connection that has just been made, to its end."""
        plain.setblocking(False)
        deadline = trio.current_time() + HANDSHAKE_TIMEOUT
        with plain:  # closes nothing once TLS has taken it over
            if self._handshakes >= MAX_HANDSHAKES:
                self._turned_away += 1
                return
            is_session = self.pass_on is not None and await self._is_session(plain, deadline)
            # The workers may have been stopped meanwhile.
            if is_session and self.pass_on is not None and self.pass_on(plain):
                return
            try:
                stream = over_tls(plain, self._credentials.server)
            except trio.BrokenResourceError:
                self._failed += 1
                return
        stream.torn_if_cancelled = True
        try:
            taken = await self._greet(stream, deadline)
            if taken is not None:
                await self._hand_on(stream, *taken)
        finally:
            stream.close(farewell=False)

    async def _is_session(self, plain: socket.socket, deadline: float) -> bool:
        """Whether the client says so; nothing is read. Who does not say it at once is served here."""
        self._handshakes += 1
        try:
            with trio.move_on_at(deadline):
                await trio.lowlevel.wait_readable(plain)
                return SESSION_NAME in plain.recv(CLIENT_HELLO_BYTES, socket.MSG_PEEK)
        except OSError:
            pass  # it is gone, as the handshake will find
        finally:
            self._handshakes -= 1
        return False

    async def _greet(
        self, stream: NonblockingStream, deadline: float
    ) -> tuple[StreamHandler, str, bytes] | None:
        self._handshakes += 1
        proved = False
        try:
            with trio.fail_at(deadline):
                await stream.do_handshake()
                proved = True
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
            if not proved:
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
            "refused a connection that did not prove the cluster's secret",
            peer=peer,
            reason="timed out" if isinstance(error, trio.TooSlowError) else describe(error),
            refused_so_far=self._wrong_secret + self._failed,
        )

    async def _hand_on(
        self,
        stream: NonblockingStream,
        handler: StreamHandler,
        kind: str,
        header: bytes,
    ) -> None:
        self._streams.add(stream)
        try:
            await handler(kind, header, stream)
            with trio.move_on_after(CLOSE_TIMEOUT):
                await stream.aclose()
        except (OSError, trio.BrokenResourceError, trio.ClosedResourceError, FrameError) as error:
            log.debug("a stream ended", kind=kind, reason=describe(error))
        except InvariantError:
            raise
        except Exception as error:
            # One stream's handler must not take the peer port, and with it the node, along.
            log.error("the handler of a stream failed", error=error, kind=kind)
        finally:
            self._streams.discard(stream)
