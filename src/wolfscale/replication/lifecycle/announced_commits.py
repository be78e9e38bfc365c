"""The leader tells its followers of a commit only when its own MariaDB shows it.

MariaDB finishes a commit after the ACK. A replica that applied it sooner would show a client rows which that
client's next transaction does not find.
"""

from contextlib import suppress

import trio

from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.replication.capture.capture import Capture
from wolfscale.replication.log.positions import CommittedSequence
from wolfscale.replication.mariadb.binlog_files import BinlogPosition
from wolfscale.replication.mariadb.primary_position import EngineCommits
from wolfscale.replication.members.cluster import Cluster

PAUSE_SECONDS = 0.02
"""While nobody waits for a replica, the commits of this long share one query and one message."""


async def announce_commits(cluster: Cluster, capture: Capture, commits: EngineCommits) -> None:
    """Raise the followers' commit index as the primary finishes commits, until cancelled.

    The last limit stays, and must be lifted once the server has no more clients.
    """
    log, committed = cluster.log, CommittedSequence(cluster.log)
    index, is_awaited, pause = log.commit_index, False, trio.CancelScope()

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
            index = log.commit_index
            await _wait_shown(committed.value, capture, commits)


async def _wait_shown(sequence: int, capture: Capture, commits: EngineCommits) -> None:
    while (group := capture.acknowledged_group) is None or group.gtid.sequence < sequence:
        await capture.changes.wait()
    end, began = BinlogPosition(file=group.file, offset=group.end_position), trio.current_time()
    while True:
        with suppress(ServerError, ConnectionLost):
            if await commits.includes(group.gtid.sequence, end):
                return
        await trio.sleep(min((trio.current_time() - began) / 2, PAUSE_SECONDS))
