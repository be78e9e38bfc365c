"""The reactor calls the handlers of ready descriptors, without a task, whenever trio would go to sleep.

For a task that waits for a socket, trio registers the socket with its epoll, finds the task, schedules it and
runs it, which is half the cost of a small message. So the busy descriptors (peers, the log's writer, clients'
sessions) are polled here, together with trio's own epoll, and trio continues when it has work itself. One
epoll serves all `EventLoop`s of a process.

A handler reads the available data, calls its consumer directly and sends at once. It must never block.
"""

import os
from collections.abc import Callable
from contextlib import suppress
from math import inf
from select import EPOLLET, EPOLLIN, epoll
from time import monotonic

import trio
from trio._core import _run as trio_run

from wolfscale.common import logs
from wolfscale.host.net.channels import Channel, Handler

log = logs.logger("wolfscale.net.reactor")

EVENTS = 64
"""The reactor serves at most this many ready descriptors in one batch."""
SLICE_SECONDS = 0.01
"""If descriptors stay ready, the reactor lets trio's tasks run after this long.

A TLS handshake needs about ten such runs. Under load none would finish if tasks ran only a few times a
second.
"""

Descriptor = int | Channel
"""A descriptor is a file descriptor or a channel; a channel is served by the event loop of its link."""


class EventLoop:
    """An event loop serves descriptors while `run` lasts; they may be watched and forgotten at any time.

    Attributes:
        after: a function that is called after each batch of ready descriptors; it must be set before `run`.
        serving: whether handlers are being called and `after` is still to come.
        due_at: the time (`time.monotonic`) from which `after` is called even if no descriptor is ready.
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
        """Call the handler whenever the descriptor is ready, replacing the descriptor's previous handler."""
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
        """Return whether the current batch has other handlers, whose work the caller could join."""
        return self._poller is not None and self._poller.crowded

    def call_soon(self, handler: Handler) -> None:
        """Call a handler once after the current batch of descriptors; do nothing unless `run` is active."""
        if self._poller is not None:
            self._poller.soon[handler] = self

    def call_at(self, when: float, handler: Handler) -> None:
        """Call a handler once at a time of `time.monotonic`; do nothing unless `run` is active.

        This costs far less than a task that sleeps. A handler that has a time already keeps it.
        """
        if (poller := self._poller) is not None and handler not in poller.timers:
            poller.timers[handler] = when, self
            poller.timer_at = min(poller.timer_at, when)

    def forget(self, descriptor: Descriptor) -> None:
        """Stop watching a descriptor, which must be done before the descriptor is closed."""
        poller = self._poller
        if isinstance(descriptor, Channel):
            descriptor.forget()
        elif self._watched.pop(descriptor, None) is not None and poller is not None:
            del poller.handlers[descriptor]
            poller.epoll.unregister(descriptor)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Serve the descriptors until cancelled or stopped, and re-raise any exception of a handler."""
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
        """Stop serving descriptors at once, even those in the current batch."""
        poller, self._poller, self.after, self.due_at = self._poller, None, None, inf
        self._ended.set()
        if poller is None:
            return
        poller.timers = {handler: timer for handler, timer in poller.timers.items() if timer[1] is not self}
        for descriptor in [each for each, (_, owner) in poller.handlers.items() if owner is self]:
            del poller.handlers[descriptor]
            with suppress(OSError):  # a task cancelled with this loop may have closed it
                poller.epoll.unregister(descriptor)

    def fail(self, error: BaseException) -> None:
        """Stop the event loop, and make `run` raise the error."""
        self._failure = self._failure or error
        self.stop()


async def serve(descriptor: Descriptor, handler: Callable[[], bool | None]) -> None:
    """Call the handler whenever a descriptor is readable, until it returns true or the task is cancelled.

    The handler runs outside of any task and must not block. Its exceptions are re-raised here.
    """
    loop = EventLoop()

    def on_readable() -> None:
        if handler():
            loop.stop()

    loop.watch(descriptor, on_readable)
    await loop.run()


class Poller(trio.abc.Instrument):
    """The poller waits for I/O on behalf of one `trio.run`, as long as that has an event loop.

    Attributes:
        epoll: the epoll object with the descriptors of all event loops.
        handlers: the handler of each descriptor, and the event loop that owns it.
        crowded: whether the latest batch had several ready descriptors.
        soon: the handlers to call once before the next wait, each with the event loop that owns it.
        timers: the handlers to call once at a time, each with that time and the event loop that owns it.
        timer_at: no handler of `timers` is due before this time.
    """

    def __init__(self) -> None:
        self.epoll = epoll()
        self.handlers: dict[int, tuple[Handler, EventLoop]] = {}
        self.crowded = False
        self.soon: dict[Handler, EventLoop] = {}
        self.timers: dict[Handler, tuple[float, EventLoop]] = {}
        self.timer_at = inf
        self._loops: list[EventLoop] = []
        self._passing: tuple[EventLoop, ...] = ()
        self._has_tasks = False
        self._trio_descriptor = self._wakeup = -1
        self._by_task = trio.CancelScope()
        try:
            trio_epoll = trio_run.GLOBAL_RUN_CONTEXT.runner.io_manager._epoll
        except AttributeError:
            log.warning(
                "this version of trio does not expose its epoll object, so network I/O is slower: "
                "install the version that WolfScale requires",
                trio=trio.__version__,
            )
            trio.lowlevel.spawn_system_task(self._serve_by_task)
            return
        self._trio_descriptor = trio_epoll.fileno()
        self.epoll.register(self._trio_descriptor, EPOLLIN)
        self._wakeup = os.eventfd(0, os.EFD_CLOEXEC | os.EFD_NONBLOCK)
        # No task waits for this eventfd: each write to it merely ends trio's wait once.
        trio_epoll.register(self._wakeup, EPOLLIN | EPOLLET)
        trio.lowlevel.add_instrument(self)

    def add(self, loop: EventLoop) -> None:
        """Add an event loop to the poller."""
        self._loops.append(loop)
        if loop.after is not None:
            self._passing += (loop,)

    def remove(self, loop: EventLoop) -> None:
        """Remove an event loop, and close the poller with the last one.

        A handler must never call this, because the poller may write to its eventfd after the handler.
        """
        self._loops.remove(loop)
        self._passing = tuple(other for other in self._passing if other is not loop)
        if self._loops:
            return
        self._by_task.cancel()
        self.epoll.close()
        if self._wakeup >= 0:
            trio.lowlevel.remove_instrument(self)
            os.close(self._wakeup)

    def task_scheduled(self, task: trio.lowlevel.Task) -> None:
        """Note that a handler has woken a trio task."""
        self._has_tasks = True

    def before_io_wait(self, timeout: float) -> None:
        """Serve descriptors while trio is idle, which lasts `timeout` seconds unless an event arrives."""
        self._has_tasks = trio_is_ready = False
        poll, handlers, passing = self.epoll.poll, self.handlers, self._passing
        now = monotonic()
        until, slice_ends = now + timeout, inf if timeout > 0 else now + SLICE_SECONDS
        if self.soon:
            self._call_soon()
        while True:
            wake_at = now if self.soon or self._has_tasks else until
            if self.timers and self.timer_at < wake_at:
                wake_at = self.timer_at
            for loop in passing:
                loop.serving = True
                if loop.due_at < wake_at:
                    wake_at = loop.due_at
            events = poll(wake_at - now if wake_at > now else 0, EVENTS)
            served, self.crowded = 0, len(events) > 1
            for descriptor, _mask in events:
                # An earlier handler in this batch may have removed this descriptor.
                if descriptor in handlers:
                    handler, owner = handlers[descriptor]
                    served += 1
                    try:
                        handler()
                    except BaseException as error:
                        owner.fail(error)
                elif descriptor == self._trio_descriptor:
                    trio_is_ready = True
            if self.timers and (now := monotonic()) >= self.timer_at:
                self._end_timers(now)
            if self.soon:
                self._call_soon()
            if passing:
                _pass(passing, served)
            now = monotonic()
            if trio_is_ready or self._has_tasks or now >= until:
                until, slice_ends = now, min(slice_ends, now + SLICE_SECONDS)
                # After a batch of one descriptor there is usually nothing more to serve.
                if served <= 1 or now >= slice_ends:
                    break
        if timeout > 0 and (self._has_tasks or not trio_is_ready):
            # Trio would now wait for its full timeout; a handler may have closed the ready descriptor.
            os.eventfd_write(self._wakeup, 1)

    def _end_timers(self, now: float) -> None:
        for handler in [handler for handler, (when, _) in self.timers.items() if when <= now]:
            self.soon[handler] = self.timers.pop(handler)[1]
        self.timer_at = min((when for when, _ in self.timers.values()), default=inf)

    def _call_soon(self) -> None:
        """Call the deferred handlers; any that they defer in turn run after the next batch of descriptors."""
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
                # A task may move a loop's `due_at` earlier meanwhile.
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
    """Return the poller of the current `trio.run`, creating it if there is none."""
    poller = _poller.get(None)
    if poller is None or poller.epoll.closed:
        poller = Poller()
        _poller.set(poller)
    return poller
