"""A broadcast for "something changed": the one way in which tasks here wait for state."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

import trio


class Changes:
    """Wakes every waiting task at once; carries no value, so that nothing can be missed or queued.

    The usual loop is `await changes.wait_until(lambda: ready)`: the predicate is read before the first
    wait and after each notice, so a change between the two is never lost.
    """

    __slots__ = ("_event", "_listeners")

    def __init__(self) -> None:
        self._event: trio.Event | None = None  # made by whoever waits
        self._listeners: dict[object, Callable[[], None]] = {}

    def notify(self) -> None:
        """Call the listeners and wake all tasks that wait now."""
        if self._listeners:
            for listener in tuple(self._listeners.values()):
                listener()
        if self._event is not None:
            self._event.set()
            self._event = None

    @contextmanager
    def calling(self, listener: Callable[[], None]) -> Iterator[None]:
        """Have a function called within each `notify`: for what cannot wait for a task's turn.

        It must neither block nor raise.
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

        def look() -> None:
            if predicate():
                scope.cancel()

        with trio.CancelScope() as scope, self.calling(look):
            look()
            yield scope

    async def wait(self) -> None:
        """Return after the next notice. A checkpoint; cancelling it leaves nothing behind."""
        if self._event is None:
            self._event = trio.Event()
        await self._event.wait()

    async def wait_until(self, predicate: Callable[[], bool]) -> None:
        """Return as soon as the predicate holds; always a checkpoint."""
        await trio.lowlevel.checkpoint()
        while not predicate():
            await self.wait()
