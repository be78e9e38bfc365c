"""To checkpoint a position is to record that it survives a power cut intact.

MariaDB does not sync at each commit. So about once a second the node reads a position, flushes the engine
logs, calls `syncfs`, and only then updates the node record. It records the position that it read one round
earlier: a position read just before `syncfs` was too high in one of twenty power cuts, the previous one in
none.

A non-transactional group (DDL, accounts, sequences, Aria, XA) is complete only once it is checkpointed. A
replica is given such groups with a mark on disk, and each statement among them alone. On a primary the DDL
marker is on disk before the statement is sent, and the first round that begins after the statement has ended
clears it.
"""

import errno
from collections.abc import Awaitable, Callable

import trio

from wolfscale.common.tasks.timers import sleep_aligned
from wolfscale.mysql.binlog.events import Statement
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError
from wolfscale.replication.errors import WritebackLost
from wolfscale.replication.mariadb.binlog_files import BinlogPosition
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.filesystem import check_room_for_ddl, sync_file_system
from wolfscale.replication.mariadb.primary_position import EngineCommits
from wolfscale.replication.recovery.durable_ddl_marker import DurableDdlMarker
from wolfscale.replication.recovery.fingerprint import fingerprint
from wolfscale.replication.recovery.node_record import CheckpointedPosition, RecordStore, UncheckpointedMark
from wolfscale.replication.recovery.running_statements import RunningStatements

ROUND_SECONDS = 1.0
FIRST_POLL_SECONDS, LAST_POLL_SECONDS = 0.005, 0.05
"""The pause between polls for a group's commit in the engine grows from the first value to the second."""

_TRANSIENT_ERRNOS = frozenset({errno.ENOSPC, errno.EDQUOT, errno.EMFILE, errno.ENFILE})
"""A sync that fails with these errors loses nothing: the data stays in memory until a later sync."""

PositionReader = Callable[[], Awaitable[CheckpointedPosition | None]]
"""A position reader returns a position that the engine has committed, or None while there is none."""


