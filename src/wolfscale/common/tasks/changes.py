"""Tasks wait for a change of state through the broadcast notification in this module."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

import trio


class Changes:
    """A change notifier wakes all waiting tasks at once; it carries no value that could be missed or queued.

    The usual pattern is `await changes.wait_until(lambda: ready)`. The predicate is checked before the first
    wait and after each notification, so no change is lost.
    """

    __slots__ = ("_event", "_listeners")

    def __init__(self) -> None:
        self._event: trio.Event | None = None  # created by the first waiter
        self._listeners: dict[object, Callable[[], None]] = {}

    def notify(self) -> None:
        """Call the listeners and wake all tasks that are waiting."""
        if self._listeners:
            for listener in tuple(self._listeners.values()):
                listener()
        if self._event is not None:
            self._event.set()
            self._event = None

    @contextmanager
    def calling(self, listener: Callable[[], None]) -> Iterator[None]:
        """Call `listener` within each `notify`, for work that cannot wait until a task is scheduled.

        The listener must neither block nor raise.
        """
        key = object()
        self._listeners[key] = listener
        try:
            yield
        finally:
            del self._listeners[key]

    @contextmanager
    def move_on_when(self, predicate: Callable[[], bool]) -> Iterator[trio.CancelScope]:
        """Cancel the block as soon as the predicate holds, as `trio.move_on_after` does after a time."""

        def check() -> None:
            if predicate():
                scope.cancel()

        with trio.CancelScope() as scope, self.calling(check):
            check()
            yield scope

    async def wait(self) -> None:
        """Wait for the next notification; this is a trio checkpoint and is safe to cancel."""
        if self._event is None:
            self._event = trio.Event()
        await self._event.wait()

    async def sleep_until(self, predicate: Callable[[], bool]) -> None:
        """Wait as `wait_until` does, but check the predicate as a listener, so that the task sleeps on."""

        def check() -> None:
            if predicate():
                held.notify()

        held = Changes()
        with self.calling(check):
            await held.wait_until(predicate)

    async def wait_until(self, predicate: Callable[[], bool]) -> None:
        """Wait until the predicate holds; this is always a trio checkpoint."""
        await trio.lowlevel.checkpoint()
        while not predicate():
            await self.wait()
