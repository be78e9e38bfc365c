"""Calls handlers of descriptors where trio would go to sleep, without a task.

For a task that waits for a socket, trio tells its epoll, finds the task, schedules it, runs it, and is told
to wait again: half of what a small message costs. So these descriptors are waited for here, trio's epoll with
them, and trio goes on when it has something to do itself.
"""

import os
from collections.abc import Callable
from select import EPOLLET, EPOLLIN, epoll
from time import monotonic

import trio
from trio._core import _run as trio_run

EVENTS = 8


class _Server(trio.abc.Instrument):
    """Waits for one `trio.run`, as long as there is a handler."""

    def __init__(self, of_trio: epoll) -> None:
        self._trio_descriptor = of_trio.fileno()
        self._epoll = epoll()
        self._epoll.register(self._trio_descriptor, EPOLLIN)
        self._handlers: dict[int, Callable[[], None]] = {}
        self._has_tasks = False
        self._bell = os.eventfd(0, os.EFD_CLOEXEC | os.EFD_NONBLOCK)
        # No task waits for it: each time it is written to, trio's wait ends once, and that is all.
        of_trio.register(self._bell, EPOLLIN | EPOLLET)
        trio.lowlevel.add_instrument(self)

    @property
    def closed(self) -> bool:
        """Whether its last handler has gone."""
        return self._epoll.closed

    def add(self, descriptor: int, handler: Callable[[], None]) -> None:
        self._epoll.register(descriptor, EPOLLIN)
        self._handlers[descriptor] = handler

    def remove(self, descriptor: int) -> None:
        if self._handlers.pop(descriptor, None) is not None:
            self._epoll.unregister(descriptor)

    def close_unused(self) -> None:
        """Close if there is no handler any more; never from within one, after which the bell may ring."""
        if not self._handlers and not self.closed:
            trio.lowlevel.remove_instrument(self)
            self._epoll.close()
            os.close(self._bell)

    def task_scheduled(self, task: trio.lowlevel.Task) -> None:
        """A handler has woken a task."""
        self._has_tasks = True

    def before_io_wait(self, timeout: float) -> None:
        """Trio has nothing to do for so many seconds, unless something comes."""
        self._has_tasks = False
        until = monotonic() + timeout
        rest = timeout
        while True:
            events = self._epoll.poll(rest, EVENTS)
            trio_is_ready = False
            for descriptor, _mask in events:
                if descriptor == self._trio_descriptor:
                    trio_is_ready = True
                elif descriptor in self._handlers:
                    self._handlers[descriptor]()
            if trio_is_ready or timeout <= 0:
                return
            rest = until - monotonic()
            if self._has_tasks or rest <= 0:
                # It would wait now for as long as it has said.
                os.eventfd_write(self._bell, 1)
                return


_server = trio.lowlevel.RunVar[_Server | None]("server")


async def serve(descriptor: int, handler: Callable[[], bool | None]) -> None:
    """Call the handler whenever a descriptor is readable, until it returns true or this is cancelled.

    It runs outside of any task and must not block. What it raises is raised here.
    """
    server = _of_this_run()
    if server is None:
        while True:
            await trio.lowlevel.wait_readable(descriptor)
            if handler():
                return
    ended = trio.Event()
    failure: BaseException | None = None

    def guarded() -> None:
        nonlocal failure
        try:
            if not handler():
                return
        except BaseException as error:
            failure = error
        server.remove(descriptor)
        ended.set()

    server.add(descriptor, guarded)
    try:
        await ended.wait()
    finally:
        server.remove(descriptor)
        server.close_unused()
    if failure is not None:
        raise failure


def _of_this_run() -> _Server | None:
    """The one of this `trio.run`; None where trio keeps its epoll elsewhere than the versions known here."""
    server = _server.get(None)
    if server is None or server.closed:
        try:
            server = _Server(trio_run.GLOBAL_RUN_CONTEXT.runner.io_manager._epoll)
        except AttributeError:
            return None
        _server.set(server)
    return server
