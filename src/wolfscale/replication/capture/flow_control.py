"""Flow control limits the rate at which groups enter the log while no follower keeps up.

A failover lasts as long as the successor needs to apply its backlog. When the best follower's backlog exceeds
the limit, the leader's rate is reduced to that follower's rate or below, but never below half of it. So
writers never stop. A follower that is stuck on one statement has no known speed, and throttles nobody.

This slows all writers alike, so it is the second resort: first `throttler` makes those of large groups wait.

Groups wait before they are proposed, not before their ACK. MariaDB releases all commits of a group commit
together, so late ACKs would let one transaction of each writer into the log at once, however many writers
there are. Followers would also show rows for seconds before the leader shows them.

This module does no I/O.
"""

import math
import time
from collections.abc import Awaitable, Callable, Collection
from typing import Protocol

import trio

from wolfscale.common.orders.throttled_sessions import ThrottledSessions
from wolfscale.mysql.binlog.events import is_statement
from wolfscale.mysql.binlog.groups import GroupSlice
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.binlog.primary_dump import Checkpoint
from wolfscale.mysql.binlog.rows import main_table
from wolfscale.mysql.binlog.two_phase_alter import is_start_alter
from wolfscale.replication.capture.groups import CaptureStatistics
from wolfscale.replication.capture.throttler import Throttler
from wolfscale.replication.capture.work_history import GROUP_WORK, LARGE_BYTES, WorkHistory
from wolfscale.replication.members.notice import MemberFacts

POLL_SECONDS = 0.1
"""Flow control polls the follower's position this often while groups arrive."""
AIM = 0.8
"""When the backlog is this share of its limit, the leader goes exactly as fast as the follower."""
MIN_SHARE = 0.5
"""The leader's rate is never less than this share of the follower's rate."""
MIN_RATE = 16 * GROUP_WORK
"""The leader's rate is never less than this much work per second: about ten small transactions."""
SLOWER_PER_SECOND, FASTER_PER_SECOND = 4.0, 2.0
"""The leader's rate falls and rises by at most these factors per second."""
UNUSED_SECONDS = 3.0
"""A rate limit that has delayed no group for this long is lifted, unless the follower is still behind."""
BURST_SECONDS = 0.05
"""Flow control saves up at most this much unused time, so that timers need not be exact."""
LONG_WAIT_SECONDS = 1.0
"""One large group delays the next group for at most this long.

The limit doubles with each large group that the follower has yet to apply. So a single large group stops no
writer, and a stream of them is still throttled.
"""
STANDSTILL_SECONDS, SLOWER_THAN_EXPECTED = 2.5, 3
"""A follower is stuck after this time at one group, plus this multiple of what the group's size explains."""
PACED_GROUPS = 4
"""This many large groups beyond the limit delay no others, since their writers should be waiting."""
Piece = GroupSlice | Checkpoint

MIN_WAIT_SECONDS = 0.005
"""Groups that are due within this time are proposed together."""


