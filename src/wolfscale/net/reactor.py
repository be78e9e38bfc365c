"""The reactor calls handlers of descriptors where trio would go to sleep, without a task.

For a task that waits for a socket, trio registers it with its epoll, finds the task, schedules it and runs
it: half of what a small message costs. So the busy descriptors (peers, the log's writer, clients' sessions)
are polled here, together with trio's own epoll, and trio continues when it has work itself. One epoll serves
all `EventLoop`s of a process.

A handler reads what is there, calls what it concerns directly and sends at once. It must never block.
"""

import os
from collections.abc import Callable
from contextlib import suppress
from math import inf
from select import EPOLLET, EPOLLIN, epoll
from time import monotonic

import trio
from trio._core import _run as trio_run

from wolfscale import logs
from wolfscale.net.channels import Channel, Handler

log = logs.logger("wolfscale.net.reactor")

EVENTS = 64
"""Descriptors served in one turn."""
SLICE_SECONDS = 0.01
"""After so long trio's tasks get their turn, if descriptors keep being ready. A TLS handshake takes some ten
such turns: under load none would end if they came a few times a second."""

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
        self.handlers: dict[int, tuple[Handler, EventLoop]] = {}
        self.crowded = False
        self.soon: dict[Handler, EventLoop] = {}
        self._loops: list[EventLoop] = []
        self._passing: tuple[EventLoop, ...] = ()
        self._has_tasks = False
        self._trio_descriptor = self._bell = -1
        self._by_task = trio.CancelScope()
        try:
            of_trio = trio_run.GLOBAL_RUN_CONTEXT.runner.io_manager._epoll
        except AttributeError:
            log.warning(
                "this trio hides its epoll, so every message costs more: install a version that WolfScale "
                "requires",
                trio=trio.__version__,
            )
            trio.lowlevel.spawn_system_task(self._serve_by_task)
            return
        self._trio_descriptor = of_trio.fileno()
        self.epoll.register(self._trio_descriptor, EPOLLIN)
        self._bell = os.eventfd(0, os.EFD_CLOEXEC | os.EFD_NONBLOCK)
        # No task waits for it: each time it is written to, trio's wait ends once, and that is all.
        of_trio.register(self._bell, EPOLLIN | EPOLLET)
        trio.lowlevel.add_instrument(self)

    def add(self, loop: EventLoop) -> None:
        """Serve one more."""
        self._loops.append(loop)
        if loop.after is not None:
            self._passing += (loop,)

    def remove(self, loop: EventLoop) -> None:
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


def _pass(loops: tuple[EventLoop, ...], served: int) -> None:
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
