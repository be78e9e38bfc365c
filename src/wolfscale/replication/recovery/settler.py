"""Keeps the settled record: up to where the data survives a power cut, whole.

MariaDB does not sync at each commit, so about once a second the node reads a position, has the engines
write their logs, calls `syncfs`, and only then records it. What is recorded was read one round earlier:
a position read just before `syncfs` vouched for too much once in twenty power cuts, the one before it never.

A group that is no plain transaction (DDL, accounts, sequences, Aria, XA) is whole only once settled. A
replica is given such groups apart, with a mark on the disk; on a primary the intent mark is on the disk
before the statement is sent, and is lifted by the first round that begins after it has ended.
"""

import errno
import time
from collections.abc import Awaitable, Callable

import trio

from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.net.timers import sleep_aligned
from wolfscale.replication.errors import WritebackLost
from wolfscale.replication.mariadb.binlog_files import BinlogPosition, order
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.filesystem import sync_file_system
from wolfscale.replication.recovery.durable_intent_mark import DurableIntentMark
from wolfscale.replication.recovery.node_record import RecordStore, Settled, Unsettled

ROUND_SECONDS = 1.0
FIRST_POLL_SECONDS, LAST_POLL_SECONDS = 0.005, 0.05
"""Between two looks whether a group is committed in the engine: the first, and what it grows to."""

_PASSING = frozenset({errno.ENOSPC, errno.EDQUOT, errno.EMFILE, errno.ENFILE})
"""Nothing is lost by them: the data waits in memory until there is room, or until a sync can begin."""

PositionReader = Callable[[], Awaitable[Settled | None]]
"""Reads a position that is committed in the engine; None while there is none to vouch for."""


