"""This module estimates how fast the best follower applies the log, and how long its backlog will take.

Work is counted in bytes of events, plus a fixed amount for each group. A follower shows its speed only while
it has a backlog, and only when its position advances. One sample spans the time from one advance to the next,
however long that is. The module does no I/O.
"""

import math
from bisect import bisect_left, bisect_right
from collections import deque
from dataclasses import dataclass
from operator import attrgetter
from typing import NamedTuple

GROUP_WORK = 1024
"""Each group costs a follower this much work in addition to its bytes."""
LARGE_WORK = 1 << 18
"""The work history records a group of at least this size exactly, and interpolates smaller groups."""
MAX_MARKS = 4096

KEEPS_UP_SECONDS = 1.0
"""A follower that has applied all groups older than this may have been idle, as it reports once a second."""
MIN_SAMPLE_SECONDS = 0.75
MAX_SAMPLES = 5
STANDSTILL_SECONDS = 2.5
"""A follower is stuck if its position stands still this much longer than the next group's size explains."""
SLOWER_THAN_EXPECTED = 3
"""A large group may take this many times as long to apply as its size suggests."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Follower:
    """The best follower is the voting replica that has applied the most, according to its last notice.

    Attributes:
        applied_sequence: the GTID sequence of the newest group that the follower has applied.
        blocked: true if a session's lock keeps the follower from applying.
        catch_up_seconds: the follower's own estimate of its backlog.
    """

    applied_sequence: int
    blocked: bool = False
    catch_up_seconds: float = 0.0


class _Mark(NamedTuple):
    """A mark records the work history's totals up to and including one group."""

    time: float
    sequence: int
    work: int
    not_plain: int


class _Sample(NamedTuple):
    """A sample is the work that the follower applied between two advances of its position, and the time."""

    work: float
    seconds: float


def _rate_of(sample: _Sample) -> float:
    return sample.work / sample.seconds


_time_of, _sequence_of = attrgetter("time"), attrgetter("sequence")


class WorkHistory:
    """A work history records, in limited memory, the work that one leader has added to the log.

    The work can be looked up by GTID sequence and by time.

    Attributes:
        sequence: the GTID sequence of the newest group.
        work: the total work of all groups.
    """

    def __init__(self, now: float, sequence: int) -> None:
        self.sequence = sequence
        self.work = self._not_plain = 0
        self._marks = [_Mark(now, sequence, 0, 0)]

    def add(self, now: float, sequence: int, work: int, *, plain: bool) -> None:
        """Add the next group's work to the history."""
        exact = work >= LARGE_WORK or not plain
        if exact:
            self.mark(now)
        self.sequence = sequence
        self.work += work
        self._not_plain += not plain
        if exact:
            self.mark(now)

    def mark(self, now: float) -> None:
        """Record the current totals; a full history drops every other mark of its older half."""
        marks = self._marks
        if marks[-1].sequence != self.sequence:
            marks.append(_Mark(now, self.sequence, self.work, self._not_plain))
            if len(marks) > MAX_MARKS:
                del marks[1 : MAX_MARKS // 2 : 2]

    def work_up_to(self, sequence: int) -> float:
        """Return the total work up to a group.

        The result is negative for a group of an earlier leader, whose groups count as average in size.
        """
        before, after = self._around(sequence)
        if before is after:
            return before.work
        share = (sequence - before.sequence) / (after.sequence - before.sequence)
        return before.work + share * (after.work - before.work)

    def is_plain(self, sequence: int) -> bool:
        """Return whether a group is known to be transactional."""
        before, after = self._around(sequence)
        return before.not_plain == after.not_plain

    def sequence_at(self, time: float) -> int:
        """Return the GTID sequence of the newest group that had been marked at the given time."""
        return self._marks[max(0, bisect_right(self._marks, time, key=_time_of) - 1)].sequence

    def _around(self, sequence: int) -> tuple[_Mark, _Mark]:
        marks = self._marks
        place = bisect_left(marks, sequence, key=_sequence_of)
        if place == len(marks):
            return marks[-1], marks[-1]
        return (marks[place - 1], marks[place]) if place else (marks[0], marks[-1])


class FollowerSpeed:
    """This class estimates the best follower's speed from the positions that the follower reports.

    Attributes:
        apply_rate: the work that the follower applies per second; infinite while it keeps up or is stuck, and
            until the rate is measured.
        backlog_seconds: the time that the follower needed for its backlog when its position last advanced; 0
            while `apply_rate` is infinite.
    """

    def __init__(self, history: WorkHistory) -> None:
        self.apply_rate = math.inf
        self.backlog_seconds = 0.0
        self._history = history
        self._samples: deque[_Sample] = deque(maxlen=MAX_SAMPLES)
        # The current sample began at this position and time.
        self._applied, self._since = 0, -math.inf
        self._counts = False

    def observe(self, now: float, follower: Follower | None) -> None:
        """Update the estimate from the follower's newest position, or from None if there is no follower.

        The history must be marked up to `now`.
        """
        applied = follower.applied_sequence if follower is not None else 0
        if follower is None or follower.blocked or not 0 < self._applied <= applied:
            self._forget()
            self._begin(now, applied)
        elif applied != self._applied:
            if now - self._since >= MIN_SAMPLE_SECONDS:
                self._end_sample(now, applied)
                self._begin(now, applied)
        elif applied >= self._history.sequence:
            self._forget()
            self._begin(now, applied)
        elif now - self._since > STANDSTILL_SECONDS:
            self._check_standstill(now)

    def _begin(self, now: float, applied: int) -> None:
        self._applied, self._since, self._counts = applied, now, True

    def _forget(self) -> None:
        self._samples.clear()
        self.apply_rate, self.backlog_seconds = math.inf, 0.0

    def _check_standstill(self, now: float) -> None:
        """Forget the speed of a follower that is stuck on one statement, since throttling would not help."""
        history, following = self._history, self._applied + 1
        if not history.is_plain(following):
            # The time that DDL takes has nothing to do with its size, or with the transactions around it.
            self._counts = False
            self._forget()
            return
        fastest = max(map(_rate_of, self._samples), default=math.inf)
        expected = (history.work_up_to(following) - history.work_up_to(self._applied)) / fastest
        if now - self._since > STANDSTILL_SECONDS + SLOWER_THAN_EXPECTED * expected:
            self._forget()

    def _end_sample(self, now: float, applied: int) -> None:
        history, samples = self._history, self._samples
        done = history.work_up_to(applied)
        if applied >= history.sequence_at(now - KEEPS_UP_SECONDS):
            if samples:
                samples.popleft()
            self.apply_rate, self.backlog_seconds = math.inf, 0.0
            return
        if self._counts and (work := done - history.work_up_to(self._applied)) > 0:
            samples.append(_Sample(work, now - self._since))
        # The slowest sample is left out, so that one long statement does not distort the follower's speed.
        if usual := sorted(samples, key=_rate_of)[1:]:
            self.apply_rate = sum(work for work, _ in usual) / sum(seconds for _, seconds in usual)
            self.backlog_seconds = (history.work - done) / self.apply_rate
