"""Work that follows each commit is done for many commits at once, unless a read waits for it.

The first commit after a pause is never delayed, so batches form only while commits keep coming.

A waiting read rings its worker's bell (`cluster/proxy_calls/readers.py`), and its node sends the leader the
frame `HURRY`. A `Demand` ends the pauses for as long as it lasts, and reaches the leader as `is_awaited` in
the member's status. Tasks renew one, and so do standalone proxies, `max_lag`, and reads below the level
`cluster`.
"""

from collections.abc import Callable
from math import inf
from time import monotonic

from wolfscale.host.net.reactor import EventLoop
from wolfscale.replication.log.interface import ReplicatedLog

READERS_SECONDS = 0.02
"""Batches are this far apart while clients may read, so that a read which waits has little to wait for."""

HURRIED_ENTRIES = 4
"""This many entries after a read's own are not delayed either, since its session may write and read again."""


class Pace:
    """A pace decides when the work for a log's new commits is due, and has the reactor do it.

    Args:
        log: the log whose commits cause the work.
        pause_seconds: returns the least time between two batches; call `reconsider` when that shrinks.
    """

    def __init__(self, log: ReplicatedLog, pause_seconds: Callable[[], float]) -> None:
        self._log = log
        self._pause_seconds = pause_seconds
        self._timer = EventLoop()
        self._index = self._hurried_index = 0
        self._at = -inf
        self.entries_a_second = 0.0
        """The latest batch has gathered at this rate."""

    def hurry(self, index: int) -> None:
        """Delay none of the entries up to an index, nor the next few."""
        self._hurried_index = index + HURRIED_ENTRIES
        self.reconsider()

    def reconsider(self) -> None:
        """Set the time of the next batch, if commits wait for one."""
        if self._log.commit_index != self._index:
            is_hurried = self._index < self._hurried_index
            self._timer.due_at = 0.0 if is_hurried else self._at + self._pause_seconds()

    async def run(self, work: Callable[[], bool]) -> None:
        """Call `work` for each batch until it returns False, and re-raise its exceptions.

        It is called after all listeners of the log, which publish what readers must know beforehand.
        """

        def work_if_due() -> None:
            if timer.due_at <= (now := monotonic()):
                index, timer.due_at = self._log.commit_index, inf
                self.entries_a_second = (index - self._index) / max(now - self._at, READERS_SECONDS)
                self._index, self._at = index, now
                try:
                    if work():
                        return
                except Exception as error:
                    errors.append(error)
                timer.stop()

        errors: list[Exception] = []
        timer = self._timer = EventLoop()
        timer.after = work_if_due
        with self._log.changes.calling(self.reconsider):
            self.reconsider()
            try:
                await timer.run()
            finally:
                if errors:  # A timeout at the same moment must not hide that a batch is half done.
                    raise errors[0]
