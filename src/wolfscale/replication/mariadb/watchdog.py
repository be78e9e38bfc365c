"""The watchdog checks that a primary makes progress, not merely that it responds.

A MariaDB that responds to `SELECT 1` but cannot commit (stopped, stalled disk) is as dead as a crashed one.
If a primary has sent the capture nothing and written almost nothing for a while, it must therefore commit a
heartbeat row. The check passes if the row reaches the capture, or if a large commit ahead of it advances.
Whether a quorum then acknowledges the row does not depend on MariaDB. Each heartbeat row makes all members
sync their disks, so after a long idle period most are skipped, as long as the server reports that no session
could be waiting.

A server that is blocked by a lock is different: while a backup holds its lock, all writers wait, including
the heartbeat row, and continue when it ends. If the row does not arrive, the watchdog therefore first asks
the server whether a session blocks it. A server that does not respond is dead. So is one in which a write
waits for disk space, since that write keeps its locks for a minute or more.
"""

from contextlib import suppress

import trio

from wolfscale.common import logs
from wolfscale.common.tasks.changes import Changes
from wolfscale.common.tasks.timers import sleep_aligned
from wolfscale.errors import WolfScaleError
from wolfscale.mysql.client import Connection, Result
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.replication.capture.capture import Capture
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.filesystem import write_unnamed_file
from wolfscale.replication.mariadb.held_up import HeldUp
from wolfscale.replication.mariadb.lock_waits import is_disk_space_awaited, lock_holders
from wolfscale.replication.mariadb.schema import MARKER_TABLE, SCHEMA

log = logs.logger("wolfscale.replication.progress")

POLL_SECONDS = 0.1
MARKER_RETRY_SECONDS = 0.5
POLLS_PER_MARKER = 5
"""After this many consecutive polls of an idle server, only one in this many must write a heartbeat row."""
DISK_SECONDS = 30.0
"""A write probe or a sync may take this long, since a backup to that disk can delay writes for seconds."""


class NoProgress(WolfScaleError):
    """The primary did not write a commit to its binlog in time."""

    def __init__(self, seconds: float) -> None:
        super().__init__(
            f"MariaDB committed nothing for {seconds:.1f} s although a commit was waiting: it hangs, or its "
            "disk stalls or is full. The node kills it and transfers its leadership; check the machine's "
            "disks and load."
        )


