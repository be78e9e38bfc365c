"""A replica's backup ends between its non-transactional groups (MARIADB.md, 15.5).

A replica records the GTID of such a group after the group has taken effect, and BACKUP STAGE BLOCK_COMMIT may
come between the two. So the backup takes the binlog server's lock, and waits for the groups under the node's
marker. The lock only lets the backup succeed: it is the marker that proves the position, once commits are
blocked.
"""

from pathlib import Path

import trio

from wolfscale.mysql.client import Connection
from wolfscale.replication.mariadb.binlog_server_lock import try_binlog_server_lock
from wolfscale.replication.mariadb.replica.replica_threads import ReplicaThreads
from wolfscale.replication.mariadb.server.process import Account
from wolfscale.replication.mariadb.settings import RESERVED_SERVER_ID
from wolfscale.replication.members.damage import before_unsafe_ddl
from wolfscale.replication.recovery.node_record import NodeRecord, decode_record
from wolfscale.replication.server_errors import CloneFailed

STOPPED_SECONDS = 60.0
"""A backup waits this long for an SQL thread that has stopped, and without a limit for one that runs."""
RECORDING_SECONDS = 10.0
"""A backup waits this long for the server to show the GTID of its last commit."""
POLL_SECONDS = 0.05
_COMMITTED = "SELECT seq_no FROM mysql.gtid_slave_pos WHERE domain_id = 0 ORDER BY sub_id DESC LIMIT 1"


async def is_replica(connection: Connection) -> bool:
    """Return whether a session's server is a replica; query errors propagate."""
    return int((await connection.query("SELECT @@GLOBAL.server_id")).value or 0) >= RESERVED_SERVER_ID


class ReplicaHold:
    """This class holds back a replica's non-transactional groups, in a session of its own.

    Its methods raise ConnectionLost or ServerError if the server is gone, or has ended the session.

    Args:
        connection: the session.
        account: the node's account.
        record: the file of the node record.
    """

    def __init__(self, connection: Connection, account: Account, record: Path) -> None:
        self._connection = connection
        self._threads = ReplicaThreads(connection.query)
        self._account = account
        self._record = record

    async def acquire(self) -> None:
        """Hold back later groups, and wait for those that have begun; DDL must not be blocked yet.

        Raises:
            CloneFailed: the replica does not apply those groups, or the node record cannot be read.
        """
        while not await try_binlog_server_lock(self._connection, self._account):
            pass
        stopped_seconds = 0.0
        while gtid := await self._unfinished():
            if not (await self._threads.status()).sql_running:
                stopped_seconds += POLL_SECONDS
            if stopped_seconds > STOPPED_SECONDS:
                raise CloneFailed(
                    f"the replica has stopped before the end of the non-transactional group {gtid}, so the "
                    "copy has no exact position: try again when `wolfscale status` shows no lag"
                )
            await trio.sleep(POLL_SECONDS)

    async def wait_committed(self) -> None:
        """Wait until the server shows the position of its data; commits must be blocked.

        Raises:
            CloneFailed: the position may not be that of the data, or the data not the leader's.
        """
        if not await is_replica(self._connection):
            raise CloneFailed("the server's role changed while its data was copied: try again")
        if gtid := await self._unfinished():
            raise CloneFailed(
                f"the replica got the non-transactional group {gtid} as the copy ended, so the copy has "
                "no exact position: try again"
            )
        if before_unsafe_ddl((await self._read_record()).concerns) < await self._threads.applied_sequence():
            raise CloneFailed(
                "the replica has executed unsafe DDL, and has yet to fetch its table from the leader: try "
                "again when `wolfscale status` no longer says so"
            )
        await self._connection.query("SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED")
        with trio.move_on_after(RECORDING_SECONDS):
            # A transaction writes its GTID to this table, and to the variable only after its commit.
            committed = int((await self._connection.query(_COMMITTED)).value or 0)
            while await self._threads.applied_sequence() < committed:
                await trio.sleep(POLL_SECONDS)
            return
        raise CloneFailed(
            f"the replica has not shown the GTID of its last commit within {RECORDING_SECONDS:.0f} s, so the "
            "copy has no exact position: try again"
        )

    async def release(self) -> None:
        """Release the lock, which fails if it was lost with its session."""
        await self._connection.query("DO RELEASE_ALL_LOCKS()")

    async def _unfinished(self) -> str:
        """Return the GTID in the node's marker, or "" if the replica has applied all that was marked."""
        mark = (await self._read_record()).unsettled
        return mark.gtid if mark and mark.sequence > await self._threads.applied_sequence() else ""

    async def _read_record(self) -> NodeRecord:
        try:
            return decode_record(await trio.Path(self._record).read_bytes())
        except (OSError, ValueError) as error:
            raise CloneFailed(f"the node record {self._record} cannot be read: {error}") from error
