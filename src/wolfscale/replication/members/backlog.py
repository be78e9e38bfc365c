"""The backlog gives a replica's lag in seconds, and an estimate of the time that it needs to catch up.

The module does no I/O and uses no other machine's clock: a member notes when it learns of each commit.
"""

import bisect
import math
from collections.abc import Callable
from typing import NamedTuple

USUAL_ENTRIES_PER_SECOND = 2000.0
"""A replica that keeps up is assumed to apply at least this many log entries a second."""
RATE_SECONDS = 3.0
"""The measured apply rate follows a change within about this time."""
MAX_SAMPLES = 2000
"""Beyond this many samples, every other one is dropped, so that a clone of many hours uses no more memory."""


class _Sample(NamedTuple):
    committed_sequence: int
    at: float


class Applied(NamedTuple):
    """A replica's progress is given by the newest event group that it has applied.

    Attributes:
        sequence: the group's GTID sequence number.
        log_index: the group's index in the log, where a large group has an entry for each MiB.
    """

    sequence: int
    log_index: int


class Backlog:
    """A backlog tracks the event groups that are committed and that one replica has yet to apply.

    Args:
        seconds_on_leader: returns how long the DDL with a GTID sequence number ran on the leader; 0 for other
            groups.
    """

    def __init__(self, seconds_on_leader: Callable[[int], float]) -> None:
        self._seconds_on_leader = seconds_on_leader
        self._samples: list[_Sample] = []
        self._rate = USUAL_ENTRIES_PER_SECOND
        self._measured_seconds = 0.0  # the weight of `_rate`; 0 while the rate is only assumed
        self._applied: Applied | None = None
        self._goal = 0
        self._busy_since: float | None = None
        self._expected_seconds: float | None = None
        self._was_locked = False

    def note_committed(self, now: float, sequence: int) -> None:
        """Note that the cluster has committed up to this GTID sequence number, and no further."""
        if self._samples and sequence < self._samples[-1].committed_sequence:
            return  # a member that has just started does not know everything that was committed
        if len(self._samples) >= MAX_SAMPLES:
            del self._samples[1:-1:2]
        self._samples.append(_Sample(sequence, now))

    def note_applied(self, now: float, applied: Applied | None, *, locked: bool = False) -> None:
        """Note how far the replica has applied the log.

        Args:
            now: the current time, in seconds.
            applied: the newest applied group; None while the server is not a replica.
            locked: whether the replica waits for the lock of a session, which a new leader would kill.
        """
        before, self._applied = self._applied, applied
        if applied is None:
            self._busy_since = None
            return
        if applied == before and self._busy_since is not None:
            if self._expected_seconds is None:
                self._expected_seconds = self._seconds_on_leader(applied.sequence + 1)
            self._was_locked |= locked
            return
        if before is not None and self._busy_since is not None and applied.sequence < self._goal:
            self._measure(applied.log_index - before.log_index, now - self._busy_since)
        else:
            self._rate = max(self._rate, USUAL_ENTRIES_PER_SECOND)
            self._measured_seconds = 0.0
        self._goal = self.committed_sequence
        self._busy_since = now if applied.sequence < self._goal else None
        self._expected_seconds, self._was_locked = None, False
        del self._samples[: max(0, self._first_after(applied.sequence) - 1)]

    def _measure(self, entries: int, seconds: float) -> None:
        """Update the apply rate from a period without idle time, unless DDL or a lock slowed it."""
        if entries > 0 and seconds > 0 and not (self._expected_seconds or self._was_locked):
            earlier = self._measured_seconds * math.exp(-seconds / RATE_SECONDS)
            self._measured_seconds = earlier + seconds
            self._rate = (self._rate * earlier + entries) / self._measured_seconds

    @property
    def committed_sequence(self) -> int:
        """Return the newest GTID sequence number that was noted as committed."""
        return self._samples[-1].committed_sequence if self._samples else 0

    def lag_seconds(self, now: float, applied_sequence: int) -> float:
        """Return how long ago the first group after `applied_sequence` was committed."""
        place = self._first_after(applied_sequence)
        if place == len(self._samples):
            return 0.0
        later, earlier = self._samples[place], self._samples[max(0, place - 1)]
        # Two samples may be hours apart if the member was down, so assume evenly spread commits in between.
        between = later.committed_sequence - earlier.committed_sequence
        share = (later.committed_sequence - applied_sequence - 1) / between if between else 0.0
        return max(0.0, now - later.at + share * (later.at - earlier.at))

    def catch_up_seconds(self, now: float, applied: Applied, entries: int) -> float:
        """Estimate how long the replica needs to apply the next `entries` log entries.

        DDL is expected to take as long as it took on the leader. A group that is overdue is expected to need
        as long again as it is overdue.
        """
        seconds = entries / self._rate
        if applied != self._applied or self._busy_since is None or self._expected_seconds is None:
            return seconds
        busy = 0.0 if self._was_locked else now - self._busy_since
        return seconds + abs(self._expected_seconds - busy)

    def _first_after(self, sequence: int) -> int:
        return bisect.bisect_right(self._samples, (sequence, math.inf))
