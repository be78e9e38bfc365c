"""The leader's end of a follower's client session: bytes between a peer stream and MariaDB's socket.

A follower's proxy opens a channel on which it has this node log in (`remote_login`), or one whose header is
the PROXY protocol header that MariaDB shall read first; an older one, a stream of kind `confirmed-session` or
`session`. Nothing of MariaDB's is parsed here; a session that ends on either side ends on both.
"""

import contextlib
from collections.abc import Callable
from select import EPOLLIN, EPOLLOUT

import trio

from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError
from wolfscale.mysql.transport import PacketStream
from wolfscale.net.reactor import EventLoop
from wolfscale.net.streams import NOT_NOW, NonblockingStream, open_unix_stream
from wolfscale.proxy.backend.remote_login import serve_login
from wolfscale.proxy.cluster.confirmed_socket import confirmed
from wolfscale.proxy.cluster.node_backends import StreamOpener
from wolfscale.proxy.cluster.view import Views

CHUNK_BYTES = 64 * 1024
"""Received at a time. TLS gives a record of at most 16 KiB, and keeps nothing of it back."""


async def relay_session(
    loop: EventLoop,
    stream: NonblockingStream,
    socket_path: str,
    proxy_header: bytes,
    committed: Callable[[], int] | None = None,
) -> None:
    """Connect a peer's stream with MariaDB's unix socket until either side ends.

    Args:
        loop: serves both, since tasks that wait for them would cost more than the bytes.
        stream: the peer's end; closed on return.
        socket_path: MariaDB's unix socket.
        proxy_header: sent to MariaDB before anything else (PROXY protocol v1 or v2).
        committed: the newest GTID sequence that is committed, told with each answer; None: the peer's proxy
            does not want to hear of it.

    Raises:
        OSError: MariaDB's socket cannot be reached. A checkpoint; cancelling closes both ends.
    """
    async with stream, await open_unix_stream(socket_path) as database:
        await database.send_all(proxy_header)
        await _Session(loop, stream, database, committed).run()


async def log_in_and_relay(
    loop: EventLoop, stream: NonblockingStream, views: Views, open_server: StreamOpener
) -> None:
    """Log in as a peer's stream requests, then connect it with that connection until either side ends.

    Args:
        loop: as for `relay_session`.
        stream: the peer's end; closed on return.
        views: tell whether this node leads, and what is committed.
        open_server: opens a `NonblockingStream` to MariaDB.
    """
    async with stream:
        with contextlib.suppress(ConnectionLost, RemoteProtocolError):
            peer = PacketStream(stream, receive_bytes=CHUNK_BYTES)
            response, connection = await serve_login(peer, views, open_server)
            if connection is None:
                await peer.send_raw(confirmed(response, 0))
                return
            database, progress, term = connection.packets.stream, views.progress, connection.term
            assert isinstance(database, NonblockingStream)
            async with database:
                await peer.send_raw(confirmed(response, 0))
                if statement := peer.take_buffered():
                    await connection.packets.send_raw(statement)
                await _Session(loop, stream, database, lambda: progress.committed_in(term)).run()


class _End:
    """One socket of a session, and what it has no room for yet."""

    __slots__ = ("committed", "descriptor", "is_database", "mask", "other", "socket", "unsent")

    def __init__(self, stream: NonblockingStream, *, is_database: bool) -> None:
        self.is_database = is_database
        self.socket = stream.socket
        self.descriptor = stream.descriptor
        self.unsent = b""
        self.mask = 0
        self.other = self
        self.committed: Callable[[], int] | None = None


class _Session:
    """Its two sockets, in the loop until `run` returns."""

    def __init__(
        self,
        loop: EventLoop,
        peer: NonblockingStream,
        database: NonblockingStream,
        committed: Callable[[], int] | None,
    ) -> None:
        self.ended = trio.Event()
        self._loop = loop
        self._ends = first, second = [_End(peer, is_database=False), _End(database, is_database=True)]
        first.committed = committed
        first.other, second.other = second, first
        self._watch(first)
        self._watch(second)

    async def run(self) -> None:
        """Relay until either side ends."""
        try:
            await self.ended.wait()
        finally:
            self._leave()

    def _leave(self) -> None:
        """Watch neither any more; to be called before they are closed."""
        for end in self._ends:
            self._loop.forget(end.descriptor)

    def _watch(self, end: _End) -> None:
        """Wait for what can be done with a socket now: one that has ended is ready for anything."""
        mask = (0 if end.other.unsent else EPOLLIN) | (EPOLLOUT if end.unsent else 0)
        if mask == end.mask:
            return
        end.mask = mask
        if mask:
            self._loop.watch(end.descriptor, lambda: self._on_ready(end), mask)
        else:
            self._loop.forget(end.descriptor)

    def _on_ready(self, end: _End) -> None:
        other = end.other
        try:
            if end.unsent:
                _send(end)
            if not other.unsent:
                data = end.socket.recv(CHUNK_BYTES)
                if not data:
                    self._end()
                    return
                if other.committed is not None:
                    data = confirmed(data, other.committed())
                other.unsent = data
                _send(other)
        except NOT_NOW:
            pass  # there is nothing to receive
        except OSError:
            self._end()
            return
        if other.unsent or end.mask != EPOLLIN:
            self._watch(end)
            self._watch(other)

    def _end(self) -> None:
        self._leave()
        self.ended.set()


def _send(end: _End) -> None:
    """Send what is left, as far as there is room."""
    try:
        while end.unsent:
            # TLS wants the same bytes again when it could not send them.
            end.unsent = end.unsent[end.socket.send(end.unsent) :]
    except NOT_NOW:
        pass
    except OSError:
        if not end.is_database:
            raise
        # MariaDB has said why it closes, as for a packet that is too large: the session ends behind that.
        end.unsent = b""
