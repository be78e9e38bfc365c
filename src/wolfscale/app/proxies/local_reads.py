"""Tells when a node's clients keep the leader busy and read nothing here, as an import or a queue's worker.

To have each of their commits applied here at once would slow them down, for nobody. Their next
local read waits for what they have written, as ever, and ends the pause.
"""

from collections.abc import Mapping
from math import inf
from time import monotonic

PAUSE_SECONDS = 1.0
"""So long without a local read, and a pause has begun."""
REPORT_SECONDS = 0.5
"""Workers report twice as often while their counters move."""
BUSY_STATEMENTS = 10
"""At the leader between two reports. For fewer there is nothing to save."""


class LocalReads:
    """This follows the counters of a node's proxies."""

    def __init__(self) -> None:
        self._local = self._leader = 0
        self._read_at = self._paused_until = -inf

    @property
    def have_paused(self) -> bool:
        """Whether nobody has read here lately, although the clients are busy."""
        return monotonic() < self._paused_until

    def note(self, counters: Mapping[str, int]) -> None:
        """A worker has reported; these are the sums over all."""
        now = monotonic()
        local, leader = counters.get("local_statements", 0), counters.get("leader_statements", 0)
        if local != self._local:
            self._read_at, self._paused_until = now, -inf
        elif leader - self._leader >= BUSY_STATEMENTS and now - self._read_at >= PAUSE_SECONDS:
            self._paused_until = now + REPORT_SECONDS
        self._local, self._leader = local, leader
