"""The pacer names the sessions that wait for the followers, so that others need not.

A group that waits in the capture holds its locks, and all commits behind it. So the writers of large groups
wait earlier, in their proxies and between their transactions. The leader names them by the GTIDs that they
have written. The module does no I/O.
"""

import math
from collections import deque
from collections.abc import Callable
from typing import NamedTuple

from wolfscale.pacing import Pacing
from wolfscale.replication.capture.follower_speed import Follower

LARGE_BYTES = 64 << 10
"""The writer of a smaller group never waits for the followers between its transactions."""
SECONDS_PER_BYTE = 4 / (1 << 20)
"""A writer waits at most this long for each byte of its group, and so not for long behind a larger job."""
MAX_SECONDS = 600.0
"""No group makes its writer wait longer than this, and no backlog delays ALTER statements for longer."""
MAX_RATE = float(4 << 20)
"""A follower is never expected to apply more bytes a second, since a slow DELETE may follow a fast load."""
RATE_SECONDS = 3.0
"""The follower's speed is an average over about this time."""
NEW_JOB_SECONDS = 10.0
"""After this time without a large group to apply, a low speed says nothing about the next one."""
REPORT_SECONDS = 2.0
"""A follower that reports a group within this time may have been idle, and so may be faster than it seems."""
MAX_GROUPS, MAX_NAMED = 1 << 16, 512


class _Group(NamedTuple):
    """A large group covers the bytes from `start` to `end` of all large groups of the term."""

    sequence: int
    start: int
    end: int
    logged_at: float

    @property
    def deadline(self) -> float:
        return self.logged_at + min(MAX_SECONDS, (self.end - self.start) * SECONDS_PER_BYTE)


class Pacer:
    """A pacer follows the large groups that the best follower has yet to apply, during one term as primary.

    Args:
        limit_seconds: the backlog that the best follower may have; if infinite, nobody waits.
        announce: called with each new value of `pacing`.
    """

    def __init__(self, limit_seconds: float, announce: Callable[[Pacing], None]) -> None:
        self.pacing = Pacing()
        self._limit_seconds = limit_seconds
        self._announce = announce
        self._follower: Follower | None = None
        self._backlog: deque[_Group] = deque(maxlen=MAX_GROUPS)
        self._due: list[_Group] = []
        """These groups of the backlog have not reached their deadline."""
        self._bytes = self._long_ddl = 0
        self._rate = MAX_RATE
        self._recent_bytes = self._recent_seconds = 0.0
        self._advanced_at = -math.inf
        self._behind_since = math.inf

    def add(self, now: float, sequence: int, size: int) -> None:
        """Add a large group that is entering the log, or give it its new size."""
        if self._backlog and self._backlog[-1].sequence == sequence:
            self._bytes = self._backlog.pop().start
            self._due = [group for group in self._due if group.sequence != sequence]
        elif not self._backlog and now - self._advanced_at > NEW_JOB_SECONDS:
            self._rate = MAX_RATE
        group = _Group(sequence, self._bytes, self._bytes + size, now)
        self._bytes = group.end
        self._backlog.append(group)
        self._due.append(group)
        self._decide(now)

    def add_ddl(self, now: float, sequence: int, seconds: float) -> None:
        """Add DDL that has taken the leader this long, and for which a follower may need much longer."""
        if seconds > self._limit_seconds:
            self._long_ddl = sequence
            self._decide(now)

    def observe(self, now: float, follower: Follower | None) -> None:
        """Take the best follower's newest report, or None if there is no follower."""
        self._follower, backlog = follower, self._backlog
        applied = follower.applied_sequence if follower is not None else 0
        if backlog and (first := backlog[0]).sequence <= applied:
            while backlog and backlog[0].sequence <= applied:
                last = backlog.popleft()
            if (seconds := now - max(first.logged_at, self._advanced_at)) > 0:
                kept = math.exp((self._advanced_at - now) / RATE_SECONDS)
                self._recent_bytes = kept * self._recent_bytes + last.end - first.start
                self._recent_seconds = kept * self._recent_seconds + seconds
                rate = min(MAX_RATE, self._recent_bytes / self._recent_seconds)
                self._rate = rate if now - first.logged_at > REPORT_SECONDS else max(rate, self._rate)
            self._advanced_at = now
        self._due = [group for group in self._due if group.sequence > applied and now < group.deadline]
        self._decide(now)

    def is_overrun(self, groups: int) -> bool:
        """Return whether more than this many large groups end beyond the limit, by the follower's speed."""
        return len(self._backlog) > groups and self._exceeds_limit(self._backlog[-groups - 1].end)

    def _decide(self, now: float) -> None:
        follower, pacing = self._follower, Pacing()
        # Waiting would not help a follower that a lock stops, and a failover ends that lock.
        if follower is None or follower.blocked or not self._is_behind(now, follower):
            self._behind_since = math.inf
        else:
            self._behind_since = min(self._behind_since, now)
            late = [group for group in self._due if self._is_late(now, group.end)][:MAX_NAMED]
            pacing = Pacing(
                writers=tuple(group.sequence for group in late),
                responses=tuple(group.sequence for group in late if self._is_late(now, group.start)),
                alters=now - self._behind_since < MAX_SECONDS,
            )
        if pacing != self.pacing:
            self.pacing = pacing
            self._announce(pacing)

    def _is_behind(self, now: float, follower: Follower) -> bool:
        return (
            self._is_late(now, self._bytes)
            or follower.applied_sequence < self._long_ddl
            or follower.catch_up_seconds > self._limit_seconds
        )

    def _is_late(self, now: float, offset: int) -> bool:
        """Return whether the follower needs longer than the limit up to a byte, or is overdue."""
        if not self._backlog or offset <= self._backlog[0].start:
            return False
        return self._exceeds_limit(offset) or now - self._backlog[0].logged_at > self._limit_seconds

    def _exceeds_limit(self, offset: int) -> bool:
        return offset - self._backlog[0].start > self._rate * self._limit_seconds
