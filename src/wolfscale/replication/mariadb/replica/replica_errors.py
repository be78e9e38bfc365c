"""The error that stopped a replica thread decides between waiting, retrying, a comparison and a repair."""

import re

import trio

from wolfscale.common import logs
from wolfscale.errors import WolfScaleError
from wolfscale.mysql.error_numbers import Errno
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.filesystem import has_room
from wolfscale.replication.mariadb.replica.replica_threads import ReplicaStatus, failure

log = logs.logger("wolfscale.replication.replica")

RETRY_SECONDS = 2.0
MAX_RETRIES = 10
"""A row change that has failed this often in a row leads to a repair."""

TRANSIENT_ERRNOS = frozenset(
    {
        Errno.DISK_FULL,
        Errno.ERROR_ON_WRITE,
        Errno.TEMP_FILE_WRITE_FAILURE,
        Errno.GET_ERRNO,
        Errno.RECORD_FILE_FULL,
        Errno.OUTOFMEMORY,
        Errno.OUT_OF_RESOURCES,
        Errno.LOCK_WAIT_TIMEOUT,
        Errno.LOCK_DEADLOCK,
        *(3, 5, 20, 23),
        *(2003, 2013, 2026),
    }
)
"""These errors are transient: lack of disk space, memory or open files, lock waits and lost connections.

The numbers below 100 concern files that MariaDB writes for itself (mysys_err.h).
"""

OF_THE_TABLE = frozenset({Errno.GET_ERRNO, Errno.RECORD_FILE_FULL})
"""If these errors last, this server's own table is the cause."""

_OF_FOREIGN_KEY = re.compile(r"errno: (?:121|150)\b")
"""A table cannot be created with these errors because of the definition of another one."""

_NO_ROOM_FOR_INDEX = "'Temp file write failure' from InnoDB"
"""When ALTER TABLE copies a table, a full disk gives this message under a generic error number (1296)."""


TABLESPACE_MISSING = "Got error 194 "
"""InnoDB gives this message (`GET_ERRNO`) for a table whose tablespace is missing; retrying cannot help."""
_TABLESPACE_NOT_FOUND = re.compile(r"Got error 41 .* InnoDB")
"""An ALTER TABLE in place gives InnoDB's own number for the same (storage/innobase/include/db0err.h)."""


class ReplicaBroken(WolfScaleError):
    """The replica cannot apply the log: its data differs from the cluster's."""

    def __init__(self, errno: int, message: str) -> None:
        self.errno = errno
        self.message = message
        super().__init__(
            f"MariaDB could not apply the log (error {errno}: {message}). Its data differs from the "
            "cluster's and is repaired from the leader's; no action is needed."
        )

    @property
    def is_own_fault(self) -> bool:
        """Return whether this server's files are the cause; other errors may come from the writer's data."""
        if self.errno == Errno.CANT_CREATE_TABLE:
            return not _OF_FOREIGN_KEY.search(self.message)
        return self.errno in {*OF_THE_TABLE, Errno.MASTER_FATAL_ERROR_READING_BINLOG}


class Retries:
    """This object restarts the replica threads after transient errors, until one proves not to be transient.

    Attributes:
        count: the times in a row that the same group has failed.
    """

    def __init__(self, database: Database) -> None:
        self.count = 0
        self._database = database
        self._failed_after = 0
        self._lasting: set[int] = set()

    def on_progress(self, position: int) -> None:
        """Note the GTID sequence number that the replica has applied."""
        if position != self._failed_after:
            self._failed_after, self.count = position, 0

    def on_repaired(self) -> None:
        """Forget the errors that a repair has dealt with."""
        self.count = 0
        self._lasting.clear()

    async def retry(self, status: ReplicaStatus, position: int) -> bool:
        """Restart the stopped threads after a pause; return False instead if that cannot help."""
        self.on_progress(position)
        errno, message = failure(status)
        if not passes(status):
            return False
        if (self.count >= MAX_RETRIES or errno in self._lasting) and await self._may_be_the_table(
            errno, message
        ):
            self._lasting.add(errno)
            return False
        if not self.count:
            log.warning("replica stopped, trying again", errno=errno, reason=message)
        self.count += 1
        await trio.sleep(RETRY_SECONDS)
        # With both threads stopped, the relay logs are discarded and filled again from the binlog server.
        await self._database.applier.restart()
        return True

    async def _may_be_the_table(self, errno: int, message: str) -> bool:
        """Return whether a repair may end an error; it frees no lock, and needs disk space itself."""
        return (
            errno in OF_THE_TABLE
            and " event on table " in message
            and await has_room(self._database.data_directory)
        )


def passes(status: ReplicaStatus) -> bool:
    """Return whether the error that stopped a replica thread is transient, not a sign of divergence.

    An error of the SQL thread means divergence, unless it is transient or the relay log is unreadable. An
    error of the I/O thread concerns only its connection and its files, unless the binlog server can no longer
    continue from the replica's position.
    """
    errno, message = failure(status)
    if TABLESPACE_MISSING in message or _TABLESPACE_NOT_FOUND.search(message):
        return False
    if status.sql_errno or (status.sql_error and not status.sql_running):
        return (
            errno in TRANSIENT_ERRNOS
            or errno == Errno.SLAVE_RELAY_LOG_READ_FAILURE
            or _NO_ROOM_FOR_INDEX in message
        )
    return errno != Errno.MASTER_FATAL_ERROR_READING_BINLOG  # the binlog server lacks the replica's position
