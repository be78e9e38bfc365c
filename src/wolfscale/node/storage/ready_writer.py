"""Readys are written to disk in order, and all Readys that arrive during one write form the next write.

One fsync covers the whole group. A write to a full disk is retried.
"""

from collections.abc import Callable, Sequence
from functools import partial
from time import monotonic

import trio

from wolfscale.common import logs
from wolfscale.errors import InvariantError, WolfScaleError
from wolfscale.node.storage.disk_thread import DiskThread
from wolfscale.node.storage.raft_storage import RaftStorage
from wolfscale.raft.ready import Ready
from wolfscale.raft.types import data_bytes
from wolfscale.wal.errors import WalFull, WalWriteFailed

log = logs.logger("wolfscale.node.driver")

FULL_DISK_RETRY = 1.0
"""A write to a full disk is retried after this many seconds."""


class ReadyWriter:
    """The writer makes a node's Readys durable; only the event loop's thread may use it.

    Args:
        storage: the storage that the Readys are written to.
        disk: the thread that executes the writes.
        timeout_ticks: the timeout in ticks after which a write counts as hung.
        on_written: a callback for Readys that have become durable.
        on_full: a callback for when Readys cannot be written now; it repeats while a write hangs.
        on_failure: a callback for an unrecoverable error.

    Attributes:
        problem: the possibly temporary reason why nothing can be written, or None.
        persists: the number of writes so far; with `persisted_readys` it shows how well they are batched.
        queued_bytes: the total data size of the waiting entries.
        ticks: the duration of the current write in ticks. Ticks dropped in a stall of the process are not
            counted, since they say nothing about the disk.
    """

    def __init__(
        self,
        *,
        storage: RaftStorage,
        disk: DiskThread,
        timeout_ticks: int,
        on_written: Callable[[Sequence[Ready]], None],
        on_full: Callable[[], None],
        on_failure: Callable[[WolfScaleError | OSError], None],
    ) -> None:
        self.problem: str | None = None
        self.persists = 0
        self.persisted_readys = 0
        self.queued_bytes = 0
        self.ticks = 0
        self._storage = storage
        self._disk = disk
        self._timeout_ticks = timeout_ticks
        self._on_written = on_written
        self._on_full = on_full
        self._on_failure = on_failure
        self._queue: list[Ready] = []
        self._writing: list[Ready] = []
        self._writing_bytes = 0
        self._writing_since: float | None = None
        self._write_again_at = float("inf")

    @property
    def busy(self) -> bool:
        """Return whether Readys are queued or being written, so that a new Ready must queue too."""
        return bool(self._queue or self._writing)

    @property
    def behind(self) -> bool:
        """Return whether Readys are queued for the write after the current one."""
        return bool(self._queue)

    @property
    def writing_for(self) -> float:
        """Return the seconds for which the current write has been running, or 0 if there is none."""
        return 0.0 if self._writing_since is None else monotonic() - self._writing_since

    def put(self, ready: Ready) -> None:
        """Queue a Ready for the next write."""
        self._queue.append(ready)
        self.queued_bytes += data_bytes(ready.entries)

    def write(self) -> bool:
        """Start writing the queued Readys; return True if they completed without needing the disk."""
        if self._writing or not self._queue:
            return False
        self._writing, self._queue = self._queue, []
        self._writing_bytes = self.queued_bytes
        for ready in self._writing:
            if ready.needs_persist:
                self._writing_since = monotonic()
                self._persist()
                return False
        self._finish()
        return True

    def tick(self, due: int) -> None:
        """Advance by `due` ticks, detect a hung write, and retry a failed write when its delay is over."""
        if self._writing_since is not None:
            self.ticks += due
            if self.ticks > self._timeout_ticks:
                self._cannot_write(self.problem or "the disk hangs: a write does not end")
        if trio.current_time() >= self._write_again_at:
            self._persist()

    def _persist(self) -> None:
        self._write_again_at = float("inf")
        self._disk.submit(partial(self._storage.persist, self._writing), self._on_persisted)

    def _on_persisted(self, _result: None, error: Exception | None) -> None:
        if isinstance(error, WalFull | WalWriteFailed):
            # Nothing was written or acknowledged, and the disk may have space again soon.
            self._write_again_at = trio.current_time() + FULL_DISK_RETRY
            self._cannot_write(str(error))
            return
        if error is not None:
            if not isinstance(error, WolfScaleError | OSError):
                error = InvariantError(f"the log's writer broke: {error!r}")
            self._on_failure(error)
            return
        self.problem = None
        self.persists += 1
        self.persisted_readys += len(self._writing)
        self._finish()

    def _cannot_write(self, problem: str) -> None:
        if problem != self.problem:
            log.error("the log cannot be written", reason=problem)
        self.problem = problem
        self._on_full()

    def _finish(self) -> None:
        written, self._writing = self._writing, []
        self._writing_since = None
        self.ticks = 0
        self.queued_bytes -= self._writing_bytes
        self._on_written(written)
