"""The throttler names the sessions and statements that wait for the followers, so that others need not.

A group that waits in the capture holds its locks, and all commits behind it. So the writers of large groups
wait earlier, in their proxies and between their transactions. The leader names them by the GTIDs that they
have written. The large groups of one table are a job, whichever connections and nodes they came through, and
only a job that has more than its share of the backlog is named. The module does no I/O.

The binlog says what is large, and not the statement, since it has the rows of triggers and procedures too. It
names no account, and a job often shares its account with the application, so a job is known by its table. A
single job's share is a half, each of two jobs has a third, and so on. So a job that changes tables is held
too, while an upload waits neither for DDL nor for a job on another table. A job that changes connections has
no next transaction to delay, so a commit that joins a backlog all the same waits for its response.
"""

import math
from collections import Counter, deque
from collections.abc import Callable
from typing import NamedTuple

from wolfscale.common.orders.throttled_sessions import ThrottledSessions
from wolfscale.replication.capture.work_history import WorkHistory
from wolfscale.replication.members.notice import MemberFacts

SECONDS_PER_BYTE = 4 / (1 << 20)
"""A writer waits at most this long for each byte of its group, and so not for long behind a larger job."""
MAX_SECONDS = 600.0
"""No group makes its writer wait longer than this, and no backlog delays ALTER statements for longer."""
MAX_RATE = float(4 << 20)
"""A follower is never expected to apply more bytes a second, since a slow DELETE may follow a fast load."""
NEW_JOB_SECONDS = 10.0
"""A low rate counts for this long, since a follower that has caught up with a waiting job forgets it."""
MAX_GROUPS, MAX_NAMED = 1 << 16, 512
MAX_UNCHECKPOINTED = 50
"""The follower may lag by this many non-transactional groups, which it applies serially and with syncs."""
REPORT_ENTRIES = MAX_UNCHECKPOINTED // 5
"""A follower reports its checkpoint after this many log entries, so one that keeps up never seems to lag."""
MAX_DDL_WAIT_SECONDS = 3.0
"""`ThrottledSessions.ddl` delays no statement longer than this, because a follower may apply one that takes
hours.
"""
REPAIR_PAUSE_SECONDS = 0.2
"""Each DDL statement is followed by this pause while a repair applies DDL; concurrent pauses add up."""


class _Group(NamedTuple):
    """A large group begins at the work `start` of the history."""

    sequence: int
    table: str
    start: int
    size: int
    deadline: float


class Throttler:
    """A throttler follows the large groups and the DDL that the best follower has yet to apply, during one
    term.

    Args:
        limit_seconds: the backlog that the best follower may have; if infinite, only `ThrottledSessions.ddl`
            is set.
        history: the work in the log.
        announce: called with each new value of `throttled`.
    """

    def __init__(
        self, limit_seconds: float, history: WorkHistory, announce: Callable[[ThrottledSessions], None]
    ) -> None:
        self.throttled = ThrottledSessions()
        self.limit_seconds = limit_seconds
        self._history = history
        self._announce = announce
        self._follower: MemberFacts | None = None
        self._backlog: deque[_Group] = deque()
        self._due: dict[int, _Group] = {}
        """These groups of the backlog have not reached their deadline."""
        self._job_bytes: Counter[str] = Counter()
        self._window = self._reach = math.inf
        """Within the limit, the follower applies this much work, and gets this far in the history."""
        self._long_ddl = 0
        self._uncheckpointed: deque[int] = deque(maxlen=MAX_UNCHECKPOINTED)
        self._slow_until = self._paused_until = -math.inf
        self._behind_since = math.inf

    def add(self, now: float, sequence: int, size: int, table: str) -> None:
        """Add a large group that the history will get next, or give it its new size."""
        if self._backlog and self._backlog[-1].sequence == sequence:
            self._forget(self._backlog.pop())
        deadline = now + min(MAX_SECONDS, size * SECONDS_PER_BYTE)
        self._due[sequence] = group = _Group(sequence, table, self._history.work, size, deadline)
        self._backlog.append(group)
        self._job_bytes[table] += size
        self._decide(now)

    def add_ddl(self, sequence: int, seconds: float) -> None:
        """Add DDL that has taken the leader this long, and for which a follower may need much longer."""
        self._history.heavy_ddl = sequence
        if seconds > self.limit_seconds:
            self._long_ddl = sequence

    def add_non_transactional(self, now: float, index: int, *, delays_repair: bool) -> None:
        """Add the non-transactional group at a log index.

        A member under repair must reach the leader's position, and gains no ground at a follower's speed.
        """
        self._uncheckpointed.append(index)
        if delays_repair:
            paused_until = max(self._paused_until, now) + REPAIR_PAUSE_SECONDS
            self._paused_until = min(paused_until, now + MAX_DDL_WAIT_SECONDS)
        self._decide(now)

    def observe(self, now: float, follower: MemberFacts | None) -> None:
        """Take the best follower's newest notice, or None if there is no follower."""
        self._follower, backlog = follower, self._backlog
        applied = follower.applied_sequence if follower is not None else 0
        while backlog and (backlog[0].sequence <= applied or len(backlog) > MAX_GROUPS):
            self._forget(backlog.popleft())
        self._due = {sequence: group for sequence, group in self._due.items() if now < group.deadline}
        if follower is not None:
            if backlog and (rate := self._history.apply_rate(follower)) < MAX_RATE:
                self._window, self._slow_until = rate * self.limit_seconds, now + NEW_JOB_SECONDS
            elif now > self._slow_until:
                self._window = MAX_RATE * self.limit_seconds
            self._reach = self._history.up_to(applied).work + self._window
        self._decide(now)

    def is_overrun(self, groups: int) -> bool:
        """Return whether more than this many large groups end beyond the limit, by the follower's speed."""
        return len(self._backlog) > groups and self._is_late(self._backlog[-groups - 1])

    def _forget(self, group: _Group) -> None:
        self._due.pop(group.sequence, None)
        self._job_bytes[group.table] -= group.size
        if not self._job_bytes[group.table]:
            del self._job_bytes[group.table]

    def _decide(self, now: float) -> None:
        follower, named, is_behind = self._follower, [], False
        # Waiting would not help a follower that a lock stops, and a failover ends that lock.
        if follower is not None and follower.lock is None:
            share = self._window / (len(self._job_bytes) + 1)  # all small groups count as one more job
            late = filter(self._is_late, self._due.values())
            named = [group for group in late if self._job_bytes[group.table] > share][:MAX_NAMED]
            is_behind = (
                bool(named)
                or follower.applied_sequence < self._long_ddl
                or (follower.catch_up_seconds or 0.0) > self.limit_seconds
            )
        self._behind_since = min(self._behind_since, now) if is_behind else math.inf
        oldest = self._uncheckpointed[0] if len(self._uncheckpointed) == MAX_UNCHECKPOINTED else 0
        throttled = ThrottledSessions(
            writers=tuple(group.sequence for group in named),
            responses=tuple(group.sequence for group in named if group.start > self._reach),
            alters=is_behind and now - self._behind_since < MAX_SECONDS,
            ddl=now < self._paused_until or (follower is not None and follower.settled_index < oldest),
        )
        if throttled != self.throttled:
            self.throttled = throttled
            self._announce(throttled)

    def _is_late(self, group: _Group) -> bool:
        return group.start + group.size > self._reach
