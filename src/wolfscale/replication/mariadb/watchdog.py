"""Judges a primary by whether it makes progress, not by whether it answers.

A MariaDB that answers `SELECT 1` but cannot commit (stopped, stalled disk) is as dead as a crashed one.
So a primary that has sent the capture nothing and written next to nothing for a while is asked to commit a
marker row; what counts is that the row reaches the capture, or that a large commit ahead of it moves on.
Whether a quorum then acknowledges it is not MariaDB's doing. Each such row has all members sync their disks,
so after a long silence most are left out, as long as the server says that no session could be waiting.

A server that may not commit is another matter: while a backup holds its lock all writers wait, the marker row
among them, and go on when it ends. So a row that does not come is no proof yet: the server is asked whether a
session is in its way. One that does not answer is dead.
"""

from contextlib import suppress

import trio

from wolfscale import logs
from wolfscale.changes import Changes
from wolfscale.errors import WolfScaleError
from wolfscale.mysql.client import Connection, Result
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.net.timers import sleep_aligned
from wolfscale.replication.capture.capture import Capture
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.filesystem import write_unnamed_file
from wolfscale.replication.mariadb.held_up import HeldUp
from wolfscale.replication.mariadb.lock_waits import lock_holders
from wolfscale.replication.mariadb.schema import MARKER_TABLE, SCHEMA

log = logs.logger("wolfscale.replication.progress")

POLL_SECONDS = 0.1
MARKER_RETRY_SECONDS = 0.5
POLLS_PER_MARKER = 5
"""After so many looks in a row at a silent server, one in so many writes a marker row in any case."""
DISK_SECONDS = 30.0
"""A disk that a backup is written to may keep others waiting for seconds."""


class NoProgress(WolfScaleError):
    """The primary did not bring a commit to its binlog in time."""

    def __init__(self, seconds: float) -> None:
        super().__init__(
            f"MariaDB committed nothing for {seconds:.1f} s although asked to: it is stopped or its disk "
            "stalls. The node kills it and hands leadership over; look at the machine's disks and load."
        )


class Progress:
    """Watches the primary of one tenure. One task calls `run`."""

    def __init__(
        self, database: Database, capture: Capture, *, term: int, node: str, seconds: float, held_up: HeldUp
    ) -> None:
        """Prepare; nothing is asked yet.

        Args:
            database: the primary.
            capture: its capture.
            term: the tenure, written into the marker row.
            node: this node's name, written into the marker row.
            seconds: silence after which a marker row is written, and how long that may take.
            held_up: is told whose lock keeps the row from being written.
        """
        self._database = database
        self._capture = capture
        self._term = term
        self._node = node
        self._seconds = seconds
        self._held_up = held_up
        self._asked: Connection | None = None
        """Open beforehand: a login may have to wait for the same lock as the marker row."""
        self._changes = Changes()
        self._marks = False
        self._over = False
        self._silent_looks = 0

    async def run(self) -> None:
        """Run until the primary stops making progress.

        Raises:
            NoProgress: it has; in a group.
        """
        try:
            with trio.move_on_after(self._seconds), suppress(ServerError, ConnectionLost):
                await self._ask("SELECT 1")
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
            if self._asked is not None:
                await self._asked.aclose()

    async def finish(self) -> None:
        """Write no more marker rows, judge no more, and return when no such row is on its way."""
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
                self._silent_looks = 0
                continue
            self._silent_looks += 1
            may_rest = self._silent_looks > POLLS_PER_MARKER and self._silent_looks % POLLS_PER_MARKER
            if not (may_rest and await self._is_unused()) and not self._over:
                return

    async def _is_unused(self) -> bool:
        """Whether the server answers at once, and runs nothing."""
        # Not on the connection that is kept open, which would be lost if no answer came.
        with trio.move_on_after(self._seconds / 10), suppress(ServerError, ConnectionLost):
            return await self._database.sessions.are_idle()
        return False

    async def _until_captured(self) -> None:
        """Wait until something reaches the capture; that may take long while a session is in the way."""
        seen = self._captured()
        looks = 0
        while not self._over:
            # A large commit is written to the binlog before the capture gets any of it.
            written = self._written_mebibytes()
            with trio.move_on_after(self._seconds / 2):
                while self._captured() == seen:
                    with trio.move_on_after(POLL_SECONDS):
                        await self._capture.changes.wait()
            waits = await self._waits_for_session() if self._captured() == seen else None
            if self._captured() != seen:
                break
            # A lock may have been given up a moment ago: the row has some time from then on.
            looks = 0 if waits or self._written_mebibytes() != written else looks + 1
            if looks and (waits is None or looks > 1):
                raise NoProgress(2 * self._seconds)
        self._held_up.end()

    async def _waits_for_session(self) -> bool | None:
        """Whether another session's lock keeps the marker row waiting; None when the server does not say."""
        database = self._database
        # Of a server that is not known to wait, half of its time has passed.
        with trio.move_on_after(self._seconds if self._held_up.lasts else self._seconds / 2):
            try:
                holders = await lock_holders(
                    self._ask, database.marker_connection_id, table=(SCHEMA, MARKER_TABLE)
                )
            except (ServerError, ConnectionLost) as error:
                log.info("MariaDB does not say what the progress marker waits for", reason=str(error))
                return None
            if holders is not None:
                self._held_up.begin(holders, waited_seconds=self._seconds / 2)
            return holders is not None
        return None

    async def _ask(self, sql: str) -> Result:
        if self._asked is None or self._asked.closed:
            self._asked = await self._database.connect()
        return await self._asked.query(sql)

    async def _watch_disk(self) -> None:
        """See that a server that may not commit could: a backup that reads from a dead disk never ends."""
        while True:
            await sleep_aligned(self._seconds)
            if self._held_up.lasts:
                with trio.move_on_after(DISK_SECONDS) as limit:
                    await write_unnamed_file(self._database.data_directory)
                if limit.cancelled_caught:
                    raise NoProgress(DISK_SECONDS)

    def _captured(self) -> tuple[object, ...]:
        # A group that flow control keeps waiting has reached the capture, and a marker row would queue up.
        counted = self._capture.statistics
        return self._capture.captured, counted.bytes, counted.held_seconds

    def _written_mebibytes(self) -> int:
        """What the server has written so far, in whole MiB (`wchar`, proc(5)); 0 when that cannot be read."""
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
                        log.warning("the progress marker failed", reason=str(error), times=times)
                if self._over:
                    return
                await trio.sleep(MARKER_RETRY_SECONDS)
        finally:
            self._marks = False
            self._changes.notify()