class Settler:
    """Makes positions of one server durable while it has one role. Any task may call it."""

    def __init__(
        self, database: Database, store: RecordStore, intent_mark: DurableIntentMark, read: PositionReader
    ) -> None:
        """Prepare; nothing runs yet.

        Args:
            database: the server.
            store: the node's record.
            intent_mark: the node's.
            read: the role's way to read a position: `replica_position` or `primary_position`.
        """
        self._database = database
        self._store = store
        self._intent_mark = intent_mark
        self._read = read
        self._lock = trio.Lock()
        self._previous: Settled | None = None
        self._previous_at = 0.0
        self._first_kept_file = ""
        self._lost: WritebackLost | None = None

    async def run(self) -> None:
        """Settle about once a second until cancelled.

        Raises:
            ServerError, ConnectionLost: the server refused or is gone.
            WritebackLost: the disk lost writes.
            OSError: the disk is full, or the record cannot be written.
        """
        while True:
            await self.settle()
            await sleep_aligned(ROUND_SECONDS)

    async def settle(self) -> None:
        """Take one round: settle what was read a round earlier. Does nothing where nothing has moved.

        Raises:
            ServerError, ConnectionLost: the server refused or is gone.
            WritebackLost: the disk lost writes.
            OSError: the disk is full, or the record cannot be written.
        """
        await self._round(at_once=False)

    async def settle_now(self, sequence: int) -> None:
        """Wait until the group with this sequence number is committed in the engine, and settle it.

        Raises:
            ServerError, ConnectionLost: the server refused or is gone.
            WritebackLost: the disk lost writes.
            OSError: the disk is full, or the record cannot be written.
        """
        await self._wait_committed(sequence)
        await self._round(at_once=True)

    async def before_not_plain(self, gtid: Gtid, index: int) -> None:
        """Mark that this replica is about to be given groups that are no plain transactions, up to this one.

        Raises:
            OSError: the mark cannot be written.
        """
        await self._store.update(unsettled=Unsettled(gtid=str(gtid), index=index))

    async def after_not_plain(self, gtid: Gtid, index: int) -> None:
        """Wait until the group is applied, settle it and take the mark away; returns then only.

        Raises:
            ServerError, ConnectionLost: the server refused or is gone.
            WritebackLost: the disk lost writes.
            OSError: the disk is full, or the record cannot be written.
        """
        await self._wait_committed(gtid.sequence)
        # The position is this very group's, since nothing was sent after it.
        await self._round(alone=Settled(gtid=str(gtid), index=index))

    async def _wait_committed(self, sequence: int) -> None:
        pause = FIRST_POLL_SECONDS
        while True:
            position = await self._read()
            if position is not None and _sequence(position) >= sequence:
                return
            await trio.sleep(pause)
            pause = min(1.3 * pause, LAST_POLL_SECONDS)

    async def _round(self, *, at_once: bool = False, alone: Settled | None = None) -> None:
        """Settle what was read a round earlier, or what is read now, or what a replica was given alone."""
        async with self._lock:
            liftable = self._intent_mark.liftable()
            at = time.time()
            position = await self._read()
            settled, settled_at = (position, at) if at_once else (self._previous, self._previous_at)
            if settled is not None and _sequence(settled) <= _sequence(self._store.current.settled):
                settled = None
            if alone is None and settled is None and liftable is None and position == self._previous:
                return
            await self._database.flush_engine_logs()
            await self._sync()
            self._previous, self._previous_at = position, at
            if alone is not None:
                await self._store.update(settled=alone, unsettled=None)
            elif settled is not None:
                # A replica that is promoted may leave its mark behind: what that stood for is settled now.
                left = {"unsettled": None} if settled.binlog is not None else {}
                await self._store.update(settled=settled, settled_at=settled_at, **left)
                await self._purge(settled.binlog)
            if liftable is not None:
                await self._intent_mark.lift(liftable)

    async def _sync(self) -> None:
        """Sync the data; one that failed is never tried again, since it would succeed without them."""
        directory = self._database.data_directory
        if self._lost is None:
            try:
                await sync_file_system(directory)
            except OSError as error:
                if error.errno in _PASSING:
                    raise
                self._lost = WritebackLost(directory, error.strerror or str(error))
        if self._lost is not None:
            raise self._lost

    async def _purge(self, settled: BinlogPosition | None) -> None:
        """Delete binlog files that the log has made superfluous; recovery reads from the settled one on."""
        if settled is not None and settled.file != self._first_kept_file:
            await self._database.purge_binlogs(settled)
            self._first_kept_file = settled.file


def replica_position(database: Database, index_of: Callable[[int], int | None]) -> PositionReader:
    """Return the reader for a replica: `gtid_slave_pos` changes in each applied transaction.

    Args:
        database: the server.
        index_of: the log index of the group with a sequence number, if it is known.
    """

    async def read() -> Settled | None:
        gtid = await database.position()
        if gtid is None:
            return None
        return Settled(gtid=str(gtid), index=index_of(gtid.sequence) or 0)

    return read


def primary_position(database: Database, acknowledged: Callable[[], Settled | None]) -> PositionReader:
    """Return the reader for a primary: what a quorum has acknowledged *and* the engine has committed.

    `gtid_binlog_pos` would vouch for too much, since it counts groups that still wait; and a group that
    was acknowledged just now may not have reached the engine.

    Args:
        database: the server.
        acknowledged: the newest group that the capture has acknowledged, with its binlog position.
    """
    latest: Settled | None = None

    async def read() -> Settled | None:
        nonlocal latest
        candidate = acknowledged()
        if candidate is not None and candidate != latest and candidate.binlog is not None:
            engine = await database.engine_position()
            if _reaches(engine, candidate.binlog):
                latest = candidate
        return latest

    return read


def _reaches(engine: BinlogPosition, wanted: BinlogPosition) -> bool:
    """Whether a position is at or after another in the binlog of one primary."""
    return (*order(engine.file), engine.offset) >= (*order(wanted.file), wanted.offset)


def _sequence(settled: Settled) -> int:
    return int(settled.gtid.rpartition("-")[2]) if settled.gtid else 0
