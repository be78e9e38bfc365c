"""A leader's proposals that are not committed yet: how long they take, and when one is overdue."""

from collections import deque
from math import inf
from time import monotonic

from wolfscale.histogram import Histogram

LEAST_SECONDS, MOST_SECONDS = 0.01, 0.05
"""After so long spared followers are asked too: what it costs a commit if another one stalls."""
TIMES_USUAL = 4
"""Between the two: on a busy machine or a slow disk every commit would else count as overdue."""
_WEIGHT = 1 / 16


class PendingCommits:
    """In the order of the log.

    Args:
        seconds: gets the time from proposal to commit, for each entry.

    Attributes:
        overdue_at: when the oldest will have waited too long, by `time.monotonic`.
    """

    def __init__(self, seconds: Histogram) -> None:
        self.overdue_at = inf
        self._seconds = seconds
        self._usual = 0.0
        self._patience = LEAST_SECONDS
        # The last index of each proposal, when it was made, and its entries.
        self._proposals: deque[tuple[int, float, int]] = deque()

    def add(self, index: int, entries: int) -> None:
        """Entries were proposed, up to an index."""
        now = monotonic()
        if not self._proposals:
            self.overdue_at = now + self._patience
        self._proposals.append((index, now, entries))

    def committed(self, index: int) -> None:
        """The log is committed up to an index."""
        proposals = self._proposals
        while proposals and proposals[0][0] <= index:
            _, proposed_at, entries = proposals.popleft()
            took = monotonic() - proposed_at
            self._seconds.observe(took, entries)
            self._usual += (min(took, MOST_SECONDS) - self._usual) * _WEIGHT
            self._patience = min(max(TIMES_USUAL * self._usual, LEAST_SECONDS), MOST_SECONDS)
        self.overdue_at = proposals[0][1] + self._patience if proposals else inf

    def clear(self) -> None:
        """The leadership has ended."""
        self._proposals.clear()
        self.overdue_at = inf
