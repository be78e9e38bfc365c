"""Readys on their way to the disk, in their order: what gathers during one write is the next.

One fsync serves whatever has arrived meanwhile. A disk that is full is tried again.
"""

from collections.abc import Callable, Sequence
from functools import partial
from time import monotonic

import trio

from wolfscale import logs
from wolfscale.errors import InvariantError, WolfScaleError
from wolfscale.node.storage.disk_thread import DiskThread
from wolfscale.node.storage.raft_storage import RaftStorage
from wolfscale.raft.ready import Ready
from wolfscale.raft.types import data_bytes
from wolfscale.wal.errors import WalFull, WalWriteFailed

log = logs.logger("wolfscale.node.driver")

FULL_DISK_RETRY = 1.0
"""Seconds between attempts to write when the disk is full."""


class ReadyWriter:
    """Has a node's Readys made durable; belongs to the loop's thread.

    Args:
        storage: where they go.
        disk: does the writes.
        patience_ticks: a write that lasts for longer counts as one that hangs.
        on_written: called with Readys that are durable now.
        on_full: called when they cannot be written for the moment, again and again while a write hangs.
        on_failure: called with an error that nothing can be done about.

    Attributes:
        problem: why nothing can be written at the moment, which may pass.
        persists: writes so far; with `persisted_readys` it tells how well they are batched.
        queued_bytes: data of the entries that are waiting.
        ticks: for so many the write that is under way has lasted; those that a stall of the process
            swallowed say nothing about the disk.
    """

    def __init__(
        self,
        *,
        storage: RaftStorage,
        disk: DiskThread,
        patience_ticks: int,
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
        self._patience_ticks = patience_ticks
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
        """Whether Readys are waiting, which the next one must not overtake."""
        return bool(self._queue or self._writing)

    @property
    def behind(self) -> bool:
        """Whether the next write has to begin as soon as the present one has ended."""
        return bool(self._queue)

    @property
    def writing_for(self) -> float:
        """Seconds for which the write that is under way has lasted; 0 when there is none."""
        return 0.0 if self._writing_since is None else monotonic() - self._writing_since

    def put(self, ready: Ready) -> None:
        """Queue a Ready behind those that are waiting."""
        self._queue.append(ready)
        self.queued_bytes += data_bytes(ready.entries)

    def write(self) -> bool:
        """Begin to write what has gathered; true when the disk was not needed for it."""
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
        """Let ticks of time pass; what a full disk did not take is written again when it is time."""
        if self._writing_since is not None:
            self.ticks += due
            if self.ticks > self._patience_ticks:
                self._cannot_write(self.problem or "the disk hangs: a write does not end")
        if trio.current_time() >= self._write_again_at:
            self._persist()

    def _persist(self) -> None:
        self._write_again_at = float("inf")
        self._disk.submit(partial(self._storage.persist, self._writing), self._on_persisted)

    def _on_persisted(self, _result: None, error: Exception | None) -> None:
        if isinstance(error, WalFull | WalWriteFailed):
            # Nothing was written and nothing promised: there may be room again soon.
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
