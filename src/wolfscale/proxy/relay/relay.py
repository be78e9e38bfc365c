"""The relay engine: carries what all sessions of a worker only pass on, without a task of theirs.

It has an `EventLoop` of its own. A session whose task has nothing to do is a `RelayedSession`: its sockets
are in that loop, and a command, its response and the next command cost system calls and the `FastPath`'s
decisions, but no turn of trio's. The session's task sleeps until something comes that is its own.

Bounded per session: two chunks read from the client while a response is under way, and one chunk that the
receiver had no room for. Whoever does not take what it asked for is not read from on the other side. Each
turn of the loop gives each ready socket one `recv`, so a session with a large result has no advantage over
one with many small.
"""

from collections.abc import Callable
from enum import Enum, auto
from typing import Protocol

import trio

from wolfscale.net.channels import Handler
from wolfscale.net.reactor import Descriptor, EventLoop
from wolfscale.net.streams import NonblockingStream
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.cluster.view import Views

CHUNK_BYTES = 1 << 15
"""One receive; at least a TLS record, so that none is left in a socket that looks empty to epoll."""
MAX_COMMAND_BYTES = 1 << 16
"""A longer command is the session's task's, which streams it."""


class Arrival(Enum):
    """Reasons for which the session's task is needed again."""

    COMMAND = auto()
    """The client's stream has a command, or the beginning of one, for the session's task."""
    GONE = auto()
    """The client is gone."""
    RESPONSE = auto()
    """A response goes on in the session's task: `ResponsePath.resume`."""
    UNKNOWN = auto()
    """The leader did not answer a command, which is the client's next again: `ResponsePath.report_lost`."""
    BROKEN = auto()
    """A response cannot be completed; the session ends."""
    IDLE = auto()
    """Nothing has come: the task was called by `RelayedSession.call_idle_task`."""


class Held(Protocol):
    """A response whose end waits for the log."""

    def on_view(self) -> None:
        """The view has changed."""
        ...


class Relay:
    """Has the lanes' sockets served, and tells responses that are held when to look again."""

    def __init__(self, views: Views) -> None:
        self._views = views
        self._loop = EventLoop()
        self._held: dict[Held, None] = {}

    async def run(self) -> None:
        """Relay until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._release)
            await self._loop.run()

    async def _release(self) -> None:
        """Let responses go whose GTID the log has committed by now."""
        while True:
            await self._views.changes.wait()
            for response in list(self._held):
                response.on_view()

    def watch(self, descriptor: Descriptor, mask: int, handler: Handler) -> None:
        """Call the handler whenever the descriptor is ready; in place of what was watched there before."""
        self._loop.watch(descriptor, handler, mask)

    def forget(self, descriptor: Descriptor) -> None:
        """Watch it no more; before it is closed."""
        self._loop.forget(descriptor)

    def hold(self, response: Held) -> None:
        """Tell it about each new view, and about each commit."""
        if response not in self._held:
            self._held[response] = None
            self._views.progress.begin_waiting()

    def let_go(self, response: Held) -> None:
        """Tell it no more."""
        if response in self._held:
            del self._held[response]
            self._views.progress.end_waiting()


class BackendSocket:
    """A back-end connection's socket while it is in the engine."""

    __slots__ = ("connection", "descriptor", "receive", "send", "stream", "watched")

    def __init__(self, connection: BackendConnection, on_closing: Callable[["BackendSocket"], None]) -> None:
        stream = connection.packets.stream
        assert isinstance(stream, NonblockingStream)
        self.connection = connection
        self.stream = stream
        self.receive = stream.socket.recv
        self.send = stream.socket.send
        self.descriptor = stream.descriptor
        self.watched = False
        stream.on_closing = lambda: on_closing(self)
