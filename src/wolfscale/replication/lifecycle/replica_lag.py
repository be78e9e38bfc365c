"""The node tells the backlog what is committed, which groups are heavy, and how far the replica is."""

import time
from collections import deque
from collections.abc import Callable
from contextlib import suppress

import trio

from wolfscale.common.tasks.timers import sleep_aligned
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.replication.alters.alter_pace import AlterPace
from wolfscale.replication.lifecycle.context import DatabaseContext
from wolfscale.replication.log.gtid_position import parse_position
from wolfscale.replication.log.heavy_groups import HeavyGroup, estimated_rows, heavy_groups
from wolfscale.replication.log.positions import CommittedSequence
from wolfscale.replication.mariadb.replica.applied_rows import RowCounters, row_counters
from wolfscale.replication.members.backlog import Backlog, Estimate
from wolfscale.replication.members.cluster import primary_of

POLL_SECONDS = 0.5
RATE_POLLS = 240
"""The speed within a transaction is the average over the newer half of at most this many polls."""
SEARCH_SECONDS = 0.02
"""Each poll searches the log for heavy groups for at most about this long."""
MAX_HEAVY_GROUPS = 2000


class ReplicaLag:
    """The node measures here how far its MariaDB lags behind the committed log.

    Args:
        context: the database's shared context.
        committed: the newest committed group of this node's log.
        applied_sequence: returns the server's applied GTID sequence number, or None while it is not a
            replica.
    """

    def __init__(
        self,
        context: DatabaseContext,
        committed: CommittedSequence,
        applied_sequence: Callable[[], int | None],
    ) -> None:
        self._context = context
        self._committed = committed
        self._applied_sequence = applied_sequence
        self.backlog = Backlog(self._head_start)
        self._next_index = 0
        self._counters: deque[RowCounters] = deque(maxlen=RATE_POLLS)
        self._alter_pace = AlterPace()
        self._rows: dict[int, float] = {}
        record = context.records.current
        if (settled := parse_position(record.settled.gtid)) is not None and record.settled_at:
            away = max(0.0, time.time() - record.settled_at)
            self.backlog.note_committed(trio.current_time() - away, settled.sequence)

    def measure(self) -> None:
        """Sample the committed and applied positions; call this about once a second."""
        cluster, now = self._context.cluster, trio.current_time()
        # A member that was down has an outdated log too. A member without peers learns of no commit.
        reported = [peer.notice.committed_sequence for peer in cluster.peers()]
        if reported or cluster.is_leader:
            self.backlog.note_committed(now, max([self._committed.value, *reported]))
        self.backlog.note_applied(now, self._applied_sequence(), locked=self._context.held_up.lasts)
        if (primary := primary_of(cluster)) is not None:
            self._alter_pace.note_leader(primary.notice)

    def seconds(self) -> tuple[float | None, Estimate | None]:
        """Return the lag and the estimated time to catch up, both None unless the server is a replica."""
        applied, now = self._applied_sequence(), trio.current_time()
        if applied is None:
            return None, None
        groups = max(self._committed.value, self.backlog.committed_sequence) - applied
        if groups <= 0:
            return 0.0, Estimate(0.0)
        return round(self.backlog.lag_seconds(now, applied), 3), self.backlog.estimate(now, applied, groups)

    async def run(self) -> None:
        """Find the heavy groups of a replica that lags, and follow its progress in them, until cancelled."""
        self._next_index = 0
        while True:
            goal = self._committed.value
            is_idle = self._applied_sequence() in (None, goal)
            await sleep_aligned(2 * POLL_SECONDS if is_idle else POLL_SECONDS)
            applied = self._applied_sequence()
            if applied is None or applied >= goal:
                continue
            await self._search(applied)
            group = self.backlog.heavy.get(applied + 1)
            if group is None or self._context.held_up.lasts:
                self._counters.clear()
            elif group.size_bytes:
                with suppress(ServerError, ConnectionLost):  # the role's other tasks deal with failures
                    await self._follow_rows(group)
            elif progress := self._alter_pace.progress(group, self._context.schema_changes.notice()):
                self.backlog.note_progress(trio.current_time(), group, *progress)

    async def _search(self, applied: int) -> None:
        log, heavy = self._context.cluster.log, self.backlog.heavy
        after, last = log.find_sequence(applied) or 0, log.find_sequence(self._committed.value) or 0
        deadline = trio.current_time() + SEARCH_SECONDS
        while len(heavy) < MAX_HEAVY_GROUPS and trio.current_time() < deadline:
            if (first := max(self._next_index, after + 1, log.first_index)) > last:
                return
            found, self._next_index = heavy_groups(log, first, last)
            heavy.update((group.sequence, group) for group in found)
            await trio.lowlevel.checkpoint()

    async def _follow_rows(self, group: HeavyGroup) -> None:
        counters, earlier = await row_counters(self._context.database.query), self._counters
        if counters is None:
            return
        if earlier and earlier[-1].transaction != counters.transaction:
            earlier.clear()
        if (
            earlier
            and counters.since(earlier[-1])
            and (progress := counters.since(earlier[len(earlier) // 2]))
        ):
            if group.sequence not in self._rows:
                self._rows = {group.sequence: estimated_rows(self._context.cluster.log, group)}
            if total := self._rows[group.sequence]:
                rows, rows_per_second = progress
                self.backlog.note_progress(counters.at, group, rows / total, rows_per_second / total)
        earlier.append(counters)

    def _head_start(self, sequence: int) -> float:
        alters = self._context.binlog_server.gate.alters
        return alters.seconds_before(sequence) if alters is not None else 0.0
