"""How fast the best follower applies the log, and how long its backlog would take it. Pure.

Work is counted in bytes of events, with a fixed amount more for each group. A follower shows its speed only
while it has a backlog, and only when its position moves: one sample reaches from such a move to the next,
however long that takes.
"""

import math
from bisect import bisect_left, bisect_right
from collections import deque
from dataclasses import dataclass
from operator import attrgetter
from typing import NamedTuple

GROUP_WORK = 1024
"""What a group costs a follower beside its bytes."""
LARGE_WORK = 1 << 18
"""The place of a group of this size is known exactly; that of smaller ones is interpolated."""
MAX_MARKS = 4096

KEEPS_UP_SECONDS = 1.0
"""A follower that has applied all that is older than this may have been idle: notices come once a second."""
MIN_SAMPLE_SECONDS = 0.75
MAX_SAMPLES = 5
STANDSTILL_SECONDS = 2.5
"""A position that has not moved for so long, beyond what the next group explains, is stuck."""
SLOWER_THAN_EXPECTED = 3
"""A large group may take so many times as long as its size suggests."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Follower:
    """The voting replica that has applied the most, by its last notice.

    Attributes:
        applied_sequence: the GTID sequence of the newest group that it has applied.
        blocked: a session's lock keeps it from applying.
    """

    applied_sequence: int
    blocked: bool = False


class _Mark(NamedTuple):
    """The totals up to and including one group."""

    time: float
    sequence: int
    work: int
    not_plain: int


class _Sample(NamedTuple):
    """What the follower applied between two moves of its position, and in what time."""

    work: float
    seconds: float


def _rate_of(sample: _Sample) -> float:
    return sample.work / sample.seconds


_time_of, _sequence_of = attrgetter("time"), attrgetter("sequence")


class WorkHistory:
    """The work that one leader has given to the log, by GTID sequence and by time, in bounded memory.

    Attributes:
        sequence: that of the newest group.
        work: that of all groups.
    """

    def __init__(self, now: float, sequence: int) -> None:
        self.sequence = sequence
        self.work = self._not_plain = 0
        self._marks = [_Mark(now, sequence, 0, 0)]

    def add(self, now: float, sequence: int, work: int, *, plain: bool) -> None:
        """Count the next group."""
        exact = work >= LARGE_WORK or not plain
        if exact:
            self.mark(now)
        self.sequence = sequence
        self.work += work
        self._not_plain += not plain
        if exact:
            self.mark(now)

    def mark(self, now: float) -> None:
        """Remember the totals as they are now; the older half of a full history loses every other mark."""
        marks = self._marks
        if marks[-1].sequence != self.sequence:
            marks.append(_Mark(now, self.sequence, self.work, self._not_plain))
            if len(marks) > MAX_MARKS:
                del marks[1 : MAX_MARKS // 2 : 2]

    def work_up_to(self, sequence: int) -> float:
        """The work up to a group; negative for one of an earlier leader, whose groups count as average."""
        before, after = self._around(sequence)
        if before is after:
            return before.work
        share = (sequence - before.sequence) / (after.sequence - before.sequence)
        return before.work + share * (after.work - before.work)

    def is_plain(self, sequence: int) -> bool:
        """Whether a group is known to be a plain transaction."""
        before, after = self._around(sequence)
        return before.not_plain == after.not_plain

    def sequence_at(self, time: float) -> int:
        """The newest group that was marked by then."""
        return self._marks[max(0, bisect_right(self._marks, time, key=_time_of) - 1)].sequence

    def _around(self, sequence: int) -> tuple[_Mark, _Mark]:
        marks = self._marks
        place = bisect_left(marks, sequence, key=_sequence_of)
        if place == len(marks):
            return marks[-1], marks[-1]
        return (marks[place - 1], marks[place]) if place else (marks[0], marks[-1])


class FollowerSpeed:
    """The best follower's speed, estimated from its positions.

    Attributes:
        apply_rate: the work that it applies in a second; infinite while it keeps up or is stuck, and until
            that is measured.
        backlog_seconds: how long it would take to apply the rest, when its position last moved; 0 likewise.
    """

    def __init__(self, history: WorkHistory) -> None:
        self.apply_rate = math.inf
        self.backlog_seconds = 0.0
        self._history = history
        self._samples: deque[_Sample] = deque(maxlen=MAX_SAMPLES)
        # Where and when the current sample began.
        self._applied, self._since = 0, -math.inf
        self._counts = False

    def observe(self, now: float, follower: Follower | None) -> None:
        """Take in the newest position; None: there is no follower. The history must be marked up to now."""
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
            self._judge_standstill(now)

    def _begin(self, now: float, applied: int) -> None:
        self._applied, self._since, self._counts = applied, now, True

    def _forget(self) -> None:
        self._samples.clear()
        self.apply_rate, self.backlog_seconds = math.inf, 0.0

    def _judge_standstill(self, now: float) -> None:
        """Forget the speed of a follower that is stuck on one statement: slower commits would not help it."""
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
        # Without the slowest, so that one long statement says nothing about the follower's speed.
        if usual := sorted(samples, key=_rate_of)[1:]:
            self.apply_rate = sum(work for work, _ in usual) / sum(seconds for _, seconds in usual)
            self.backlog_seconds = (history.work - done) / self.apply_rate
