"""Measures how far a replica is behind in seconds, and estimates how long it would take to catch up. Pure.

No clock of another machine is used: a member notes when it learns of each commit.
"""

import bisect
import math
from collections.abc import Callable
from typing import NamedTuple

USUAL_ENTRIES_PER_SECOND = 2000.0
"""A replica that keeps up is taken to apply at least so many entries of the log."""
RATE_SECONDS = 3.0
"""The measured rate follows a change within about this time."""
MAX_SAMPLES = 2000
"""Beyond this number every other sample is dropped, so that a clone of many hours needs no more memory."""


class _Sample(NamedTuple):
    committed_sequence: int
    at: float


class Applied(NamedTuple):
    """The newest group that a replica has applied.

    Attributes:
        sequence: its GTID sequence.
        log_index: its place in the log, where a large group has an entry for each MiB.
    """

    sequence: int
    log_index: int


class Backlog:
    """The groups that are committed and that one replica has yet to apply.

    Args:
        seconds_on_leader: tells how long the DDL of a GTID sequence ran on the leader; 0 for other groups.
    """

    def __init__(self, seconds_on_leader: Callable[[int], float]) -> None:
        self._seconds_on_leader = seconds_on_leader
        self._samples: list[_Sample] = []
        self._rate = USUAL_ENTRIES_PER_SECOND
        self._measured_seconds = 0.0  # the weight of `_rate`: none while it is only assumed
        self._applied: Applied | None = None
        self._goal = 0
        self._busy_since: float | None = None
        self._expected_seconds: float | None = None
        self._was_locked = False

    def note_committed(self, now: float, sequence: int) -> None:
        """Note that the cluster has committed up to this sequence, and no further."""
        if self._samples and sequence < self._samples[-1].committed_sequence:
            return  # a member that has just started does not know all that was committed
        if len(self._samples) >= MAX_SAMPLES:
            del self._samples[1:-1:2]
        self._samples.append(_Sample(sequence, now))

    def note_applied(self, now: float, applied: Applied | None, *, locked: bool = False) -> None:
        """Note how far the replica is.

        Args:
            now: the time, in seconds.
            applied: None while the server is no replica.
            locked: whether it waits for a session's lock, which a new leader would end.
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
        """Take a time in which the replica was never idle into the rate, unless DDL or a lock explains it."""
        if entries > 0 and seconds > 0 and not (self._expected_seconds or self._was_locked):
            earlier = self._measured_seconds * math.exp(-seconds / RATE_SECONDS)
            self._measured_seconds = earlier + seconds
            self._rate = (self._rate * earlier + entries) / self._measured_seconds

    @property
    def committed_sequence(self) -> int:
        """The newest GTID sequence that was noted as committed."""
        return self._samples[-1].committed_sequence if self._samples else 0

    def lag_seconds(self, now: float, applied_sequence: int) -> float:
        """Return how long ago the oldest group was committed that follows this sequence."""
        place = self._first_after(applied_sequence)
        if place == len(self._samples):
            return 0.0
        later, earlier = self._samples[place], self._samples[max(0, place - 1)]
        # Two samples may be hours apart, when the member was away: the commits are spread evenly in between.
        between = later.committed_sequence - earlier.committed_sequence
        share = (later.committed_sequence - applied_sequence - 1) / between if between else 0.0
        return max(0.0, now - later.at + share * (later.at - earlier.at))

    def catch_up_seconds(self, now: float, applied: Applied, entries: int) -> float:
        """Return how long the replica would take for so many entries that follow what it has applied.

        DDL takes as long as it took on the leader. Whatever takes longer than expected is overdue by as much
        again.
        """
        seconds = entries / self._rate
        if applied != self._applied or self._busy_since is None or self._expected_seconds is None:
            return seconds
        busy = 0.0 if self._was_locked else now - self._busy_since
        return seconds + abs(self._expected_seconds - busy)

    def _first_after(self, sequence: int) -> int:
        return bisect.bisect_right(self._samples, (sequence, math.inf))
