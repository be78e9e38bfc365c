"""The leader relays the bytes of a follower's client session between a peer stream and MariaDB's socket.

A follower's proxy opens a channel on which it asks this node to log in (`remote_login`), or a channel whose
header is the PROXY protocol header that MariaDB must read first. A command opens a stream of kind `session`.
This module parses none of MariaDB's packets. A session that ends on either side ends on both. A peer's
half-close is passed on to MariaDB, which closes after its response.
"""

import contextlib
from collections.abc import Callable
from functools import partial
from select import EPOLLIN, EPOLLOUT
from time import monotonic

from wolfscale.common.tasks.changes import Changes
from wolfscale.host.net.channels import Channel
from wolfscale.host.net.reactor import EventLoop
from wolfscale.host.net.streams import NOT_NOW, NonblockingStream, open_unix_stream
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError
from wolfscale.mysql.transport import PacketStream
from wolfscale.proxy.backend.gates import Gate, LeaderGate, Lease
from wolfscale.proxy.backend.lost_sessions import LinkSessions, greeted_id
from wolfscale.proxy.backend.remote_login import serve_login
from wolfscale.proxy.cluster.confirmed_socket import WITHHELD, Confirmer, confirmed
from wolfscale.proxy.cluster.node_backends import StreamOpener
from wolfscale.proxy.cluster.view import Views

CHUNK_BYTES = 64 * 1024
"""The relay receives this much at a time, so a TLS record (at most 16 KiB) is never left partly read."""
TRICKLE_PIECES, TRICKLE_BYTES, GATHER_SECONDS = 8, 8192, 0.001
"""After so many pieces without a command, MariaDB is not read for a moment if the last one was short.

It sends each response of a batch by itself, and each piece costs both proxies more than its statement costs
the server.
"""


async def relay_session(
    loop: EventLoop,
    stream: NonblockingStream,
    socket_path: str,
    proxy_header: bytes,
    confirm: Callable[[bytes], bytes] | None = None,
    gate: Gate | None = None,
    *,
    link: LinkSessions | None = None,
    term: int = 0,
) -> None:
    """Relay bytes between a peer's stream and MariaDB's Unix socket until either side closes.

    This call is a trio checkpoint, and cancelling it closes both ends.

    Args:
        loop: the event loop for both sockets, since waiting tasks would cost more than relaying the bytes.
        stream: the stream from the peer; closed on return.
        socket_path: the path of MariaDB's Unix socket.
        proxy_header: the PROXY protocol header (v1 or v2), which is sent to MariaDB first.
        confirm: see `Confirmer.confirm`; None if the peer's proxy expects no headers.
        gate: the gate for the peer's bytes; None if they need none.
        link: the sessions of the link that carries the stream, if one does.
        term: the term in which such a session is opened.

    Raises:
        OSError: MariaDB's socket cannot be reached.
    """
    async with stream, await open_unix_stream(socket_path) as database:
        await database.send_all(proxy_header)
        async with (
            link.holding(database, term, await greeted_id(database)) if link else contextlib.nullcontext()
        ):
            await _Session(loop, stream, database, confirm, gate, link).run()


async def log_in_and_relay(
    loop: EventLoop,
    stream: NonblockingStream,
    views: Views,
    open_server: StreamOpener,
    lease: Lease,
    link: LinkSessions,
) -> None:
    """Log in to MariaDB as a peer's stream requests, then relay the session until either side closes.

    Args:
        loop: the event loop for both sockets.
        stream: the stream from the peer; closed on return.
        views: the cluster views, which show whether this node leads and what is committed.
        open_server: the function that opens a `NonblockingStream` to MariaDB.
        lease: the node's lease, which the login and each command need.
        link: the sessions of the link that carries the stream.
    """
    async with stream:
        with contextlib.suppress(ConnectionLost, RemoteProtocolError):
            peer = PacketStream(stream, receive_bytes=CHUNK_BYTES)
            request, response, connection = await serve_login(peer, views, open_server, lease)
            if connection is None:
                await peer.send_raw(confirmed(response, 0))
                return
            database, term = connection.packets.stream, connection.term
            confirm = Confirmer(views.progress, term, versions=request.takes_versions).confirm
            gate = LeaderGate(views, lease, term, WITHHELD)
            assert isinstance(database, NonblockingStream)
            async with database, link.holding(database, term, connection.connection_id):
                await peer.send_raw(confirm(response))
                # These bytes came with the request, and so before the login checked the lease.
                if statement := peer.take_buffered():
                    await connection.packets.send_raw(statement)
                await _Session(loop, stream, database, confirm, gate, link).run()


class _End:
    """Each end of a relayed session has a socket, and the bytes that did not fit into its send buffer."""

    __slots__ = ("convert", "descriptor", "is_database", "mask", "other", "sends", "socket", "unsent")

    def __init__(
        self, stream: NonblockingStream, convert: Callable[[bytes], bytes | None] | None, *, is_database: bool
    ) -> None:
        self.is_database = is_database
        self.socket = stream.socket
        self.descriptor = stream.descriptor
        self.unsent = b""
        self.sends = True
        self.mask = 0
        self.other = self
        self.convert = convert
        """This function returns what the end gets for the other end's bytes, or None if they are held."""


