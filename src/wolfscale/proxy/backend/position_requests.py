"""Reads in READ COMMITTED ask the leader for the commit position, and those that wait share a request.

The leader's MariaDB is not involved. A worker opens a channel with `HEADER` on the link of a session. Each
byte that it sends is a request, to which the leader responds with one byte behind the usual headers
(`confirmed_socket`). The leader closes the channel when it no longer leads that term.
"""

from collections.abc import Callable
from select import EPOLLIN

import trio

from wolfscale.changes import Changes
from wolfscale.net.shared_link import SharedLink
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.cluster.confirmed_socket import ConfirmedChannel, Heads
from wolfscale.proxy.cluster.view import Views

HEADER = b"positions of term "
"""The term follows in decimal. A PROXY protocol header never begins like this."""
REQUEST = b"?"
IDLE_SECONDS = 2.0
"""An unused channel is closed after this long, since it keeps a retired link open."""

OnPosition = Callable[[Heads | None], None]
"""This callback gets the leader's positions, or None if the leader cannot be asked."""


class PositionRequests:
    """This object sends one worker's requests for the commit position, one at a time."""

    def __init__(self, views: Views) -> None:
        self._views = views
        self._channel: ConfirmedChannel | None = None
        self._term = 0
        self._sent: list[OnPosition] = []
        """These callbacks wait for the request that is under way."""
        self._next: list[OnPosition] = []
        """These came after it was sent, so its response may be older than their reads."""
        self._is_used = False
        self._opened = Changes()

    def ask(self, writer: BackendConnection, callback: OnPosition) -> bool:
        """Call back later with the position of a connection's leader; return False if it cannot be asked."""
        if writer.term != self._views.current.term:
            return False
        if self._channel is None:
            self._open(writer)
        if self._channel is None or self._term != writer.term:
            return False
        self._is_used = True
        self._next.append(callback)
        if not self._sent:
            self._send(self._channel)
        return True

    async def run(self) -> None:
        """Close the channel when it is unused, or when its term ends, until cancelled."""
        while True:
            await self._opened.wait_until(lambda: self._channel is not None)
            self._is_used = False
            with self._views.while_term_lasts():
                await trio.sleep(IDLE_SECONDS if self._term == self._views.current.term else 0)
            if self._term != self._views.current.term or not (self._is_used or self._sent):
                self._close()

    def _open(self, writer: BackendConnection) -> None:
        link = getattr(getattr(writer.packets.stream, "socket", None), "carrier", None)
        if isinstance(link, SharedLink) and link.takes_channels:
            channel = link.open(HEADER + b"%d" % writer.term, ConfirmedChannel).socket
            assert isinstance(channel, ConfirmedChannel)
            self._channel, self._term = channel, writer.term
            channel.watch(self._on_readable, EPOLLIN)
            self._opened.notify()

    def _send(self, channel: ConfirmedChannel) -> None:
        self._sent, self._next = self._next, []
        # A channel that has ended is readable, and is closed then.
        if not channel.has_ended:
            channel.send(REQUEST)

    def _on_readable(self) -> None:
        channel = self._channel
        assert channel is not None
        try:
            response = channel.recv(1 << 10)
        except BlockingIOError:
            return
        except OSError:
            response = b""
        if not response:
            self._close()
            return
        answered, self._sent = self._sent, []
        if self._next:
            self._send(channel)
        for callback in answered:
            callback(channel.heads)

    def _close(self) -> None:
        channel, self._channel = self._channel, None
        waiting, self._sent, self._next = self._sent + self._next, [], []
        if channel is not None:
            channel.close()
        for callback in waiting:
            callback(None)
