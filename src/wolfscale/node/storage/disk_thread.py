"""One thread that does a node's writes, one after the other; the loop hears of them through an eventfd.

Being told wakes the loop, which costs more than most of what it does then. So whoever has something else to
wait for takes what is done when that comes.
"""

import contextlib
import os
import threading
from collections import deque
from collections.abc import Callable
from queue import Empty, SimpleQueue
from time import monotonic
from typing import Any, TypeVar

import trio

from wolfscale.net.reactor import EventLoop

_Result = TypeVar("_Result")

Done = Callable[[Any, Exception | None], None]
"""Gets what the work returned, or what it raised."""

_Job = tuple[Callable[[], Any], Done, "threading.Lock | None"]
"""The lock is released at its end; None: a task waits for it."""

WAIT_SECONDS = 0.003
"""The longest that the loop stands still for a write; not at all after one that took longer."""


class DiskThread:
    """Does work in a thread of its own, in order. Everything but the work belongs to the loop's thread.

    A thread that hangs with its disk holds nothing up but those who wait for the work.

    Attributes:
        tells: whether the loop is woken for what `submit` was given; else `collect` finds it.
    """

    def __init__(self, loop: EventLoop) -> None:
        self.tells = True
        self._loop = loop
        self._jobs: SimpleQueue[_Job | None] = SimpleQueue()
        self._results: deque[tuple[Done, Any, Exception | None]] = deque()
        self._thread: threading.Thread | None = None
        self._event = -1
        self._ended: threading.Lock | None = None
        self._is_quick = True

    def start(self) -> None:
        """Begin; what was submitted before is done now."""
        self._event = os.eventfd(0, os.EFD_NONBLOCK | os.EFD_CLOEXEC)
        self._loop.watch(self._event, self._on_event)
        self._thread = threading.Thread(target=self._run, name="log writer", daemon=True)
        self._thread.start()

    async def stop(self) -> None:
        """End after the work that is under way; what waits behind it is not done. Cannot be cancelled."""
        thread, self._thread = self._thread, None
        if thread is None:
            return
        with contextlib.suppress(Empty):
            while True:
                self._jobs.get_nowait()
        self._jobs.put(None)
        with trio.CancelScope(shield=True):
            await trio.to_thread.run_sync(thread.join)
        self._loop.forget(self._event)
        os.close(self._event)

    def submit(self, work: Callable[[], Any], done: Done) -> None:
        """Have work done; `done` is called from the loop, or from `collect`."""
        ended = self._ended = threading.Lock()
        ended.acquire()
        self._jobs.put((work, done, ended))

    def collect(self) -> bool:
        """Take what is done, told or not; whether there was anything."""
        if not self._results:
            return False
        while self._results:
            done, result, error = self._results.popleft()
            done(result, error)
        return True

    def wait(self) -> bool:
        """Block for a moment if what was submitted last should end in it; then as `collect`.

        Both threads would else take turns at the interpreter's lock, and the loop be woken once more.
        """
        ended, self._ended = self._ended, None
        if ended is not None and self._is_quick:
            tells, self.tells = self.tells, False
            ended.acquire(timeout=WAIT_SECONDS)
            self.tells = tells
        return self.collect()

    async def run(self, work: Callable[[], _Result]) -> _Result:
        """Have work done and wait for it; cancelling leaves it to itself."""
        finished = trio.Event()
        results: list[_Result] = []
        errors: list[Exception] = []

        def done(result: _Result, error: Exception | None) -> None:
            if error is None:
                results.append(result)
            else:
                errors.append(error)
            finished.set()

        self._jobs.put((work, done, None))
        await finished.wait()
        if errors:
            raise errors[0]
        return results[0]

    def _run(self) -> None:
        while (job := self._jobs.get()) is not None:
            work, done, ended = job
            began = monotonic()
            try:
                self._results.append((done, work(), None))
            except Exception as error:
                self._results.append((done, None, error))
            self._is_quick = monotonic() - began < WAIT_SECONDS
            # After the result: who sets `tells` looks for results then, so one of the two sees the other.
            if self.tells or ended is None:
                os.eventfd_write(self._event, 1)
            if ended is not None:
                ended.release()

    def _on_event(self) -> None:
        os.eventfd_read(self._event)
        self.collect()