class FlowControl:
    """Flow control decides how long the capture's next group must wait, during one term as primary.

    Args:
        limit_seconds: returns the backlog that the best follower may have; infinity throttles no commit.
        best_follower: returns the follower that has applied the most, or None if no voter is a replica.
        now: the current time, on the clock that all later calls use.
        sequence: the GTID sequence of the log's newest group.
        announce: tells the proxies which sessions wait for the followers.

    Attributes:
        rate: the work that may enter the log per second; infinite while commits are not throttled.
        throttler: names those sessions.
    """

    def __init__(
        self,
        limit_seconds: Callable[[], float],
        best_follower: Callable[[], MemberFacts | None],
        *,
        now: float,
        sequence: int,
        announce: Callable[[ThrottledSessions], None] = lambda _throttled: None,
    ) -> None:
        self.rate = math.inf
        self._history = WorkHistory(sequence)
        self.throttler = Throttler(limit_seconds(), self._history, announce)
        self._limit_seconds = limit_seconds()
        self._configured_limit = limit_seconds
        self._has_ended = False
        self._best_follower = best_follower
        # These describe the follower when its position last advanced.
        self._applied, self._apply_rate, self._backlog_seconds = 0, math.inf, 0.0
        self._stuck_at = self._behind_since = math.inf
        self._polled_at = self._waited_at = self._free_at = self._advanced_at = now
        self._large: list[int] = []  # the sequences of groups whose wait was cut short

    def poll(self, now: float) -> bool:
        """Update the throttler while no group arrives, and return whether it needs that again."""
        follower = self._best_follower()
        self._observe(now, follower)
        is_applying = follower is not None and follower.applied_sequence < self._history.sequence
        return is_applying or self.throttler.throttled != ThrottledSessions()

    def wait_seconds(self, now: float) -> float:
        """Return how long the next group must wait before the next check, or 0 if it may enter the log."""
        if now - self._polled_at >= POLL_SECONDS:
            self._look(now)
        if now >= self._free_at:
            return 0.0
        self._waited_at = now
        return min(self._free_at - now, POLL_SECONDS)

    def note_size(self, now: float, sequence: int, size: int, table: str) -> None:
        """Note a group's size so far, so that the proxies hear of a large one before its commit."""
        if size >= LARGE_BYTES and sequence > self._history.sequence:
            self.throttler.add(now, sequence, size, table)

    def count(self, now: float, sequence: int, size: int, table: str) -> None:
        """Count a group of `size` bytes that has entered the log."""
        if sequence <= self._history.sequence:
            return  # the primary resent the group after a reconnect
        self.note_size(now, sequence, size, table)
        self._history.add(sequence, size)
        if self.rate == math.inf:
            return
        seconds, longest = (size + GROUP_WORK) / self.rate, LONG_WAIT_SECONDS * 2 ** len(self._large)
        if seconds > longest:
            self._large.append(sequence)
        if size < LARGE_BYTES or self.throttler.is_overrun(PACED_GROUPS):
            self._free_at = max(self._free_at, now - BURST_SECONDS) + min(seconds, longest)

    def end(self) -> None:
        """Stop throttling for good, because writers are waiting for a planned leadership transfer."""
        self.rate, self._limit_seconds, self._free_at = math.inf, math.inf, -math.inf
        self._has_ended = True

    def _observe(self, now: float, follower: MemberFacts | None) -> None:
        if not self._has_ended:
            self._limit_seconds = self.throttler.limit_seconds = self._configured_limit()
        self.throttler.observe(now, follower)

    def _look(self, now: float) -> None:
        elapsed, self._polled_at = now - self._polled_at, now
        follower = self._best_follower()
        self._history.mark()
        self._weigh_backlog(now, follower)
        self._observe(now, follower)
        behind = self._backlog_seconds > self._limit_seconds
        self._behind_since = min(self._behind_since, now) if behind else math.inf
        if self.rate == math.inf:
            # A second notice must confirm the backlog, since a short stall makes a follower seem slow.
            if self._advanced_at > self._behind_since:
                self.rate = SLOWER_PER_SECOND * self._wanted_rate()
                self._waited_at = now
            return
        if follower is None or (not behind and now - self._waited_at > UNUSED_SECONDS):
            self.rate, self._free_at, self._large = math.inf, now, []
            return
        self._large = [sequence for sequence in self._large if sequence > follower.applied_sequence]
        if not self._backlog_seconds:
            self._free_at = min(self._free_at, now + LONG_WAIT_SECONDS)
        steps = min(elapsed, UNUSED_SECONDS)
        slowest, fastest = self.rate / SLOWER_PER_SECOND**steps, self.rate * FASTER_PER_SECOND**steps
        self.rate = min(max(self._wanted_rate(), slowest), fastest)

    def _weigh_backlog(self, now: float, follower: MemberFacts | None) -> None:
        if follower is not None and follower.applied_sequence != self._applied:
            history, self._applied, self._advanced_at = self._history, follower.applied_sequence, now
            self._apply_rate, done = history.apply_rate(follower), history.up_to(self._applied).work
            self._backlog_seconds = (history.work - done) / self._apply_rate
            expected = (history.up_to(self._applied + 1).work - done) / self._apply_rate
            self._stuck_at = now + STANDSTILL_SECONDS + SLOWER_THAN_EXPECTED * expected
        elif follower is None or follower.lock or now > self._stuck_at:
            self._backlog_seconds = 0.0

    def _wanted_rate(self) -> float:
        if not self._backlog_seconds:
            return math.inf
        share = max(MIN_SHARE, (AIM * self._limit_seconds / self._backlog_seconds) ** 2)
        return max(MIN_RATE, share * self._apply_rate)


