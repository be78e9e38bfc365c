"""The links over which a proxy's sessions reach the leader's MariaDB, many on each."""

import math
from dataclasses import dataclass, field
from select import EPOLLIN

import trio

from wolfscale.app.proxies.leader_session import open_leader_session
from wolfscale.net.channels import Channel
from wolfscale.net.dead_peers import STALLED_MS, is_silent
from wolfscale.net.reactor import EventLoop
from wolfscale.net.shared_link import SharedLink
from wolfscale.net.streams import NonblockingStream
from wolfscale.node.errors import NodeError, StreamRefused, Unreachable
from wolfscale.node.peers.dialer import OPEN_TIMEOUT, Dialer
from wolfscale.proxy.cluster.confirmed_socket import ConfirmedChannel
from wolfscale.proxy.cluster.view import View

KIND = "shared-session"
LOGIN_KIND = "login-session"
"""The same link, on which a channel without a header begins with a request for a login (`remote_login`)."""
MAX_PIPELINED = 8
"""So many logins may be unanswered with a statement behind them; further ones wait for their response.

The outcome of such a statement may stay unknown if the leader has fallen silent, while one that has waited
runs on the next leader.
"""
SESSIONS = 100
"""On one link. Each is served by one of the leader's workers, so that many sessions are spread over all."""
_TERM_ENDED = "its term has ended"


@dataclass(slots=True, kw_only=True)
class _Leader:
    """The leader of one term.

    Attributes:
        election_seconds: the cluster's election timeout.
        logs_in: false if it takes no requests for logins: it is older.
        pipelined: the channels whose response to such a request nobody has waited for.
        shares: false if it takes a stream for each session only: it is older.
        dialing: held while a link is opened.
        failure: of the newest attempt that has failed.
    """

    address: str
    term: int
    election_seconds: float = 0.0
    logs_in: bool = True
    pipelined: list[Channel] = field(default_factory=list)
    shares: bool = True
    dialing: trio.Lock = field(default_factory=trio.Lock)
    failure: NodeError | None = None


class LeaderLinks:
    """Those of one process."""

    def __init__(self, dialer: Dialer) -> None:
        self._dialer = dialer
        self._loop = EventLoop()
        self._leader = _Leader(address="", term=0)
        self._links: list[SharedLink] = []
        self._opened, self._unwatched = trio.open_memory_channel[tuple[SharedLink, float]](math.inf)

    async def run(self) -> None:
        """Serve them until cancelled; then close all."""
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._loop.run)
                async for link, election_seconds in self._unwatched:
                    nursery.start_soon(link.close_when_silent, election_seconds)
        finally:
            for link in self._links:
                link.close()

    async def open(self, view: View, proxy_header: bytes) -> trio.abc.Stream:
        """Open a stream to the leader's MariaDB, which gets the PROXY header first.

        Raises:
            OSError: there is no leader that takes writes, or it cannot be reached.
        """
        leader = self._leader_of(view)
        if leader is not None and leader.shares:
            try:
                # Until MariaDB has greeted: thousands that logged in together would all take too long.
                async with self._dialer.turn(leader.address, "channel"):
                    link = self._link_with_room(leader) or await self._dial(leader)
                    return await _answered(link, leader.address, link.open(proxy_header, ConfirmedChannel))
            except StreamRefused:
                leader.shares = False
            except NodeError as error:
                raise OSError(str(error)) from error
        return await open_leader_session(self._dialer, view, proxy_header)

    async def request_login(self, view: View, request: bytes, pipelined: bool) -> trio.abc.Stream | None:
        """Ask the leader's node to log in to its MariaDB; see `Backends.request_login`."""
        leader = self._leader_of(view)
        if leader is None:
            raise OSError("no leader takes writes now")
        if not leader.logs_in:
            return None
        try:
            async with self._dialer.turn(leader.address, "channel"):
                link = self._link_with_room(leader) or await self._dial(leader)
                if not leader.logs_in:
                    return None
                stream = link.open(b"", ConfirmedChannel)
                assert isinstance(stream.socket, Channel)
                leader.pipelined = [channel for channel in leader.pipelined if channel.is_unanswered]
                if pipelined := pipelined and len(leader.pipelined) < MAX_PIPELINED:
                    leader.pipelined.append(stream.socket)
                await _send(stream, request)
                return stream if pipelined else await _answered(link, leader.address, stream)
        except StreamRefused:
            leader.shares = False
            return None
        except NodeError as error:
            raise OSError(str(error)) from error

    def _leader_of(self, view: View) -> _Leader | None:
        """Each term has links of its own: one from before may lead to a machine that has been lost since."""
        if view.leader_address is None or not view.writable:
            return None
        if (view.leader_address, view.term) != (self._leader.address, self._leader.term):
            for link in self._links:
                link.retire()
            self._leader = _Leader(
                address=view.leader_address, term=view.term, election_seconds=view.election_seconds
            )
        return self._leader

    def _link_with_room(self, leader: _Leader) -> SharedLink | None:
        if leader is not self._leader:
            raise Unreachable(leader.address, _TERM_ENDED)
        with_room = (link for link in self._links if link.takes_channels and len(link.channels) < SESSIONS)
        return next((link for link in with_room if not is_silent(link.plain_socket, STALLED_MS)), None)

    async def _dial(self, leader: _Leader) -> SharedLink:
        """Open a link; those who need one at the same time share the attempt, and its failure."""
        known = leader.failure
        async with leader.dialing:
            if link := self._link_with_room(leader):
                return link
            if leader.failure is not None and leader.failure is not known:
                raise leader.failure
            try:
                stream = await self._open_link(leader)
            except NodeError as error:
                leader.failure = error
                raise
            if leader is not self._leader:
                stream.close()
                raise Unreachable(leader.address, _TERM_ENDED)
            link = SharedLink(self._loop, stream)
            self._links = [*(other for other in self._links if not other.ended.is_set()), link]
            self._opened.send_nowait((link, leader.election_seconds))
            return link

    async def _open_link(self, leader: _Leader) -> NonblockingStream:
        if leader.logs_in:
            try:
                return await self._dialer.open_nonblocking_stream(leader.address, LOGIN_KIND)
            except StreamRefused:
                leader.logs_in = False
        return await self._dialer.open_nonblocking_stream(leader.address, KIND)


async def _send(stream: NonblockingStream, data: bytes) -> None:
    try:
        await stream.send_all(data)
    except BaseException as error:
        stream.close()
        if isinstance(error, trio.BrokenResourceError):
            raise OSError("the link to the leader broke") from error
        raise


async def _answered(link: SharedLink, address: str, stream: NonblockingStream) -> NonblockingStream:
    """Return a new channel's stream when something has come on it."""
    assert isinstance(stream.socket, ConfirmedChannel)
    try:
        with trio.move_on_after(OPEN_TIMEOUT):
            await stream.socket.wait(EPOLLIN)
            return stream
        link.retire()
        raise Unreachable(address, f"no answer within {OPEN_TIMEOUT:g} s")
    except BaseException:
        stream.close()
        raise
