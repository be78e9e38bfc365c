"""An epoll that is drained where trio would sleep: what is ready is served at once, by no task.

For the sockets on which much waits: those of peers, the log's writer, sessions from other nodes. A handler
reads what is there, calls what it concerns directly and sends at once; `after` is called when all that was
ready together has been served. Nothing here may block.
"""

from collections.abc import Callable
from select import EPOLLIN, epoll
from time import monotonic

import trio

from wolfscale.first_served import serve

EVENTS = 64
"""Descriptors served in one turn."""
SLICE_SECONDS = 0.01
"""After so long the other tasks of the process get their turn, if descriptors keep being ready. A TLS
handshake takes some ten such turns: under load none would end if they came a few times a second."""

Handler = Callable[[], None]


class EventLoop:
    """Owns the epoll. Everything but `run` may be called before it runs, and after.

    Attributes:
        serving: whether handlers are being called: `after` is still to come.
    """

    def __init__(self) -> None:
        self.serving = False
        self.after: Handler = _nothing
        """Called after each turn in which something was served."""
        self._epoll = epoll()
        self._handlers: dict[int, Handler] = {}

    def watch(self, descriptor: int, handler: Handler, mask: int = EPOLLIN) -> None:
        """Call the handler whenever the descriptor is ready; in place of what was watched there before."""
        if descriptor in self._handlers:
            self._epoll.modify(descriptor, mask)
        else:
            self._epoll.register(descriptor, mask)
        self._handlers[descriptor] = handler

    def forget(self, descriptor: int) -> None:
        """Watch it no more; to be called before it is closed."""
        if self._handlers.pop(descriptor, None) is not None:
            self._epoll.unregister(descriptor)

    def close(self) -> None:
        """Close the epoll; nothing may be watched any more."""
        self._epoll.close()

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Serve until cancelled."""
        task_status.started()
        await serve(self._epoll.fileno(), self._drain)

    def _drain(self) -> None:
        poll, handlers = self._epoll.poll, self._handlers
        until = monotonic() + SLICE_SECONDS
        while events := poll(0, EVENTS):
            self.serving = True
            try:
                for descriptor, _mask in events:
                    # One that was served before in this turn may have taken this one out.
                    handler = handlers.get(descriptor)
                    if handler is not None:
                        handler()
            finally:
                self.serving = False
            self.after()
            # After a single one there is mostly nothing more, and whoever waits for the epoll sees if so.
            if len(events) == 1 or monotonic() >= until:
                return


def _nothing() -> None:
    pass
