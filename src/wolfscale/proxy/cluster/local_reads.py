"""A node detects when its clients keep the leader busy but read nothing locally, as an import does.

Applying each of their commits locally at once would slow such clients down and benefit nobody. Their next
local read waits for their writes as usual, and ends the pause.
"""

from collections.abc import Mapping
from math import inf
from time import monotonic

PAUSE_SECONDS = 1.0
"""Local reads count as paused when none has run for this long."""
REPORT_SECONDS = 0.5
"""A pause in local reads lasts this long after a report; busy workers report twice in that time."""
BUSY_STATEMENTS = 10
"""Clients count as busy at this many leader statements between two reports; fewer leave nothing to save."""


class LocalReads:
    """This class watches the counters of a node's proxy workers to detect a pause in local reads."""

    def __init__(self) -> None:
        self._local = self._leader = 0
        self._read_at = self._paused_until = -inf

    @property
    def have_paused(self) -> bool:
        """Return whether the clients are busy but have not read from the local MariaDB recently."""
        return monotonic() < self._paused_until

    def note(self, counters: Mapping[str, int]) -> None:
        """Handle a worker's report, given the counters summed over all workers."""
        now = monotonic()
        local, leader = counters.get("local_statements", 0), counters.get("leader_statements", 0)
        if local != self._local:
            self._read_at, self._paused_until = now, -inf
        elif leader - self._leader >= BUSY_STATEMENTS and now - self._read_at >= PAUSE_SECONDS:
            self._paused_until = now + REPORT_SECONDS
        self._local, self._leader = local, leader
