"""The output of mariadb-backup flows at its consumer's pace only while a wait does no harm.

The program writes the data files and the redo log to one pipe, so a slow consumer holds up all its threads.
That is harmless while it copies InnoDB's files. But it must not wait while it holds locks that block writes,
nor until the server overwrites redo log that it has yet to copy. Then its output goes into a spool.
"""

import math
from collections.abc import Awaitable, Callable

import trio

from wolfscale.common.tasks.changes import Changes
from wolfscale.mysql.client import Connection
from wolfscale.replication.recovery.backup_messages import Messages
from wolfscale.replication.recovery.backup_spool import Spool

PIPE_BYTES = 1 << 20
DISK_SECONDS = 0.1
"""The free space on the spool's disk is checked this often."""
UNCOPIED_SHARE = 1 / 8
"""The log-copying thread may wait until this share of the redo log is uncopied."""
_LSNS = "SHOW GLOBAL STATUS WHERE variable_name IN ('Innodb_lsn_current', 'Innodb_lsn_flushed')"


def log_interval_seconds(log_bytes: int) -> float:
    """Return the pause between passes over a redo log: the time in which 250 MB/s fill an eighth of it.

    The program's default is a second, in which a burst of writes can fill all of a small log.
    """
    return min(0.25, max(0.005, log_bytes * UNCOPIED_SHARE / 250e6))


class Flow:
    """A flow moves one backup from the program to its consumer; its coroutines run side by side.

    Args:
        spool: holds what has been read and not yet sent.
    """

    def __init__(self, spool: Spool) -> None:
        self._spool = spool
        self._changes = Changes()
        self._hurried = self._complete = False
        self._ahead_bytes: float = 0

    def hurry(self) -> None:
        """Read the rest of the output at full speed, however slow the consumer is."""
        self._hurried = True
        self._changes.notify()

    async def read(self, source: trio.abc.ReceiveStream) -> None:
        """Put the program's output into the spool until it ends.

        Raises:
            CloneFailed: the spool has no room.
        """
        while data := await source.receive_some(PIPE_BYTES):
            await self._spool.put(bytes(data))
            self._changes.notify()
            await self._changes.wait_until(
                lambda: self._hurried or self._spool.size_bytes <= self._ahead_bytes
            )

    def complete(self) -> None:
        """Note that the whole backup is in the spool or has been sent."""
        self._complete = True
        self._changes.notify()

    async def deliver(self, send: Callable[[bytes], Awaitable[None]]) -> None:
        """Pass the spool's pieces to the consumer until the backup is complete and the spool is empty."""
        while True:
            await self._changes.wait_until(lambda: bool(self._spool.size_bytes) or self._complete)
            if not self._spool.size_bytes:
                return
            piece = await self._spool.get()
            self._changes.notify()
            await send(piece)

    async def watch_disk(self) -> None:
        """Watch the spool's disk, which others fill too, until cancelled.

        Raises:
            CloneFailed: the disk is nearly full.
        """
        while True:
            await trio.sleep(DISK_SECONDS)
            await self._spool.check_disk()

    async def follow(self, messages: Messages) -> None:
        """Read the program's messages until it ends.

        Raises:
            CloneFailed: the server has overwritten log that the program has yet to copy.
        """
        while not messages.ended:
            before = messages.reported_at
            await messages.receive()
            if messages.reported_at != before:
                self._ahead_bytes = 0
        self.hurry()

    async def watch_log(self, messages: Messages, connection: Connection, log_bytes: int) -> None:
        """Read ahead of the consumer whenever the copy of the redo log waits for too long, until cancelled.

        Raises:
            CloneFailed: the server has overwritten log that the program has yet to copy.
            ConnectionLost, ServerError: the server is gone, or has ended the session.
        """
        interval = log_interval_seconds(log_bytes)
        while True:
            before = messages.copied_lsn
            await trio.sleep(interval)
            if messages.copied_lsn != before:
                continue
            allowance = await self._spool.allowance_bytes()
            lsns = {str(name).lower(): int(lsn or 0) for name, lsn in (await connection.query(_LSNS)).rows}
            messages.overwritten_before(lsns["innodb_lsn_flushed"] - log_bytes)
            uncopied = lsns["innodb_lsn_current"] - messages.copied_lsn
            is_silent = trio.current_time() > messages.reported_at + 2 * interval
            if not is_silent or uncopied < log_bytes * UNCOPIED_SHARE:
                self._ahead_bytes = 0
            else:
                # If the log may be lost already, only the thread's next report tells, so it has to run.
                self._ahead_bytes = allowance if uncopied < log_bytes else math.inf
                self._changes.notify()
