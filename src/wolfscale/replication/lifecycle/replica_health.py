"""The node checks that a replica's server responds and that its replica threads run.

The error that stopped a thread decides between waiting, retrying, a comparison and a repair.
"""

import os
import re
from collections.abc import Awaitable, Callable
from contextlib import suppress

import trio

from wolfscale import logs
from wolfscale.errors import WolfScaleError
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.net.timers import next_aligned, sleep_aligned
from wolfscale.replication.errors import DatabaseUnavailable
from wolfscale.replication.lifecycle.lost_rows import pass_lost_rows
from wolfscale.replication.mariadb.applied import AppliedTracker
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.filesystem import has_room
from wolfscale.replication.mariadb.replica_threads import ReplicaStatus, failure

log = logs.logger("wolfscale.replication.replica")

CHECK_SECONDS = 1.0
SOON_SECONDS = 0.02
RETRY_SECONDS = 2.0
MAX_RETRIES = 10
"""A row change that has failed this often in a row leads to a repair."""
SOCKET_SECONDS, SOCKET_MISSES = 1.0, 3
"""The node checks for the server's socket this often, and treats it as deleted after this many misses."""
ASK_SECONDS = 2.0
MISSES = 5
"""A server that has not responded after this many periods of `ASK_SECONDS` is considered hung."""

PASSING_ERRNOS = frozenset(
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
            "cluster's and is repaired from the leader's; nothing is to be done."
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
        if (self.count >= MAX_RETRIES or errno in self._lasting) and self._may_be_the_table(errno, message):
            self._lasting.add(errno)
            return False
        if not self.count:
            log.warning("replica stopped, trying again", errno=errno, reason=message)
        self.count += 1
        await trio.sleep(RETRY_SECONDS)
        # With both threads stopped, the relay logs are discarded and filled again from the feed.
        await self._database.applier.restart()
        return True

    def _may_be_the_table(self, errno: int, message: str) -> bool:
        """Return whether a repair may end an error; it frees no lock, and needs disk space itself."""
        return (
            errno in OF_THE_TABLE
            and " event on table " in message
            and has_room(self._database.data_directory)
        )


async def watch_replica(
    database: Database,
    tracker: AppliedTracker,
    retries: Retries,
    get_past: Callable[[ReplicaBroken], Awaitable[None]],
) -> None:
    """Watch the replica threads, retry transient errors, and have `get_past` deal with the others.

    Raises:
        ReplicaBroken: a thread stopped on an error that only a repair or a clone ends.
        DatabaseUnavailable: the server does not respond.
    """
    pause = CHECK_SECONDS
    lost_rows = logs.Repetition()
    with database.waits.on() as wait:
        while True:
            status = await database.applier.status()
            errno, message = failure(status)
            if errno == 0:
                retries.on_progress(tracker.applied_sequence)
                wait.say("")
            elif passes(status):
                wait.say(f"its replica threads stopped and are tried again (error {errno}: {message})")
                if not await retries.retry(status, tracker.applied_sequence):
                    raise ReplicaBroken(errno, message)
            elif await pass_lost_rows(database.query, database.applier, status):
                if times := lost_rows.times(""):
                    log.warning(
                        "a MEMORY table lacks rows that were lost when MariaDB was started, going on without",
                        reason=message,
                        times=times,
                    )
                # The next such group may follow at once.
                pause = SOON_SECONDS
            elif (stop := ReplicaBroken(errno, message)).is_own_fault:
                raise stop
            else:
                await get_past(stop)
                pause = SOON_SECONDS
            applied = tracker.applied_sequence
            await sleep_aligned(pause)
            # A replica that keeps applying is healthy, so its status need not be polled.
            while not errno and applied < tracker.applied_sequence:
                applied = tracker.applied_sequence
                retries.on_progress(applied)
                await sleep_aligned(CHECK_SECONDS)
            pause = min(2 * pause, CHECK_SECONDS)


async def watch_process(database: Database) -> None:
    """Raise an error when the server's process ends or its socket file has been deleted.

    Open connections keep working without the socket file, so the server seems healthy, while clients cannot
    log in and the node cannot change the server's role.

    Raises:
        DatabaseUnavailable: the process has ended, or the socket file is gone.
    """
    missed = 0
    while missed < SOCKET_MISSES:
        with trio.move_on_at(next_aligned(SOCKET_SECONDS)):
            await database.wait_exit()
            raise DatabaseUnavailable("its process ended by itself or was killed; the node starts it again")
        # This does not block on the disk: the path of a listening socket stays in the kernel's memory.
        missed = 0 if os.access(database.socket_path, os.F_OK) else missed + 1
    raise DatabaseUnavailable(
        f"somebody has deleted its socket {database.socket_path}, without which nobody can connect to it; "
        "the node kills it and starts it again"
    )


async def watch_responses(database: Database) -> None:
    """Ping the server periodically, and raise an error when it stops responding.

    The ping uses an open connection, because a new login may wait for the lock of an account statement, and
    SHOW SLAVE STATUS may wait with the replica threads.

    Raises:
        DatabaseUnavailable: the server hangs.
    """
    waits, missed = False, 0

    async def ask() -> None:
        nonlocal waits, missed
        while True:
            with suppress(ConnectionLost, ServerError):
                async with await database.connect() as connection:
                    while True:
                        waits, missed = True, 0
                        await connection.ping()
                        waits = False
                        await sleep_aligned(ASK_SECONDS)
            waits = False
            await sleep_aligned(ASK_SECONDS)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(ask)
        while missed < MISSES:
            # Count separate sleeps, because time that passes while this process is stalled says nothing about
            # the server.
            await sleep_aligned(ASK_SECONDS)
            missed += waits
        raise DatabaseUnavailable(
            f"it has not answered for {MISSES * ASK_SECONDS:.0f} s; the node kills it and starts it again"
        )


def passes(status: ReplicaStatus) -> bool:
    """Return whether the error that stopped a replica thread is transient, not a sign of divergence.

    An error of the SQL thread means divergence, unless it is transient or the relay log is unreadable. An
    error of the I/O thread concerns only its connection and its files, unless the feed can no longer continue
    from the replica's position.
    """
    errno, message = failure(status)
    if TABLESPACE_MISSING in message or _TABLESPACE_NOT_FOUND.search(message):
        return False
    if status.sql_errno or (status.sql_error and not status.sql_running):
        return (
            errno in PASSING_ERRNOS
            or errno == Errno.SLAVE_RELAY_LOG_READ_FAILURE
            or _NO_ROOM_FOR_INDEX in message
        )
    return errno != Errno.MASTER_FATAL_ERROR_READING_BINLOG  # the feed lacks the replica's position