class Checkpointer:
    """A checkpointer makes one server's positions durable while the server has one role. Any task may call
    it.
    """

    def __init__(
        self,
        database: Database,
        store: RecordStore,
        ddl_marker: DurableDdlMarker,
        read: PositionReader,
        statement_at: Callable[[int], Statement | None] = lambda _sequence: None,
    ) -> None:
        """Set up the checkpointer without starting it.

        Args:
            database: the node's server.
            store: the node record.
            ddl_marker: the node's DDL marker.
            read: the position reader for the role: `replica_position` or `primary_position`.
            statement_at: returns the statement that a replica gets with a GTID sequence number, if any.
        """
        self._database = database
        self._store = store
        self._ddl_marker = ddl_marker
        self._read = read
        self._statement_at = statement_at
        self._lock = trio.Lock()
        self._previous: CheckpointedPosition | None = None
        self._previous_times: dict[str, float] = {}
        self._running = RunningStatements(database)
        self._first_kept_file = ""
        self._lost: WritebackLost | None = None

    async def run(self) -> None:
        """Checkpoint the server's position about once a second, until cancelled.

        Raises:
            ServerError, ConnectionLost: the server refused or is gone.
            WritebackLost: the disk lost writes.
            OSError: the disk is full, or the record cannot be written.
        """
        while True:
            await self.checkpoint()
            await sleep_aligned(ROUND_SECONDS)

    async def checkpoint(self) -> None:
        """Checkpoint the position that was read one round earlier; do nothing if nothing has changed.

        Raises:
            ServerError, ConnectionLost: the server refused or is gone.
            WritebackLost: the disk lost writes.
            OSError: the disk is full, or the record cannot be written.
        """
        await self._round(at_once=False)

    async def checkpoint_now(self, sequence: int) -> None:
        """Wait until the group with this sequence number is committed in the engine, and checkpoint it.

        Raises:
            ServerError, ConnectionLost: the server refused or is gone.
            WritebackLost: the disk lost writes.
            OSError: the disk is full, or the record cannot be written.
        """
        await self._wait_committed(sequence)
        await self._round(at_once=True)

    async def before_non_transactional(self, gtid: Gtid, index: int) -> None:
        """Record durably that this replica is about to be sent non-transactional groups up to this GTID.

        The call waits while a backup of the server ends.

        Raises:
            ServerError, ConnectionLost: the server refused or is gone.
            OSError: the disk is nearly full, or the mark cannot be written.
        """
        database, statement = self._database, self._statement_at(gtid.sequence)
        if statement:
            await check_room_for_ddl(database.data_directory)
        mark = UncheckpointedMark(
            gtid=str(gtid),
            index=index,
            fingerprint=await fingerprint(database, statement) if statement else "",
            may_be_torn=bool(statement and database.unsynced_file_system),
        )
        async with database.binlog_server_lock.held(unless=self._is_mark_open):
            await self._store.update(unsettled=mark)

    async def _is_mark_open(self) -> bool:
        """Return whether an earlier connection has left marked groups, for which a backup would wait."""
        mark = self._store.current.unsettled
        return mark is not None and mark.sequence > await self._database.replica.applied_sequence()

    async def after_non_transactional(self, gtid: Gtid, index: int) -> None:
        """Wait until a non-transactional group is applied, then checkpoint it and clear the replica's mark.

        Raises:
            ServerError, ConnectionLost: the server refused or is gone.
            WritebackLost: the disk lost writes.
            OSError: the disk is full, or the record cannot be written.
        """
        await self._wait_applied(gtid.sequence)
        # The position is exactly this group's, since nothing was sent after it.
        position = CheckpointedPosition(gtid=str(gtid), index=index)
        async with self._lock:
            await self._sync()
            await self._store.update(settled=position, unsettled=None)
            self._previous, self._previous_times = position, {}

    async def _wait_applied(self, sequence: int) -> None:
        while True:
            try:
                return await self._database.replica.wait_applied(sequence)
            except ServerError as error:
                if error.errno != Errno.QUERY_INTERRUPTED:  # `Database.set_position` interrupts such waits
                    raise

    async def _wait_committed(self, sequence: int) -> None:
        pause = FIRST_POLL_SECONDS
        while True:
            position = await self._read()
            if position is not None and _sequence(position) >= sequence:
                return
            await trio.sleep(pause)
            pause = min(1.3 * pause, LAST_POLL_SECONDS)

    async def _round(self, *, at_once: bool) -> None:
        """Checkpoint the previous round's position, or the current one (`at_once`)."""
        async with self._lock:
            liftable = self._ddl_marker.liftable()
            times = await self._times()
            position = await self._read()
            checkpointed, settled_times = (
                (position, times) if at_once else (self._previous, self._previous_times)
            )
            if checkpointed is not None and _sequence(checkpointed) <= _sequence(self._store.current.settled):
                checkpointed = None
            if checkpointed is None and liftable is None and position == self._previous:
                return
            await self._sync()
            self._previous, self._previous_times = position, times
            if checkpointed is not None:
                # A promoted replica may leave its mark behind; the group that it marked is checkpointed now.
                left = {"unsettled": None} if checkpointed.binlog is not None else {}
                await self._store.update(settled=checkpointed, **settled_times, **left)
                await self._purge(checkpointed.binlog)
            if liftable is not None:
                await self._ddl_marker.lift(liftable)

    async def _times(self) -> dict[str, float]:
        """Return the node record's times for the position that is read next."""
        at = self._ddl_marker.quiet_until()
        since = at if self._store.current.tenure is None else await self._running.since()
        return {"settled_at": at, "running_seconds": max(0.0, at - since)}

    async def _sync(self) -> None:
        """Flush the engine logs and sync the data directory; after lost writes a sync falsely succeeds."""
        await self._database.flush_engine_logs()
        directory = self._database.data_directory
        if self._lost is None:
            try:
                await sync_file_system(directory)
            except OSError as error:
                if error.errno in _TRANSIENT_ERRNOS:
                    raise
                self._lost = WritebackLost(directory, error.strerror or str(error))
        if self._lost is not None:
            raise self._lost

    async def _purge(self, checkpointed: BinlogPosition | None) -> None:
        """Purge the binlog files before the checkpointed position's file, which recovery does not read."""
        if checkpointed is not None and checkpointed.file != self._first_kept_file:
            await self._database.purge_binlogs(checkpointed)
            self._first_kept_file = checkpointed.file


def replica_position(database: Database, index_of: Callable[[int], int | None]) -> PositionReader:
    """Return a replica's position reader, which uses `gtid_slave_pos`.

    That position changes within each applied transaction.

    Args:
        database: the replica's server.
        index_of: returns the log index of the group with a sequence number, if it is known.
    """

    async def read() -> CheckpointedPosition | None:
        gtid = await database.position()
        if gtid is None:
            return None
        return CheckpointedPosition(gtid=str(gtid), index=index_of(gtid.sequence) or 0)

    return read


def primary_position(
    commits: EngineCommits, acknowledged: Callable[[], CheckpointedPosition | None]
) -> PositionReader:
    """Return a primary's position reader, for groups that a quorum has acknowledged *and* InnoDB committed.

    `gtid_binlog_pos` would be too high, since it counts groups that still wait for their ACK. And a group
    that was just acknowledged may not have been committed in the engine yet.

    Args:
        commits: knows what the primary's engine has committed.
        acknowledged: returns the newest group that the capture has acknowledged, with its binlog position.
    """
    latest: CheckpointedPosition | None = None

    async def read() -> CheckpointedPosition | None:
        nonlocal latest
        candidate = acknowledged()
        if candidate is None or candidate == latest or candidate.binlog is None:
            return latest
        if await commits.includes(_sequence(candidate), candidate.binlog):
            latest = candidate
        return latest

    return read


def _sequence(checkpointed: CheckpointedPosition) -> int:
    return int(checkpointed.gtid.rpartition("-")[2]) if checkpointed.gtid else 0