class _Session:
    """A relayed session keeps its two sockets registered in the event loop until `run` returns."""

    def __init__(
        self,
        loop: EventLoop,
        peer: NonblockingStream,
        database: NonblockingStream,
        confirm: Callable[[bytes], bytes] | None,
        gate: Gate | None,
        link: LinkSessions | None,
    ) -> None:
        self._loop = loop
        self._database = database
        self._gate, self._link = gate, link
        self._held = b""
        """These bytes of the peer wait at the gate, and the peer is not read meanwhile."""
        self._has_ended = False
        self._pieces = 0
        """MariaDB has sent this many pieces since the peer's last one."""
        self._changes = Changes()
        self._ends = first, second = (
            _End(peer, confirm, is_database=False),
            _End(database, None if gate is None else gate.at_once, is_database=True),
        )
        first.other, second.other = second, first
        self._watch(first)
        self._watch(second)

    async def run(self) -> None:
        """Relay bytes between the peer and MariaDB until either side closes."""
        peer, gate = self._ends[0], self._gate
        try:
            while not self._has_ended:
                if gate is not None and self._held:
                    with self._changes.move_on_when(lambda: self._has_ended):
                        self._release(gate, await gate.later(self._held))
                else:
                    await self._changes.wait()
        finally:
            self._leave()
        if gate is not None and self._held and not peer.unsent and (refusal := gate.refusal()):
            with contextlib.suppress(OSError):
                peer.socket.send(refusal)

    def _release(self, gate: Gate, passed: bytes | None) -> None:
        """Act on the gate's decision about the bytes that were held."""
        peer, database = self._ends
        if self._has_ended:
            return
        if (passed is None and gate.is_final) or (self._link is not None and self._link.is_lost()):
            self._end()
            return
        self._held, peer.sends = b"", True
        end, data = (peer, gate.refusal()) if passed is None else (database, passed)
        end.unsent += data
        self._flush(end)

    def _leave(self) -> None:
        """Unregister both sockets from the event loop, which must happen before they are closed."""
        self._has_ended = True
        for end in self._ends:
            self._loop.forget(end.descriptor)

    def _watch(self, end: _End) -> None:
        """Poll a socket only for events that can be handled now, since a disconnected one is always ready."""
        mask = (EPOLLIN if end.sends and not end.other.unsent else 0) | (EPOLLOUT if end.unsent else 0)
        if mask == end.mask:
            return
        end.mask = mask
        if mask:
            handler = self._resume if end.unsent else self._forward
            self._loop.watch(end.descriptor, partial(handler, end), mask)
        else:
            self._loop.forget(end.descriptor)

    def _forward(self, end: _End) -> None:
        """Pass what one end has sent to the other end, which must have no pending bytes."""
        try:
            data = end.socket.recv(CHUNK_BYTES)
        except NOT_NOW:
            return
        except OSError:
            self._end()
            return
        if not data:
            self._on_eof(end)
            return
        other = end.other
        self._pieces = pieces = self._pieces + 1 if end.is_database else 0
        if pieces > TRICKLE_PIECES and len(data) < TRICKLE_BYTES:
            end.sends = False
            self._watch(end)
            self._loop.call_at(monotonic() + GATHER_SECONDS, self._on_gathered)
        if (convert := other.convert) is not None:
            if (converted := convert(data)) is None:
                self._held, end.sends = data, False
                self._watch(end)
                self._changes.notify()
                return
            data = converted
        try:
            sent = other.socket.send(data)
        except OSError:
            sent = 0  # `_flush` meets the error again
        if sent < len(data):
            other.unsent = data[sent:]
            self._flush(other)

    def _on_gathered(self) -> None:
        if not self._has_ended:
            database = self._ends[1]
            database.sends = True
            self._watch(database)

    def _resume(self, end: _End) -> None:
        """Serve an end that has pending bytes, and may be ready in either direction."""
        self._flush(end)
        if end.mask & EPOLLIN and not self._has_ended:
            self._forward(end)

    def _flush(self, end: _End) -> None:
        """Send as many of an end's pending bytes as its send buffer accepts."""
        try:
            while end.unsent:
                # TLS requires a retry with the same bytes after a send that would have blocked.
                end.unsent = end.unsent[end.socket.send(end.unsent) :]
        except NOT_NOW:
            pass
        except OSError:
            if not end.is_database:
                self._end()
                return
            # MariaDB sends an error before it closes, as for an oversized packet: relay that error first.
            end.unsent = b""
        self._watch(end)
        self._watch(end.other)

    def _on_eof(self, end: _End) -> None:
        if end.is_database or (isinstance(end.socket, Channel) and end.socket.has_ended):
            self._end()
            return
        end.sends = False
        self._database.half_close()
        self._watch(end)
        self._watch(end.other)

    def _end(self) -> None:
        self._leave()
        self._changes.notify()