class Sequences(Protocol):
    """The capture learns through this protocol how far the primary's sequences have come."""

    @property
    def names(self) -> Collection[object]:
        """Return what may be a sequence; while there is nothing, `read` is not needed."""

    async def read(self) -> None:
        """Read the sequences; query errors propagate."""

    def events_before(self, first: GroupSlice) -> bytes:
        """Return the events that precede the group with this first slice in the log, if any."""


def _begins_group(piece: Piece) -> bool:
    return isinstance(piece, GroupSlice) and piece.number == 0


class Gate:
    """A gate holds back one dump's slices until flow control lets them into the log.

    A group waits only before its first slice, because followers apply whole groups. The last slice of a
    statement also waits for `sync`, so that the primary's files keep whatever DDL the log has. If the primary
    has sequences, the groups that have arrived wait until these are read.

    Attributes:
        read_at: the time at which the pieces were read, by `time.perf_counter`.
    """

    def __init__(
        self,
        flow_control: FlowControl | None,
        statistics: CaptureStatistics,
        sync: Callable[[], Awaitable[None]] | None = None,
        sequences: Sequences | None = None,
    ) -> None:
        self.read_at = 0.0
        self._sequences = sequences
        self._unread: Sequences | None = None
        self._flow_control = flow_control
        self._statistics = statistics
        self._sync = sync
        self._unsynced: Gtid | None = None
        self._synced: Gtid | None = None
        self._pieces: list[Piece] = []
        self._group_bytes = 0
        self._table = ""
        self._wait_seconds = 0.0

    @property
    def holds(self) -> bool:
        """Return whether the gate is holding back any pieces."""
        return bool(self._pieces)

    def put(self, pieces: list[Piece]) -> None:
        """Add the pieces that were just read from the primary."""
        self._pieces += pieces
        self.read_at = time.perf_counter()
        # A group is in the binlog as a whole before its first slice is sent.
        if (sequences := self._sequences) and sequences.names and any(map(_begins_group, pieces)):
            self._unread = sequences

    def take(self) -> list[Piece]:
        """Remove and return the pieces that may be proposed now."""
        pieces, passed = self._pieces, 0 if self._unread else self._pass()
        self._pieces = pieces[passed:]
        return pieces[:passed]

    async def wait(self) -> None:
        """Wait until it is worth calling `take` again; errors of `sync` and of sequences propagate."""
        if self._unread:
            await self._unread.read()
            self._unread = None
            return
        if self._sync is not None and self._unsynced != self._synced:
            await self._sync()
            self._synced = self._unsynced
            return
        began = trio.current_time()
        await trio.sleep(max(self._wait_seconds, MIN_WAIT_SECONDS))
        self._statistics.held_seconds += trio.current_time() - began

    def _needs_sync(self, last: GroupSlice) -> bool:
        if self._sync is None or not is_statement(last.flags2) or last.gtid == self._synced:
            return False
        # A START ALTER has changed nothing, and its COMMIT ALTER waits for a sync of its own.
        return last.number > 0 or not is_start_alter([last.data])

    def _pass(self) -> int:
        """Count the groups that may pass the gate now, and return the number of pieces that pass."""
        flow_control = self._flow_control
        if flow_control is not None:
            now = trio.current_time()
            for place, piece in enumerate(self._pieces):
                if isinstance(piece, Checkpoint):
                    continue
                if piece.end is not None and not piece.end.transactional and self._needs_sync(piece):
                    self._unsynced = piece.gtid
                    return place
                if piece.number == 0:
                    self._group_bytes, self._wait_seconds = 0, flow_control.wait_seconds(now)
                    if self._wait_seconds:
                        return place
                    self._table = main_table(piece.data) if len(piece.data) >= LARGE_BYTES else ""
                self._group_bytes += len(piece.data)
                if piece.end is not None:
                    flow_control.count(now, piece.gtid.sequence, self._group_bytes, self._table)
                else:
                    flow_control.note_size(now, piece.gtid.sequence, self._group_bytes, self._table)
        return len(self._pieces)
