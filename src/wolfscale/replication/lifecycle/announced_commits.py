"""The leader tells its followers of a commit only when its own MariaDB shows it.

MariaDB finishes a commit after the ACK. A replica that applied it sooner would show a client rows which that
client's next transaction does not find.

Callbacks ask MariaDB about each batch of commits. If a few responses leave a doubt, the task takes over.
"""

from collections.abc import Callable
from contextlib import suppress

import msgspec
import trio

from wolfscale.common.tasks.changes import Changes
from wolfscale.mysql.client import Row
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.polling import Poll
from wolfscale.mysql.results import Rows
from wolfscale.replication.capture.capture import Capture
from wolfscale.replication.capture.groups import CapturedGroup
from wolfscale.replication.log.pace import Pace
from wolfscale.replication.log.positions import CommittedSequence
from wolfscale.replication.mariadb.binlog_files import BinlogPosition
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.primary_position import SHOW_POSITION, EngineCommits
from wolfscale.replication.members.cluster import Cluster

PAUSE_SECONDS = 0.02
"""While nobody waits for a replica, the commits of this long share one query and one message."""
QUICK_TRIES = 3
"""MariaDB is asked this often without a pause, since the first query may overtake the commit."""

RETRY_SECONDS = 0.2

_FINISHING = (
    "SELECT query_id FROM information_schema.processlist WHERE state IN "
    "('Writing to binlog', 'Commit', 'Commit implicit', 'Query end', 'closing tables', 'Unlocking tables') "
    "OR (state = 'starting' AND info RLIKE 'XA[[:space:]]+COMMIT')"
)
"""These statements may have written a group whose rows they have yet to show (MARIADB.md, 39.3)."""


class _Batch(msgspec.Struct, kw_only=True):
    """A batch has the commits up to a log index and a GTID sequence, which are announced together.

    Attributes:
        group: the newest group that was acknowledged when the batch began.
        tries: how many queries the callbacks have sent for it.
        is_in_doubt: whether the callbacks have left it to the task.
    """

    index: int
    sequence: int
    group: CapturedGroup | None
    tries: int = 0
    is_in_doubt: bool = False


class AnnouncedCommits:
    """This class raises the followers' commit index as the primary of one term finishes commits."""

    def __init__(self, cluster: Cluster, database: Database, commits: EngineCommits) -> None:
        self._cluster = cluster
        self._database = database
        self._commits = commits
        self._committed = CommittedSequence(cluster.log)
        self._shown_sequence = self._late_sequence = 0
        self._poll: Poll | None = None
        self._batch: _Batch | None = None
        self._is_next_due = False
        self._doubts = Changes()
        self._acknowledged: Callable[[], CapturedGroup | None] = lambda: None

    def note_non_transactional(self, group: CapturedGroup) -> None:
        """Note an acknowledged non-transactional group, which may show late unless DDL's locks guard it."""
        if not group.is_ddl:
            self._late_sequence = group.gtid.sequence

    async def run(self, capture: Capture) -> None:
        """Announce commits until cancelled. The last limit stays, to be lifted when no client is left."""
        self._acknowledged = lambda: capture.acknowledged_group
        self._cluster.announce_commits(self._cluster.log.commit_index)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._keep_pace)
            nursery.start_soon(self._keep_poll)
            while True:
                while (batch := self._batch) is None or not batch.is_in_doubt:
                    await self._doubts.wait()
                while (group := capture.acknowledged_group) is None or group.gtid.sequence < batch.sequence:
                    await capture.changes.wait()
                await self._wait_shown(group)
                self._advance(batch)

    async def _keep_pace(self) -> None:
        cluster, is_awaited = self._cluster, False
        pace = Pace(cluster.log, lambda: 0.0 if is_awaited else PAUSE_SECONDS)

        def on_notice() -> None:
            nonlocal is_awaited
            is_awaited = any(peer.notice.is_awaited for peer in cluster.peers())
            pace.reconsider()

        def on_hurry() -> None:
            pace.hurry(cluster.last_index)

        with cluster.changes.calling(on_notice), cluster.hurries.calling(on_hurry):
            await pace.run(self._begin_batch)

    async def _keep_poll(self) -> None:
        while True:
            with suppress(ServerError, ConnectionLost):
                async with await self._database.connect() as connection:
                    self._poll = Poll(connection, self._on_position)
                    try:
                        await self._poll.run()
                    finally:
                        self._poll = None
            if self._batch is not None and not self._batch.is_in_doubt:
                self._advance(self._batch)
            await trio.sleep(RETRY_SECONDS)

    def _begin_batch(self) -> bool:
        """Begin a batch now, or else after the current one."""
        self._is_next_due = self._batch is not None
        if self._batch is None:
            index, sequence = self._cluster.log.commit_index, self._committed.value
            self._batch = _Batch(index=index, sequence=sequence, group=self._acknowledged())
            self._advance(self._batch)
        return True

    def _advance(self, batch: _Batch) -> None:
        """Announce the current batch if MariaDB shows it; otherwise ask, or leave it to the task."""
        if batch.sequence <= self._shown_sequence:
            self._batch = None
            self._cluster.announce_commits(batch.index)
            if self._is_next_due:
                self._begin_batch()
        elif self._poll and batch.tries < QUICK_TRIES and self._late_sequence <= self._shown_sequence:
            batch.tries += 1
            self._poll.ask(SHOW_POSITION.encode())
        else:
            batch.is_in_doubt = True
            self._doubts.notify()

    def _on_position(self, rows: Rows) -> None:
        batch = self._batch
        assert batch is not None
        if (group := batch.group) and self._commits.is_proven(rows, group.gtid.sequence, _end_of(group)):
            self._shown_sequence = group.gtid.sequence
        self._advance(batch)

    async def _wait_shown(self, group: CapturedGroup) -> None:
        end, began = _end_of(group), trio.current_time()
        is_late = self._late_sequence > self._shown_sequence
        finishing: set[Row] | None = None
        while True:
            with suppress(ServerError, ConnectionLost):
                if finishing:
                    finishing &= await self._finishing()
                elif await self._commits.includes(group.gtid.sequence, end):
                    finishing = await self._finishing() if is_late else set()
            if finishing == set():
                self._shown_sequence = group.gtid.sequence
                return
            await trio.sleep(min((trio.current_time() - began) / 2, PAUSE_SECONDS))

    async def _finishing(self) -> set[Row]:
        return set((await self._database.query(_FINISHING)).rows)


def _end_of(group: CapturedGroup) -> BinlogPosition:
    return BinlogPosition(file=group.file, offset=group.end_position)
