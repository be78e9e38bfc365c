"""The relay forwards the commands and responses of a worker's sessions without waking their tasks.

It has its own `EventLoop`. A session whose task has nothing to do is a `RelayedSession`, whose sockets are in
that loop. A command and its response then cost system calls and the `FastPath`'s decisions, but no pass
through trio's scheduler. The session's task sleeps until the relay falls back to it.

Each session buffers at most two chunks from the client during a response, and one chunk that the receiver
could not take yet; the sender is not read meanwhile. Each pass of the loop gives each ready socket one
`recv`, and trio's tasks run after ten milliseconds, so a session with a large result has no advantage over
one with many small results.

The relay needs `recv`, `send` and `fileno` of the socket itself, which
`wolfscale.host.net.streams.NonblockingStream` exposes. That may be a plain socket, a TLS socket, whose
`SSLWantReadError` stands for `BlockingIOError`, or a `Channel` of a shared link. A session on any other
stream (memory, trio's TLS, compression) is served by its task alone.
"""

from collections.abc import Callable
from enum import Enum, auto
from functools import partial
from time import monotonic
from typing import Protocol

from wolfscale.host.net.channels import Handler
from wolfscale.host.net.reactor import Descriptor, EventLoop
from wolfscale.host.net.streams import NonblockingStream
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.cluster.fallback import seconds_left
from wolfscale.proxy.cluster.view import View, Views
from wolfscale.proxy.execution.steps import Until
from wolfscale.proxy.relay.turns import Reader, Turns

CHUNK_BYTES = 1 << 15
"""One receive reads this much: at least a TLS record, so no decrypted bytes stay hidden from epoll."""
MAX_COMMAND_BYTES = 1 << 16
"""The relay leaves a longer command to the session's task, which can stream it."""
POLL_SECONDS = 0.01
"""A waiting session looks this often whether its wait has timed out."""


class Arrival(Enum):
    """An arrival is the reason why the relay wakes the session's task."""

    COMMAND = auto()
    """The client's stream has a command, or the beginning of one, for the session's task."""
    GONE = auto()
    """The client is gone."""
    RESPONSE = auto()
    """The session's task must continue a response with `ResponsePath.resume`."""
    UNKNOWN = auto()
    """The leader did not respond to a command. The task rereads it and calls `ResponsePath.report_lost`."""
    BROKEN = auto()
    """A response cannot be completed, so the session ends."""
    IDLE = auto()
    """The client has sent nothing; `RelayedSession.call_idle_task` has woken the task."""


class Held(Protocol):
    """A held session waits for the log to commit its write, and a parked one for the replica."""

    def on_view(self) -> None:
        """Handle a new view, a new position, or the passing of `POLL_SECONDS`."""
        ...

    def on_unparked(self) -> None:
        """Handle the end of the step `Until`."""
        ...


class Relay:
    """The relay serves the sockets of relayed sessions, and keeps those that wait.

    Attributes:
        turns: the turns of slow reads on a full machine.
    """

    def __init__(self, views: Views) -> None:
        self._views = views
        self._loop = EventLoop()
        self._held: dict[Held, None] = {}
        self._parked: dict[Held, tuple[Until, View]] = {}
        self._hurried = 0
        """The node has been asked to hurry for this GTID sequence."""
        self.turns = Turns(views.progress)

    async def run(self) -> None:
        """Run the relay's event loop until cancelled."""
        with self._views.moves.calling(partial(self._loop.call_soon, self._release)):
            await self._loop.run()

    def _poll_later(self) -> None:
        self._loop.call_at(monotonic() + POLL_SECONDS, self._poll)

    def _poll(self) -> None:
        """Let waiting sessions notice their timeouts; one timer for all is cheaper than one for each wait."""
        self._release()
        self._unpark_late()
        self.turns.poll()
        if self._held or self._parked or self.turns.has_queue:
            self._poll_later()

    def _release(self) -> None:
        for session in list(self._held):
            session.on_view()
        if self._parked:
            applied, current = self._views.progress.applied_sequence, self._views.current
            parked = self._parked.items()
            self._unpark(
                [each for each, (step, view) in parked if step.sequence <= applied or view is not current]
            )

    def _unpark_late(self) -> None:
        views, now, parked = self._views, monotonic(), self._parked.items()
        self._unpark(
            [each for each, (step, _) in parked if seconds_left(views, step.seconds, now - step.began) <= 0]
        )

    def _unpark(self, sessions: list[Held]) -> None:
        for session in sessions:
            self.let_go(session)
            session.on_unparked()

    def park(self, session: Held, step: Until) -> None:
        """Keep a read until its step is over, without calling it for the positions on the way."""
        views = self._views
        self._parked[session] = step, views.current
        self._poll_later()
        views.progress.begin_waiting()
        # The node may have published the position just before it could see that this worker waits.
        if views.progress.applied_sequence >= step.sequence or not step.seconds:
            self._unpark([session])
        elif step.sequence != self._hurried:
            self._hurried = step.sequence
            views.on_waits_for_server()

    def take_turn(self, session: Reader) -> bool:
        """Return whether a slow read may be sent now; otherwise it is queued until `Reader.on_turn`."""
        if self.turns.take(session):
            return True
        self._poll_later()
        return False

    def watch(self, descriptor: Descriptor, mask: int, handler: Handler) -> None:
        """Call the handler whenever the descriptor is ready, replacing any earlier handler for it."""
        self._loop.watch(descriptor, handler, mask)

    def forget(self, descriptor: Descriptor) -> None:
        """Stop watching a descriptor. This must be called before the descriptor is closed."""
        self._loop.forget(descriptor)

    def hold(self, session: Held) -> None:
        """Notify a session of each new view and position from now on."""
        if session not in self._held:
            self._held[session] = None
            self._poll_later()
            self._views.progress.begin_waiting()

    def let_go(self, session: Held) -> None:
        """Stop notifying a session that was held or parked."""
        if session in self._held:
            del self._held[session]
            self._views.progress.end_waiting()
        elif self._parked.pop(session, None) is not None:
            self._views.progress.end_waiting()


class BackendSocket:
    """This object wraps a backend connection's socket while the relay uses it.

    Closing the stream calls `on_closing` first, so the descriptor leaves epoll before its number is reused.
    """

    __slots__ = ("connection", "descriptor", "receive", "send", "stream", "watched")

    def __init__(self, connection: BackendConnection, on_closing: Callable[[BackendSocket], None]) -> None:
        stream = connection.packets.stream
        assert isinstance(stream, NonblockingStream)
        self.connection = connection
        self.stream = stream
        self.receive = stream.socket.recv
        self.send = stream.socket.send
        self.descriptor = stream.descriptor
        self.watched = False
        stream.on_closing = lambda: on_closing(self)
