"""Calls handlers of descriptors where trio would go to sleep, without a task.

For a task that waits for a socket, trio tells its epoll, finds the task, schedules it, runs it, and is told
to wait again: half of what a small message costs. So these descriptors are waited for here, trio's epoll with
them, and trio goes on when it has something to do itself. One epoll serves all `EventLoop`s of a process: a
message costs one `epoll_wait`.
"""

import os
from collections.abc import Callable
from math import inf
from select import EPOLLET, EPOLLIN, epoll
from time import monotonic
from typing import Protocol

import trio
from trio._core import _run as trio_run

EVENTS = 64
"""Descriptors served in one turn."""
SLICE_SECONDS = 0.01
"""After so long trio's tasks get their turn, if descriptors keep being ready. A TLS handshake takes some ten
such turns: under load none would end if they came a few times a second."""

Handler = Callable[[], object]


class Loop(Protocol):
    """What is served here; see `EventLoop`."""

    serving: bool
    due_at: float
    after: Handler | None

    def fail(self, error: BaseException) -> None:
        """Something of its own has raised."""


class Poller(trio.abc.Instrument):
    """Waits for one `trio.run`, as long as there is a loop.

    Attributes:
        epoll: has the loops' descriptors.
        handlers: what is called for each of them, and whose it is.
        crowded: whether several descriptors were ready together in the newest turn.
        soon: what is called once before the next wait, and whose it is.
    """

    def __init__(self) -> None:
        self.epoll = epoll()
        self.handlers: dict[int, tuple[Handler, Loop]] = {}
        self.crowded = False
        self.soon: dict[Handler, Loop] = {}
        self._loops: list[Loop] = []
        self._passing: tuple[Loop, ...] = ()
        self._has_tasks = False
        self._trio_descriptor = self._bell = -1
        self._by_task = trio.CancelScope()
        try:
            of_trio = trio_run.GLOBAL_RUN_CONTEXT.runner.io_manager._epoll
        except AttributeError:  # this trio keeps its epoll elsewhere than the versions known here
            trio.lowlevel.spawn_system_task(self._serve_by_task)
            return
        self._trio_descriptor = of_trio.fileno()
        self.epoll.register(self._trio_descriptor, EPOLLIN)
        self._bell = os.eventfd(0, os.EFD_CLOEXEC | os.EFD_NONBLOCK)
        # No task waits for it: each time it is written to, trio's wait ends once, and that is all.
        of_trio.register(self._bell, EPOLLIN | EPOLLET)
        trio.lowlevel.add_instrument(self)

    def add(self, loop: Loop) -> None:
        """Serve one more."""
        self._loops.append(loop)
        if loop.after is not None:
            self._passing += (loop,)

    def remove(self, loop: Loop) -> None:
        """Close with the last one; never from within a handler, after which the bell may ring."""
        self._loops.remove(loop)
        self._passing = tuple(other for other in self._passing if other is not loop)
        if self._loops:
            return
        self._by_task.cancel()
        self.epoll.close()
        if self._bell >= 0:
            trio.lowlevel.remove_instrument(self)
            os.close(self._bell)

    def task_scheduled(self, task: trio.lowlevel.Task) -> None:
        """A handler has woken a task."""
        self._has_tasks = True

    def before_io_wait(self, timeout: float) -> None:
        """Trio has nothing to do for so many seconds, unless something comes."""
        self._has_tasks = trio_is_ready = False
        poll, handlers, passing = self.epoll.poll, self.handlers, self._passing
        now = monotonic()
        until, slice_ends = now + timeout, inf if timeout > 0 else now + SLICE_SECONDS
        if self.soon:
            self._call_soon()
        while True:
            wake_at = now if self.soon or self._has_tasks else until
            for loop in passing:
                loop.serving = True
                if loop.due_at < wake_at:
                    wake_at = loop.due_at
            events = poll(wake_at - now if wake_at > now else 0, EVENTS)
            served, self.crowded = 0, len(events) > 1
            for descriptor, _mask in events:
                # One that was served before in this turn may have taken this one out.
                if descriptor in handlers:
                    handler, owner = handlers[descriptor]
                    served += 1
                    try:
                        handler()
                    except BaseException as error:
                        owner.fail(error)
                elif descriptor == self._trio_descriptor:
                    trio_is_ready = True
            if self.soon:
                self._call_soon()
            if passing:
                _pass(passing, served)
            now = monotonic()
            if trio_is_ready or self._has_tasks or now >= until:
                until, slice_ends = now, min(slice_ends, now + SLICE_SECONDS)
                # After a single one there is mostly nothing more.
                if served <= 1 or now >= slice_ends:
                    break
        if timeout > 0 and (self._has_tasks or not trio_is_ready):
            # Trio would wait now for as long as it has said; a handler may have closed what was ready.
            os.eventfd_write(self._bell, 1)

    def _call_soon(self) -> None:
        """What these ask for themselves comes after the descriptors' next turn."""
        soon, self.soon = self.soon, {}
        for handler, owner in soon.items():
            try:
                handler()
            except BaseException as error:
                owner.fail(error)

    async def _serve_by_task(self) -> None:
        with self._by_task:
            while not self.epoll.closed:
                due_at = min((loop.due_at for loop in self._passing), default=inf)
                # A task may bring a loop's moment forward meanwhile.
                with trio.move_on_after(max(0, min(due_at - monotonic(), SLICE_SECONDS))):
                    await trio.lowlevel.wait_readable(self.epoll.fileno())
                if not self.epoll.closed:
                    self.before_io_wait(0)


def _pass(loops: tuple[Loop, ...], served: int) -> None:
    for loop in loops:
        loop.serving = False
        if loop.after is not None and (served or loop.due_at <= monotonic()):
            try:
                loop.after()
            except BaseException as error:
                loop.fail(error)


_poller = trio.lowlevel.RunVar[Poller | None]("poller")


def poller_of_this_run() -> Poller:
    """The one of this `trio.run`; it is made when there is none."""
    poller = _poller.get(None)
    if poller is None or poller.epoll.closed:
        poller = Poller()
        _poller.set(poller)
    return poller
