"""This module measures how long a leader's proposals take to commit."""

from collections import deque
from time import monotonic

from wolfscale.histogram import Histogram


class PendingCommits:
    """The proposals that are not committed yet, in the order of the log.

    Args:
        seconds: gets the time from proposal to commit, for each entry.
    """

    def __init__(self, seconds: Histogram) -> None:
        self._seconds = seconds
        # The last index of each proposal, when it was made, and its entries.
        self._proposals: deque[tuple[int, float, int]] = deque()

    def add(self, index: int, entries: int) -> None:
        """Note that entries were proposed, up to an index."""
        self._proposals.append((index, monotonic(), entries))

    def committed(self, index: int) -> None:
        """Note that the log is committed up to an index."""
        proposals = self._proposals
        while proposals and proposals[0][0] <= index:
            _, proposed_at, entries = proposals.popleft()
            self._seconds.observe(monotonic() - proposed_at, entries)

    def clear(self) -> None:
        """Forget all proposals, since the leadership has ended."""
        self._proposals.clear()
