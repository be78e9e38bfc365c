"""Watches a replica: whether its server answers, and its own threads.

What stopped those decides between waiting, trying again and a clone.
"""

from contextlib import suppress

import trio

from wolfscale import logs
from wolfscale.errors import WolfScaleError
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.net.timers import sleep_aligned
from wolfscale.replication.errors import DatabaseUnavailable
from wolfscale.replication.lifecycle.lost_rows import pass_lost_rows
from wolfscale.replication.mariadb.applied import AppliedTracker
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.replica_threads import ReplicaStatus

log = logs.logger("wolfscale.replication.replica")

CHECK_SECONDS = 1.0
SOON_SECONDS = 0.02
RETRY_SECONDS = 2.0
ASK_SECONDS = 2.0
MISSES = 5
"""A server that has not answered after so many times `ASK_SECONDS` hangs."""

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
"""Want of room on a disk, of memory or of open files, lock waits and lost connections: they end without our
doing. Those below 100 are of files that MariaDB writes for itself (mysys_err.h)."""

_NO_ROOM_FOR_INDEX = "'Temp file write failure' from InnoDB"
"""The same under a number that says nothing (1296), where MariaDB copies a table to alter it."""


TABLESPACE_MISSING = "Got error 194 "
"""What InnoDB says (`GET_ERRNO`) of a table without its file, which does not come by waiting."""


class ReplicaBroken(WolfScaleError):
    """The replica cannot apply the log: its data differs from the cluster's."""

    def __init__(self, errno: int, message: str) -> None:
        self.errno = errno
        super().__init__(
            f"MariaDB could not apply the log (error {errno}: {message}). Its data differs from the "
            "cluster's and is replaced by a clone of a peer's; nothing is to be done."
        )


async def watch_replica(database: Database, tracker: AppliedTracker) -> None:
    """Run while the replica's threads are well, and restart them after what passes by itself.

    Raises:
        ReplicaBroken: an error that only a clone mends.
        DatabaseUnavailable: the server does not answer.
    """
    reported = 0
    pause = CHECK_SECONDS
    lost_rows = logs.Repetition()
    with database.waits.on() as wait:
        while True:
            status = await database.replica.status()
            errno, message = failure(status)
            if errno == 0:
                reported = 0
                wait.say("")
            elif passes(status):
                if errno != reported:
                    log.warning("replica stopped, trying again", errno=errno, reason=message)
                    reported = errno
                wait.say(f"its replica threads stopped and are tried again (error {errno}: {message})")
                await trio.sleep(RETRY_SECONDS)
                # With both threads stopped, the relay logs are thrown away and filled again from the feed.
                await database.replica.stop()
                await database.replica.restart()
            elif await pass_lost_rows(database.query, database.replica, status):
                if times := lost_rows.times(""):
                    log.warning(
                        "a MEMORY table lacks rows that were lost when MariaDB was started, going on without",
                        reason=message,
                        times=times,
                    )
                # The next one may follow at once.
                pause = SOON_SECONDS
            else:
                raise ReplicaBroken(errno, message)
            applied = tracker.applied_sequence
            await sleep_aligned(pause)
            # One that goes on applying is well, and need not be asked.
            while not errno and applied < tracker.applied_sequence:
                applied = tracker.applied_sequence
                await sleep_aligned(CHECK_SECONDS)
            pause = min(2 * pause, CHECK_SECONDS)


async def watch_responses(database: Database) -> None:
    """Run while the server answers.

    It is asked on a connection that is open already: a new one may wait for a lock with an account statement,
    and SHOW SLAVE STATUS with the replica's threads.

    Raises:
        DatabaseUnavailable: it hangs.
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
            # One after the other: what passes while this process stands still says nothing about the server.
            await sleep_aligned(ASK_SECONDS)
            missed += waits
        raise DatabaseUnavailable(
            f"it has not answered for {MISSES * ASK_SECONDS:.0f} s; the node kills it and starts it again"
        )


def passes(status: ReplicaStatus) -> bool:
    """Whether the error that stopped a thread says nothing about the data.

    What the thread that applies met does, but for what passes by itself and a relay log that it cannot read.
    The one that receives has only its connection and its files to complain of, or that the feed no longer
    goes on from its position.
    """
    errno, message = failure(status)
    if TABLESPACE_MISSING in message:
        return False
    if status.sql_errno or (status.sql_error and not status.sql_running):
        return (
            errno in PASSING_ERRNOS
            or errno == Errno.SLAVE_RELAY_LOG_READ_FAILURE
            or _NO_ROOM_FOR_INDEX in message
        )
    return errno != Errno.MASTER_FATAL_ERROR_READING_BINLOG  # the feed does not hold its position


def failure(status: ReplicaStatus) -> tuple[int, str]:
    """Return the error that stopped a replica thread, (0, "") when none did."""
    if status.sql_errno:
        return status.sql_errno, status.sql_error
    if status.sql_error and not status.sql_running:
        # "Query caused different errors on master and slave" has the replica's own: 0 if it had none.
        return Errno.UNKNOWN_ERROR, status.sql_error
    if status.io_errno:
        return status.io_errno, status.io_error
    return 0, ""
