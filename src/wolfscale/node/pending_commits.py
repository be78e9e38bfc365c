"""A leader's proposals that are not committed yet: how long they take, and when one is overdue."""

import time
from collections import deque

import trio

from wolfscale.changes import Changes
from wolfscale.histogram import Histogram

OVERDUE_SECONDS = 0.01
"""After so long spared followers are asked too: what it costs a commit if another one stalls."""


class PendingCommits:
    """In the order of the log.

    Args:
        seconds: gets the time from proposal to commit, for each entry.
    """

    def __init__(self, seconds: Histogram) -> None:
        self._seconds = seconds
        # The last index of each proposal, when it was made, and its entries.
        self._proposals: deque[tuple[int, float, int]] = deque()
        self._watched = Changes()

    def add(self, index: int, entries: int, *, watched: bool) -> None:
        """Entries were proposed, up to an index; `wait_overdue` sleeps until some are `watched`."""
        self._proposals.append((index, time.perf_counter(), entries))
        if watched:
            self._watched.notify()

    def committed(self, index: int) -> None:
        """The log is committed up to an index."""
        proposals = self._proposals
        now = time.perf_counter() if proposals else 0.0
        while proposals and proposals[0][0] <= index:
            _, proposed_at, entries = proposals.popleft()
            self._seconds.observe(now - proposed_at, entries)

    def clear(self) -> None:
        """The leadership has ended."""
        self._proposals.clear()

    async def wait_overdue(self) -> None:
        """Return when a proposal has waited for `OVERDUE_SECONDS`."""
        while True:
            await self._watched.wait()
            while self._proposals:
                oldest = self._proposals[0]
                await trio.sleep(max(0.0, oldest[1] + OVERDUE_SECONDS - time.perf_counter()))
                if self._proposals and self._proposals[0] is oldest:
                    return
