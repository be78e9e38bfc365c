"""One thread executes a node's disk writes in order, and notifies the event loop through an eventfd.

A notification wakes the loop, which costs more than most of the work that follows. A loop that is waiting for
another event anyway therefore collects finished writes when that event arrives.
"""

import contextlib
import os
import threading
from collections import deque
from collections.abc import Callable
from queue import Empty, SimpleQueue
from time import monotonic
from typing import Any

import trio

from wolfscale.host.net.reactor import EventLoop
from wolfscale.host.priority import raise_priority

Done = Callable[[Any, Exception | None], None]
"""A completion callback receives a job's result, or the exception that the job raised."""

_Job = tuple[Callable[[], Any], Done, "threading.Lock | None"]
"""A job's lock is released when the job ends; a job without a lock has a task waiting for it."""

WAIT_SECONDS = 0.003
"""The loop blocks for at most this long on a write, and not at all if the previous write took longer."""


class DiskThread:
    """The disk thread executes jobs in order; its methods and callbacks run in the event loop's thread.

    If the disk hangs, only the callers that wait for a job are blocked.

    Attributes:
        tells: True if a job from `submit` wakes the loop when it ends; otherwise `collect` finds the result.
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
        """Start the thread, which first executes any jobs that were already submitted."""
        self._event = os.eventfd(0, os.EFD_NONBLOCK | os.EFD_CLOEXEC)
        self._loop.watch(self._event, self._on_event)
        self._thread = threading.Thread(target=self._run, name="log writer", daemon=True)
        self._thread.start()

    async def stop(self) -> None:
        """Stop the thread after its current job and drop the queued jobs; this cannot be cancelled."""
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
        """Queue a job; the event loop or `collect` calls `done` when the job has ended."""
        ended = self._ended = threading.Lock()
        ended.acquire()
        self._jobs.put((work, done, ended))

    def collect(self) -> bool:
        """Run the callbacks of all finished jobs, and return whether there were any."""
        if not self._results:
            return False
        while self._results:
            done, result, error = self._results.popleft()
            done(result, error)
        return True

    def wait(self) -> bool:
        """Block briefly for the last submitted job if the disk is fast, and then call `collect`.

        Otherwise both threads would contend for the GIL, and the loop would need another wake-up.
        """
        ended, self._ended = self._ended, None
        if ended is not None and self._is_quick:
            tells, self.tells = self.tells, False
            ended.acquire(timeout=WAIT_SECONDS)
            self.tells = tells
        return self.collect()

    async def run[Result](self, work: Callable[[], Result]) -> Result:
        """Execute a job in the disk thread and return its result; cancelling does not stop the job."""
        finished = trio.Event()
        results: list[Result] = []
        errors: list[Exception] = []

        def done(result: Result, error: Exception | None) -> None:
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
        raise_priority()
        while (job := self._jobs.get()) is not None:
            work, done, ended = job
            began = monotonic()
            try:
                self._results.append((done, work(), None))
            except Exception as error:
                self._results.append((done, None, error))
            self._is_quick = monotonic() - began < WAIT_SECONDS
            # Read `tells` after storing the result: the loop collects after setting it, so none is missed.
            if self.tells or ended is None:
                os.eventfd_write(self._event, 1)
            if ended is not None:
                ended.release()

    def _on_event(self) -> None:
        os.eventfd_read(self._event)
        self.collect()