class Progress:
    """The watchdog checks the primary's progress during one term. One task calls `run`."""

    def __init__(
        self, database: Database, capture: Capture, *, term: int, node: str, seconds: float, held_up: HeldUp
    ) -> None:
        """Set up the watchdog without querying the server.

        Args:
            database: the primary.
            capture: the primary's binlog capture.
            term: the primary's term, written into the heartbeat row.
            node: this node's name, written into the heartbeat row.
            seconds: the idle time after which a heartbeat row is written, and the timeout for that write.
            held_up: records which session's lock blocks the heartbeat row.
        """
        self._database = database
        self._capture = capture
        self._term = term
        self._node = node
        self._seconds = seconds
        self._held_up = held_up
        self._connection: Connection | None = None
        """The connection is opened early, as a login may wait for the same lock as the heartbeat row."""
        self._changes = Changes()
        self._marks = False
        self._over = False
        self._silent_polls = 0

    async def run(self) -> None:
        """Watch the primary until it stops making progress.

        Raises:
            NoProgress: the primary has stopped making progress; raised in an exception group.
        """
        try:
            with trio.move_on_after(self._seconds), suppress(ServerError, ConnectionLost):
                await self._query("SELECT 1")
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._watch_disk)
                while True:
                    await self._until_idle()
                    if not self._marks:
                        self._marks = True
                        nursery.start_soon(self._write_marker)
                    await self._until_captured()
        finally:
            self._held_up.end()
            if self._connection is not None:
                await self._connection.aclose()

    async def finish(self) -> None:
        """Stop writing heartbeat rows and checking progress, and wait until no such row is in flight."""
        self._over = True
        await self._changes.wait_until(lambda: not self._marks)

    async def _until_idle(self) -> None:
        capture = self._capture
        while True:
            seen = self._captured(), self._written_mebibytes()
            await sleep_aligned(self._seconds)
            moved = seen != (self._captured(), self._written_mebibytes())
            waits_for_quorum = capture.captured != capture.acknowledged
            if moved or waits_for_quorum or self._over:
                self._silent_polls = 0
                continue
            self._silent_polls += 1
            may_rest = self._silent_polls > POLLS_PER_MARKER and self._silent_polls % POLLS_PER_MARKER
            if not (may_rest and await self._is_unused()) and not self._over:
                return

    async def _is_unused(self) -> bool:
        """Return whether the server responds promptly and runs no client statement."""
        # Do not use the connection that is kept open, which would be lost on a timeout.
        with trio.move_on_after(self._seconds / 10), suppress(ServerError, ConnectionLost):
            return await self._database.sessions.are_idle()
        return False

    async def _until_captured(self) -> None:
        """Wait until a commit reaches the capture, which may take long while a session holds a lock."""
        seen = self._captured()
        polls = 0
        while not self._over:
            # A large commit is written to the binlog before the capture gets any of it.
            written = self._written_mebibytes()
            with trio.move_on_after(self._seconds / 2):
                while self._captured() == seen:
                    with trio.move_on_after(POLL_SECONDS):
                        await self._capture.changes.wait()
            waits = None if self._has_delivered(seen) else await self._waits_for_session()
            if self._has_delivered(seen):
                break
            # A lock may have been released a moment ago, so the row gets some time from then on.
            polls = 0 if waits or self._written_mebibytes() != written else polls + 1
            if polls and (waits is None or polls > 1):
                raise NoProgress(2 * self._seconds)
        self._held_up.end()

    def _has_delivered(self, seen: tuple[object, ...]) -> bool:
        """Return whether the capture has got more, or reads nothing because it syncs the files of DDL."""
        return self._captured() != seen or self._capture.sync_began is not None

    async def _waits_for_session(self) -> bool | None:
        """Return whether a session's lock blocks the heartbeat row, or None if the query gets no result."""
        database = self._database
        # Unless the server is known to be blocked, half of its timeout has already passed.
        with trio.move_on_after(self._seconds if self._held_up.lasts else self._seconds / 2):
            try:
                holders = await lock_holders(
                    self._query, database.marker_connection_id, table=(SCHEMA, MARKER_TABLE)
                )
                if holders is None or await is_disk_space_awaited(self._query):
                    return False
            except (ServerError, ConnectionLost) as error:
                log.info(
                    "cannot query MariaDB for the lock that blocks the node's heartbeat write",
                    reason=str(error),
                )
                return None
            self._held_up.begin(holders, waited_seconds=self._seconds / 2)
            return True
        return None

    async def _query(self, sql: str) -> Result:
        if self._connection is None or self._connection.closed:
            self._connection = await self._database.connect()
        return await self._connection.query(sql)

    async def _watch_disk(self) -> None:
        """Limit the sync after DDL, and probe the disk while the server is blocked.

        The log gets no write that could show a dead disk meanwhile, and a backup from such a disk never ends.
        """
        while True:
            await sleep_aligned(self._seconds)
            began = self._capture.sync_began
            if began is not None and trio.current_time() >= began + DISK_SECONDS:
                raise NoProgress(DISK_SECONDS)
            if self._held_up.lasts:
                with trio.move_on_after(DISK_SECONDS) as limit:
                    await write_unnamed_file(self._database.data_directory)
                if limit.cancelled_caught:
                    raise NoProgress(DISK_SECONDS)

    def _captured(self) -> tuple[object, ...]:
        # A group that flow control delays has reached the capture, and a heartbeat row would queue behind it.
        counted = self._capture.statistics
        return self._capture.captured, counted.bytes, counted.held_seconds

    def _written_mebibytes(self) -> int:
        """Return the whole MiB that the server has written (`wchar`, proc(5)), or 0 if that is unknown."""
        try:
            with open(f"/proc/{self._database.process_id}/io", "rb", buffering=0) as counters:
                words = counters.read().split()
        except OSError:
            return 0
        return int(words[words.index(b"wchar:") + 1]) >> 20

    async def _write_marker(self) -> None:
        failures = logs.Repetition()
        try:
            while True:
                try:
                    await self._database.write_marker(self._term, self._node)
                    return
                except (ServerError, ConnectionLost) as error:
                    if times := failures.times(str(error)):
                        log.warning(
                            "the node's heartbeat write on the primary failed", reason=str(error), times=times
                        )
                if self._over:
                    return
                await trio.sleep(MARKER_RETRY_SECONDS)
        finally:
            self._marks = False
            self._changes.notify()
