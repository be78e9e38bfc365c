"""Feeds a member's `Backlog` from the log, the peers' notices and the server's position."""

import functools
import time
from collections.abc import Callable

import trio

from wolfscale.replication.lifecycle.context import DatabaseContext
from wolfscale.replication.log.gtid_position import parse_position
from wolfscale.replication.log.positions import CommittedSequence, seconds_on_leader
from wolfscale.replication.members.backlog import Applied, Backlog


class ReplicaLag:
    """The lag of the MariaDB beside the node.

    Args:
        context: the database's.
        committed: the newest group of this node's log.
        applied_sequence: tells how far the server is; None while it is no replica.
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
        self._backlog = Backlog(functools.partial(seconds_on_leader, context.cluster.log))
        record = context.records.current
        if (settled := parse_position(record.settled.gtid)) is not None and record.settled_at:
            away = max(0.0, time.time() - record.settled_at)
            self._backlog.note_committed(trio.current_time() - away, settled.sequence)

    def measure(self) -> None:
        """Take a sample; one is due about every second."""
        cluster, now = self._context.cluster, trio.current_time()
        # The log of a member that was away is behind too. One that hears nobody learns of no commit.
        told = [peer.notice.committed_sequence for peer in cluster.peers()]
        if told or cluster.is_leader:
            self._backlog.note_committed(now, max([self._committed.value, *told]))
        self._backlog.note_applied(now, self._applied(), locked=self._context.held_up.lasts)

    def seconds(self) -> tuple[float | None, float | None]:
        """Return the lag, and the time that the server needs to catch up; None while it is no replica."""
        applied, now = self._applied(), trio.current_time()
        if applied is None:
            return None, None
        groups = max(self._committed.value, self._backlog.committed_sequence) - applied.sequence
        if groups <= 0:
            return 0.0, 0.0
        entries = max(groups, self._context.cluster.log.commit_index - applied.log_index)
        return (
            round(self._backlog.lag_seconds(now, applied.sequence), 3),
            round(self._backlog.catch_up_seconds(now, applied, entries), 3),
        )

    def _applied(self) -> Applied | None:
        sequence, log = self._applied_sequence(), self._context.cluster.log
        if sequence is None:
            return None
        return Applied(sequence, log.find_sequence(sequence) or log.first_index)
