"""The leader tells its followers of a commit only when its own MariaDB shows it.

MariaDB finishes a commit after the ACK. A replica that applied it sooner would show a client rows which that
client's next transaction does not find.
"""

from contextlib import suppress

import trio

from wolfscale.mysql.client import Row
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.replication.capture.capture import Capture
from wolfscale.replication.capture.groups import CapturedGroup
from wolfscale.replication.log.positions import CommittedSequence
from wolfscale.replication.mariadb.binlog_files import BinlogPosition
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.primary_position import EngineCommits
from wolfscale.replication.members.cluster import Cluster

PAUSE_SECONDS = 0.02
"""While nobody waits for a replica, the commits of this long share one query and one message."""
_FINISHING = (
    "SELECT query_id FROM information_schema.processlist WHERE state IN "
    "('Writing to binlog', 'Commit', 'Commit implicit', 'Query end', 'closing tables', 'Unlocking tables') "
    "OR (state = 'starting' AND info RLIKE 'XA[[:space:]]+COMMIT')"
)
"""These statements may have written a group whose rows they have yet to show (MARIADB.md, 39.3)."""


class AnnouncedCommits:
    """This class raises the followers' commit index as the primary of one term finishes commits."""

    def __init__(self, cluster: Cluster, database: Database, commits: EngineCommits) -> None:
        self._cluster = cluster
        self._database = database
        self._commits = commits
        self._shown_sequence = self._late_sequence = 0

    def note_not_plain(self, group: CapturedGroup) -> None:
        """Note an acknowledged non-transactional group, which may show late unless DDL's locks guard it."""
        if not group.is_ddl:
            self._late_sequence = group.gtid.sequence

    async def run(self, capture: Capture) -> None:
        """Announce commits until cancelled. The last limit stays, to be lifted when no client is left."""
        cluster, log = self._cluster, self._cluster.log
        committed, index = CommittedSequence(log), log.commit_index
        is_awaited, pause = False, trio.CancelScope()

        def on_notice() -> None:
            nonlocal is_awaited
            if is_awaited := any(peer.notice.is_awaited for peer in cluster.peers()):
                pause.cancel()

        with cluster.changes.calling(on_notice):
            while True:
                cluster.announce_commits(index)
                if not is_awaited:
                    with trio.move_on_after(PAUSE_SECONDS) as pause:
                        await trio.sleep_forever()
                while log.commit_index == index:
                    await log.changes.wait()
                index, sequence = log.commit_index, committed.value
                while (group := capture.acknowledged_group) is None or group.gtid.sequence < sequence:
                    await capture.changes.wait()
                if sequence > self._shown_sequence:
                    await self._wait_shown(group)

    async def _wait_shown(self, group: CapturedGroup) -> None:
        end, began = BinlogPosition(file=group.file, offset=group.end_position), trio.current_time()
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
