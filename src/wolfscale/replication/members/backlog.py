"""The backlog gives a replica's lag in seconds, and an estimate of the time that it needs to catch up.

The module does no I/O and uses no other machine's clock: a member notes when it learns of each commit.

Ordinary groups are counted, large ones are weighed by their size, and DDL by its time on the leader. Each
kind has its own rate, so that one slow group does not spoil the estimate for those that follow it.

Only the replica can measure these rates, since it sees inside a transaction. The estimate needs about two
seconds to notice large work, and is then usually right within a factor of two.
"""

import bisect
import math
from collections.abc import Callable
from typing import NamedTuple

from wolfscale.replication.log.heavy_groups import HeavyGroup
from wolfscale.replication.members.notice import ApplyRates

USUAL_ENTRIES_PER_SECOND = 2000.0
"""A replica that keeps up is assumed to apply at least this many log entries a second."""
USUAL_BYTES_PER_SECOND = 10e6
"""A replica is assumed to apply large groups at this speed until it has shown its own."""
MIN_SHARE_LEFT = 0.05
"""A group needs at least this share of its time so far, so that its member does not seem to be up to date."""
RATE_SECONDS = 3.0
"""The measured apply rate follows a change within about this time."""
MAX_SAMPLES = 2000
"""Beyond this many samples, every other one is dropped, so that a clone of many hours uses no more memory."""


class _Sample(NamedTuple):
    committed_sequence: int
    at: float


class Estimate(NamedTuple):
    """An estimate says how long a replica needs to catch up, and why.

    Attributes:
        seconds: the time to apply all that is committed.
        slowest_sequence: the GTID sequence number of the heavy group that needs longest; 0 unless heavy
            groups account for most of the time.
    """

    seconds: float
    slowest_sequence: int = 0


class _Rate:
    """A rate is a moving average, whose first measurement replaces the assumed value."""

    def __init__(self, usual: float) -> None:
        self.value = self._usual = usual
        self._measured_seconds = 0.0

    def measure(self, amount: float, seconds: float) -> None:
        earlier = self._measured_seconds * math.exp(-seconds / RATE_SECONDS)
        self._measured_seconds = earlier + seconds
        self.value = (self.value * earlier + amount) / self._measured_seconds

    def forget(self) -> None:
        self.value, self._measured_seconds = max(self.value, self._usual), 0.0


