"""These queries find out whether the ALTER of the second replication connection is in somebody's way.

The primary's locks have kept out of the log most of what the ALTER cannot bear, but not all: a replica needs
an exclusive lock to apply a sequence's row, and its ALTER reaches the parent rows of a foreign key at other
moments. The ALTER waits for the log in turn, and MariaDB detects no such deadlock.
"""

import trio

from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.lock_waits import lock_holders
from wolfscale.replication.mariadb.replica.replica_threads import BESIDE

STALLED_SECONDS = 1.0
"""The locks are examined when the replica has applied nothing of its backlog for this long."""
_PROCESSES = "SELECT 1 FROM information_schema.processlist WHERE"


class AlterConflicts:
    """This object is asked repeatedly about the ALTER on one worker thread; query errors propagate.

    Attributes:
        thread: the thread's id.
    """

    def __init__(self, database: Database, thread: int) -> None:
        self.thread = thread
        self._database = database
        self._applied, self._stalled_at = -1, 0.0
        self._suspects: set[int] | None = None

    async def blocks_backup(self) -> bool:
        """Return whether a backup may be waiting for the ALTER, or has made MariaDB roll it back.

        FLUSH TABLES WITH READ LOCK waits for the ALTER's work and then ends it. BACKUP STAGE waits only for
        an ALTER that has finished its copy.
        """
        worker = f"{_PROCESSES} id={self.thread} AND command='Slave_worker'"
        found = await self._database.query(
            f"{worker} AND IFNULL(info, '') NOT LIKE '{BESIDE}%' UNION "
            f"{_PROCESSES} state REGEXP '^Waiting for (backup|.* global read) lock' "
            "AND (info REGEXP '^[[:space:]]*FLUSH' OR info REGEXP '^[[:space:]]*BACKUP' "
            f"AND EXISTS ({worker} AND state NOT IN ('altering table', 'copy to tmp table')))"
        )
        return bool(found.rows)

    async def blocks_log(self, sent: int, *, in_doubt: bool) -> bool:
        """Return whether the first connection waits for a lock of the ALTER.

        MariaDB does not show which metadata lock a thread waits for. The ALTER is to blame if no session has
        held one throughout the wait.

        Args:
            sent: the GTID sequence number of the newest group that the first connection was sent.
            in_doubt: the result if a session may be to blame instead.
        """
        database, now = self._database, trio.current_time()
        applied = await database.replica.applied_sequence()
        if applied != self._applied or applied >= sent:
            self._applied, self._stalled_at, self._suspects = applied, now, None
        if now < self._stalled_at + STALLED_SECONDS:
            return False
        if await database.value(
            "SELECT 1 FROM information_schema.innodb_lock_waits JOIN information_schema.innodb_trx "
            f"ON trx_id = blocking_trx_id WHERE trx_mysql_thread_id = {self.thread}"
        ):
            return True
        if not await database.replica.is_blocked():
            return False
        holders = await lock_holders(database.query, await database.replica.applier_connection_id())
        if holders is None:
            return False
        ids = {holder.connection_id for holder in holders}
        self._suspects = ids if self._suspects is None else self._suspects & ids
        return in_doubt or not self._suspects
