"""Descriptors that are served where trio would sleep: what is ready is served at once, by no task.

For the sockets on which much waits: those of peers, the log's writer, clients' sessions. A handler reads what
is there, calls what it concerns directly and sends at once. Nothing here may block.
"""

from collections.abc import Callable
from contextlib import suppress
from math import inf
from select import EPOLLIN

import trio

from wolfscale.channels import Channel
from wolfscale.first_served import Handler, Poller, poller_of_this_run

Descriptor = int | Channel
"""A channel is served by the loop of its link."""


class EventLoop:
    """Descriptors that are served while `run` lasts. They may be watched and forgotten before, and after.

    Attributes:
        after: called when all that was ready together has been served; to be set before `run`.
        serving: whether handlers are being called and `after` is still to come.
        due_at: from then on `after` is called although nothing is ready; by `time.monotonic`.
    """

    def __init__(self) -> None:
        self.after: Handler | None = None
        self.serving = False
        self.due_at = inf
        self._watched: dict[int, tuple[Handler, int]] = {}
        self._poller: Poller | None = None
        self._ended = trio.Event()
        self._failure: BaseException | None = None

    def watch(self, descriptor: Descriptor, handler: Handler, mask: int = EPOLLIN) -> None:
        """Call the handler whenever the descriptor is ready; in place of what was watched there before."""
        if isinstance(descriptor, Channel):
            descriptor.watch(handler, mask)
            return
        poller = self._poller
        if poller is not None:
            if descriptor in self._watched:
                poller.epoll.modify(descriptor, mask)
            else:
                poller.epoll.register(descriptor, mask)
            poller.handlers[descriptor] = handler, self
        self._watched[descriptor] = handler, mask

    def is_crowded(self) -> bool:
        """Whether other handlers are called in the same turn, with which something could be done together."""
        return self._poller is not None and self._poller.crowded

    def call_soon(self, handler: Handler) -> None:
        """Call it once, when all that is ready now has been served; not at all unless `run` lasts."""
        if self._poller is not None:
            self._poller.soon[handler] = self

    def forget(self, descriptor: Descriptor) -> None:
        """Watch it no more; to be called before it is closed."""
        poller = self._poller
        if isinstance(descriptor, Channel):
            descriptor.forget()
        elif self._watched.pop(descriptor, None) is not None and poller is not None:
            del poller.handlers[descriptor]
            poller.epoll.unregister(descriptor)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Serve until cancelled or stopped. What a handler raises is raised here."""
        poller = self._poller = poller_of_this_run()
        poller.add(self)
        try:
            watched, self._watched = self._watched, {}
            for descriptor, (handler, mask) in watched.items():
                self.watch(descriptor, handler, mask)
            task_status.started()
            await self._ended.wait()
        finally:
            self.stop()
            poller.remove(self)
        if self._failure is not None:
            raise self._failure

    def stop(self) -> None:
        """Serve nothing more, not even in this turn."""
        poller, self._poller, self.after, self.due_at = self._poller, None, None, inf
        self._ended.set()
        if poller is None:
            return
        for descriptor in [each for each, (_, owner) in poller.handlers.items() if owner is self]:
            del poller.handlers[descriptor]
            with suppress(OSError):  # who was cancelled with this loop may have closed it
                poller.epoll.unregister(descriptor)

    def fail(self, error: BaseException) -> None:
        """Stop, and have `run` raise the error."""
        self._failure = self._failure or error
        self.stop()


async def serve(descriptor: Descriptor, handler: Callable[[], bool | None]) -> None:
    """Call the handler whenever a descriptor is readable, until it returns true or this is cancelled.

    It runs outside of any task and must not block. What it raises is raised here.
    """
    loop = EventLoop()

    def on_readable() -> None:
        if handler():
            loop.stop()

    loop.watch(descriptor, on_readable)
    await loop.run()