class Backlog:
    """A backlog tracks the event groups that are committed and that one replica has yet to apply.

    Args:
        head_start: returns how long the DDL with a GTID sequence number has been running beside the log.

    Attributes:
        heavy: the heavy groups by GTID sequence number; the caller adds them, and applied ones are dropped.
    """

    def __init__(self, head_start: Callable[[int], float] = lambda _: 0.0) -> None:
        self.heavy: dict[int, HeavyGroup] = {}
        self._head_start = head_start
        self._samples: list[_Sample] = []
        self._groups = _Rate(USUAL_ENTRIES_PER_SECOND)
        self._bytes = _Rate(USUAL_BYTES_PER_SECOND)
        self._applied: int | None = None
        self._goal = 0
        self._busy_since: float | None = None
        self._ends_at: float | None = None  # as the progress within the next group shows
        self._stands = self._was_locked = self._had_stalled = False

    def note_committed(self, now: float, sequence: int) -> None:
        """Note that the cluster has committed up to this GTID sequence number, and no further."""
        if self._samples and sequence < self._samples[-1].committed_sequence:
            return  # a member that has just started does not know everything that was committed
        if len(self._samples) >= MAX_SAMPLES:
            del self._samples[1:-1:2]
        self._samples.append(_Sample(sequence, now))

    def note_applied(self, now: float, applied: int | None, *, locked: bool = False) -> None:
        """Note how far the replica has applied the log.

        Args:
            now: the current time, in seconds.
            applied: the applied GTID sequence number; None while the server is not a replica.
            locked: whether the replica waits for the lock of a session, which a new leader would kill.
        """
        before, self._applied = self._applied, applied
        if applied is None:
            self._busy_since = None
            return
        if applied == before and self._busy_since is not None:
            self._stands = not locked
            if locked:
                self._busy_since, self._ends_at, self._was_locked = now, None, True
            return
        done = [self.heavy.pop(sequence) for sequence in list(self.heavy) if sequence <= applied]
        # After a long group the replica may reach an old goal, and have the next long one before it.
        is_busy = applied < self._goal or bool(done and self.heavy)
        if before is not None and self._busy_since is not None and is_busy:
            self._measure(applied - before, done, now - self._busy_since)
        else:
            self._groups.forget()
            self._bytes.forget()
            self._had_stalled = False
        self._goal = self.committed_sequence
        self._busy_since = now if applied < self._goal else None
        self._ends_at, self._stands, self._was_locked = None, False, False
        del self._samples[: max(0, self._first_after(applied) - 1)]

    def note_progress(self, now: float, group: HeavyGroup, share: float, share_per_second: float) -> None:
        """Note which share of a heavy group the replica has applied, and how fast that share rises."""
        if group.size_bytes:
            self._bytes.forget()
            self._bytes.measure(share_per_second * group.size_bytes, 1.0)
        if self._applied == group.sequence - 1 and share < 1:
            self._ends_at = now + (1 - share) / share_per_second

    def _measure(self, groups: int, heavy: list[HeavyGroup], seconds: float) -> None:
        """Update a rate from a period without idle time, unless DDL, a lock or a single stall slowed it."""
        if groups <= 0 or seconds <= 0 or self._was_locked or any(group.seconds for group in heavy):
            return
        if heavy:
            self._bytes.measure(sum(group.size_bytes for group in heavy), seconds)
            return
        if seconds <= RATE_SECONDS or self._had_stalled:
            self._groups.measure(groups, seconds)
        self._had_stalled = seconds > RATE_SECONDS

    @property
    def committed_sequence(self) -> int:
        """Return the newest GTID sequence number that was noted as committed."""
        return self._samples[-1].committed_sequence if self._samples else 0

    @property
    def rates(self) -> ApplyRates:
        """Return the replica's rates, by which the leader's flow control goes too."""
        return ApplyRates(groups_per_second=self._groups.value, bytes_per_second=self._bytes.value)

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

    def estimate(self, now: float, applied: int, groups: int) -> Estimate:
        """Estimate how long the replica needs for this many groups after the GTID sequence number `applied`.

        A group that is overdue is expected to need as long again as it is overdue.
        """
        stands = applied == self._applied and (self._stands or applied + 1 in self.heavy)
        busy = now - self._busy_since if stands and self._busy_since is not None else 0.0
        needs = {each: self._seconds_for(group) for each, group in self.heavy.items() if each > applied}
        expected = needs.pop(applied + 1, 0.0)
        if stands and self._ends_at is not None:
            expected = self._ends_at - now + busy
        elif expected and self.heavy[applied + 1].seconds:
            expected = max(0.0, expected - max(0.0, self._head_start(applied + 1) - busy))
        for later in (each for each in needs if self.heavy[each].seconds):
            needs[later] = max(0.0, needs[later] - self._head_start(later))
        left = max(abs(expected - busy), MIN_SHARE_LEFT * busy)
        seconds = left + sum(needs.values()) + groups / self._groups.value
        # A replica that is long overdue may have been stopped, which is not the group's fault.
        needs[applied + 1] = min(left, expected)
        slowest = max(needs, key=lambda each: (needs[each], each))  # proxies remember the newest commits
        return Estimate(seconds, slowest if 2 * sum(needs.values()) > seconds else 0)

    def _seconds_for(self, group: HeavyGroup) -> float:
        return group.seconds + group.size_bytes / self._bytes.value

    def _first_after(self, sequence: int) -> int:
        return bisect.bisect_right(self._samples, (sequence, math.inf))
