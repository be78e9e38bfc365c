"""A lagging replica applies transactional groups in parallel, and all other groups serially.

MariaDB's worker threads begin transactions optimistically and commit them in log order, each with its GTID.
The data therefore always matches one position, even after a crash.

The SQL thread alone applies non-transactional groups, and any group on which a worker thread fails. It also
applies everything while it keeps up, because it is faster for a single transaction and never runs one twice.
"""

from collections import deque
from statistics import fmean

import trio

from wolfscale.common import logs
from wolfscale.mysql.mariadb_versions import can_apply_in_parallel
from wolfscale.replication.binlog_server.binlog_server import BinlogServer
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.lock_waits import lock_holders
from wolfscale.replication.mariadb.replica.applied import AppliedTracker

log = logs.logger("wolfscale.replication.parallel_apply")

BEHIND_SECONDS = 0.5
"""A replica counts as lagging if it needs longer than this to apply the groups that it was sent."""
MIN_BACKLOG = 16
"""A backlog of fewer transactions than this is not worth restarting the replica threads for."""
CURRENT_SECONDS = 30.0
"""The worker threads are stopped when the replica has not lagged for this long."""
TRIAL_POLLS = 4
"""The worker threads are stopped if they are slower than the SQL thread over this many polls.

A poll takes `BEHIND_SECONDS`. Worker threads are slower when most transactions change the same row.
"""
PAUSE_SECONDS = 10.0
"""Worker threads that were slower than the SQL thread are not tried again for this long."""


class ParallelApply:
    """The node starts a replica's parallel worker threads when it lags, and stops them afterwards."""

    def __init__(self, database: Database, binlog_server: BinlogServer, tracker: AppliedTracker) -> None:
        """Set up the control of parallel replication without starting it.

        Args:
            database: the server.
            binlog_server: the binlog server from which the server replicates.
            tracker: follows the server's applied position.
        """
        self._database = database
        self._applier = database.applier
        self._binlog_server = binlog_server
        self._tracker = tracker
        self._starts, self._errors = logs.Repetition(), logs.Repetition()
        self._serial_speed = 0.0
        """The SQL thread applied this many transactions a second before the worker threads started."""

    async def run(self) -> None:
        """Switch between serial and parallel apply until cancelled; the threads then stay as they are.

        Raises:
            ServerError, ConnectionLost: the server refused a statement, or is gone.
        """
        if self._database.apply_threads == 1 or not can_apply_in_parallel(self._database.version):
            return
        gate, applier = self._binlog_server.gate, self._applier
        gate.applier = applier
        while True:
            if applier.parallel:
                pause = await self._watch_workers()
                await applier.switch(parallel=False)
                # The worker threads stay configured if something else has stopped the replica threads.
                await trio.sleep(BEHIND_SECONDS if applier.parallel else pause)
            else:
                self._serial_speed = await self._wait_behind()
                await applier.switch(parallel=True, unless=lambda: gate.in_use)
                if applier.parallel and (times := self._starts.times("")):
                    log.info("MariaDB is behind, applying in parallel", times=times)

    @property
    def _sent(self) -> int:
        return self._binlog_server.served.sequence if self._binlog_server.served is not None else 0

    def _has_backlog(self) -> bool:
        return (
            self._sent - self._tracker.applied_sequence >= MIN_BACKLOG and not self._binlog_server.gate.in_use
        )

    async def _wait_behind(self) -> float:
        """Wait until the SQL thread cannot keep up, and return its transactions per second."""
        tracker = self._tracker
        while True:
            await self._binlog_server.changes.sleep_until(self._has_backlog)
            sent = self._sent
            await trio.sleep(BEHIND_SECONDS)
            if tracker.applied_sequence >= sent:
                continue
            # Measure from commit to commit. Stopping then rolls back a transaction that has only just begun.
            await tracker.changes.wait()
            applied, began = tracker.applied_sequence, trio.current_time()
            await trio.sleep(BEHIND_SECONDS)
            if tracker.is_behind():
                await tracker.changes.wait()
            if self._has_backlog():
                return (tracker.applied_sequence - applied) / (trio.current_time() - began)

    async def _watch_workers(self) -> float:
        """Wait until the worker threads should stop, and return the seconds before they may start again."""
        gate, tracker = self._binlog_server.gate, self._tracker
        behind_at = trio.current_time()
        progress: deque[int] = deque(maxlen=TRIAL_POLLS)
        while self._applier.parallel and trio.current_time() < behind_at + CURRENT_SECONDS:
            sent, applied = self._sent, tracker.applied_sequence
            with trio.move_on_after(BEHIND_SECONDS):
                await gate.changes.wait_until(lambda: gate.waits_for_sql_thread)
                break
            if tracker.applied_sequence >= sent:
                continue
            behind_at = trio.current_time()
            if tracker.applied_sequence > applied:
                # Skip polls without progress: a large transaction or a lock would delay the SQL thread too.
                progress.append(tracker.applied_sequence - applied)
                if len(progress) == TRIAL_POLLS and fmean(progress) < self._serial_speed * BEHIND_SECONDS:
                    return PAUSE_SECONDS
            elif await self._are_stuck():
                break
        return 0.0

    async def _are_stuck(self) -> bool:
        if error := (await self._applier.status()).worker_error:
            if times := self._errors.times(error):
                log.warning(
                    "a parallel replication worker stopped, so MariaDB applies the log serially",
                    reason=error,
                    times=times,
                )
            return True
        # MariaDB detects no deadlock when one worker thread waits for a session, the session for a second
        # worker thread, and the second for the commit of the first.
        for worker in await self._database.replica.busy_worker_ids():
            if await lock_holders(self._database.query, worker) is not None:
                return True
        return False
