"""A follower runs the leader's long ALTER beside the log, and commits it at the leader's COMMIT ALTER.

Nothing depends on this ALTER. It is rolled back whenever it is in the way, or differs from the statement that
the leader has committed, and the SQL thread then runs the logged statement like any other DDL.

Its phases go to a replication connection of their own, and each records a GTID in the server's one position.
So START ALTER gets the GTID at which the server stands, and COMMIT ALTER is sent under the binlog server's
marker when everything before it is applied.
"""

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field

import trio

from wolfscale.common import logs
from wolfscale.common.tasks.changes import Changes
from wolfscale.errors import first_leaf
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.binlog.two_phase_alter import Execution, Phase, build_phase, build_phase_gtid
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.replication.alters.alter_binlog_server import AlterBinlogServer, serving_alter
from wolfscale.replication.alters.alter_conflicts import AlterConflicts
from wolfscale.replication.alters.alter_connection import AlterConnection
from wolfscale.replication.binlog_server.binlog_server import BinlogServer
from wolfscale.replication.binlog_server.session import ReplicaGone
from wolfscale.replication.errors import DatabaseUnavailable
from wolfscale.replication.log.group_reader import LoggedGroup, short_group
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.frm import is_memory_table
from wolfscale.replication.mariadb.lock_waits import backups
from wolfscale.replication.mariadb.replica.replica_threads import BESIDE
from wolfscale.replication.mariadb.server.process import Account
from wolfscale.replication.members.cluster import Cluster, primary_of
from wolfscale.replication.members.notice import MemberFacts

log = logs.logger("wolfscale.replication.alter")

POLL_SECONDS = 0.01
NOTICE_SECONDS = 0.1
"""The leader's notice is looked at no more often than this, although each commit wakes the task."""
WATCH_SECONDS = 0.25
RETRY_SECONDS = 1.0
HANG_SECONDS = 5.0
"""The connection of an ALTER that has failed hangs for good if it does not stop within this time."""
_REMEMBERED = 100
_STOPPED = "its replication connection has stopped"
_LIMITED = "it fills a MEMORY table, which may outgrow the max_heap_table_size of a worker thread"
_HANGS = (
    "an ALTER has failed here that the leader has committed, which leaves a replica thread hanging; the node "
    "kills it, starts it again and repairs the table"
)


@dataclass(slots=True, kw_only=True)
class _Attempt:
    """An attempt is one run of an ALTER on this server.

    Attributes:
        start: the GTID sequence number of the leader's START ALTER.
        execution: the statement and the settings with which it runs here.
        gtid: the GTID under which it has begun here; None until then.
        commit: the leader's COMMIT ALTER, once everything before it is applied.
        is_committing: whether that has been sent, so that the ALTER must no longer be killed.
    """

    start: int
    execution: Execution
    gtid: Gtid | None = None
    commit: LoggedGroup | None = None
    is_committing: bool = False
    began_at: float = field(default_factory=trio.current_time)


class FollowerAlters:
    """One task runs one ALTER at a time, and outlives the server's roles.

    Args:
        cluster: the node and its peers.
        database: the MariaDB server.
        log_binlog_server: the binlog server of the first replication connection.
        login: the account with which MariaDB logs in to a binlog server.
        is_fit: returns whether the server is a replica that has the leader's tables.
    """

    def __init__(
        self,
        cluster: Cluster,
        database: Database,
        log_binlog_server: BinlogServer,
        login: Account,
        is_fit: Callable[[], bool],
    ) -> None:
        self._cluster = cluster
        self._database = database
        self._log_binlog_server = log_binlog_server
        self._login = login
        self._is_fit = is_fit
        self._connection = AlterConnection(database)
        self._changes = Changes()
        self._attempt: _Attempt | None = None
        self._is_attended = False
        self._hangs = False
        self._begun: deque[int] = deque(maxlen=_REMEMBERED)
        self._ended: deque[int] = deque(maxlen=_REMEMBERED)

    @property
    def is_running(self) -> bool:
        """Return whether an ALTER may be running beside the log."""
        return self._attempt is not None

    def seconds_before(self, sequence: int) -> float:
        """Return how long the ALTER has been running that this group commits; 0 for any other group."""
        if (attempt := self._attempt) is None:
            return 0.0
        group = short_group(self._cluster.log, sequence)
        is_its_end = group is not None and group.alter is not None and group.alter.start == attempt.start
        return trio.current_time() - attempt.began_at if is_its_end else 0.0

    def end(self, start: int) -> bool:
        """Note that the ALTER with this START ALTER must not begin any more; return whether it ever has."""
        self._ended.append(start)
        return start in self._begun

    async def commit(self, group: LoggedGroup, previous: Gtid | None) -> bool:
        """Commit a begun ALTER after the group `previous`; return False if it was rolled back instead.

        Raises:
            ReplicaGone: the server refused a statement, or is gone.
        """
        assert group.alter is not None
        try:
            if previous is not None:
                await self._database.replica.wait_applied(previous.sequence)
            if (attempt := self._attempt) is not None and attempt.start == group.alter.start:
                attempt.commit = group
                self._changes.notify()
                await self._changes.wait_until(lambda: self._attempt is not attempt)
            return await self._database.replica.applies_soon(group.gtid.sequence, 0)
        except (ServerError, ConnectionLost) as error:
            raise ReplicaGone(str(error)) from error

    async def stop(self) -> None:
        """Wait until the ALTER is committed or rolled back; the applier calls this before it stops.

        Raises:
            DatabaseUnavailable: the ALTER's connection hangs.
            ServerError, ConnectionLost: the server refused a statement, or is gone.
        """
        self._changes.notify()
        await self._changes.wait_until(lambda: self._attempt is None or self._hangs or not self._is_attended)
        if self._hangs:
            raise DatabaseUnavailable(_HANGS)
        if self._attempt is not None:
            await self._connection.close(interrupt=not self._attempt.is_committing)
            self._attempt = None

    async def watch(self) -> None:
        """Wait until the server must be killed.

        Raises:
            DatabaseUnavailable: the ALTER's connection hangs.
        """
        await self._changes.wait_until(lambda: self._hangs)
        raise DatabaseUnavailable(_HANGS)

    async def run(self) -> None:
        """Run the leader's long ALTER statements until cancelled, which leaves a begun one to `stop`."""
        self._is_attended = True
        try:
            while True:
                start = await self._wait_wanted()
                try:
                    await self._try(start)
                except* (ServerError, ConnectionLost, OSError) as group:
                    log.info(
                        "this follower cannot run an ALTER at the same time as the leader",
                        reason=str(first_leaf(group)),
                    )
                    await self._close_after_error()
                self._attempt, self._hangs = None, False
                self._changes.notify()
                if self._wanted() == start:
                    await trio.sleep(RETRY_SECONDS)
        finally:
            self._is_attended = False
            self._changes.notify()

    def _primary(self) -> MemberFacts | None:
        primary = primary_of(self._cluster)
        return primary.notice if primary is not None else None

    def _may_run(self) -> bool:
        return self._database.applier.allows_others

    def _wanted(self) -> int | None:
        primary = self._primary()
        if primary is None or not primary.open_alters:
            return None
        if not (self._database.two_phase_alter and self._may_run() and self._is_fit()):
            return None
        return next((start for start in primary.open_alters if start not in self._ended), None)

    async def _wait_wanted(self) -> int:
        while (start := self._wanted()) is None:
            if (primary := self._primary()) is None or not primary.open_alters:
                await self._cluster.changes.wait()
            if self._wanted() is None:
                await trio.sleep(NOTICE_SECONDS)
        return start

    async def _try(self, start: int) -> None:
        if not await self._reach(start, start):
            return
        group = short_group(self._cluster.log, start)
        if group is None or group.alter is None or group.alter.execution is None:
            self._give_up(start, "the log does not hold its START ALTER in a form that is understood")
            return
        if await backups(self._database.query):
            return
        if await self._database.replica.has_killed_worker():
            await self._database.applier.restart()  # the server then has new worker threads
            return
        zone = await self._database.value("SELECT @@GLOBAL.time_zone") or ""
        if self._wanted() != start:
            return
        attempt = self._attempt = _Attempt(start=start, execution=group.alter.execution.in_time_zone(zone))
        async with serving_alter(self._login, group.format) as binlog_server:
            await self._connection.open(binlog_server.address, self._login)
            await self._begin(attempt, binlog_server)
            if attempt.gtid is None:
                await self._connection.close(interrupt=True)
            elif reason := await self._follow(attempt, binlog_server):
                log.info(
                    "rolling back the ALTER that this follower ran at the same time as the leader",
                    start=start,
                    reason=reason,
                )
                await self._roll_back(attempt.gtid, binlog_server)
            else:
                await self._commit(attempt, binlog_server)

    async def _reach(self, sequence: int, start: int) -> bool:
        """Wait until the server has applied a group; return False if the ALTER is no longer wanted."""
        while self._wanted() == start:
            if await self._database.replica.applies_soon(sequence, WATCH_SECONDS):
                return self._wanted() == start
        return False

    async def _begin(self, attempt: _Attempt, binlog_server: AlterBinlogServer) -> None:
        """Send START ALTER while the position stands still.

        Of two recorded GTIDs the position is the one whose group has *begun* later (`sub_id` in MariaDB's
        sql/rpl_gtid.cc), so the log can go on as soon as a worker thread has the group.
        """
        with self._log_binlog_server.gate.holds.hold() as hold:
            if not await self._reach(hold.limit, attempt.start):
                return
            if (gtid := await self._database.position()) is None or self._wanted() != attempt.start:
                return
            self._begun.append(attempt.start)
            attempt.gtid, attempt.began_at = gtid, trio.current_time()
            binlog_server.send(
                build_phase(gtid, Phase.START, gtid.sequence, attempt.execution, comment=BESIDE)
            )
            try:
                if not await self._wait_taken(1, binlog_server, HANG_SECONDS):
                    raise ConnectionLost("no worker thread has taken its START ALTER")
            except ServerError, ConnectionLost:
                # A START ALTER that began after the hold would set the position back.
                await self._close_after_error()
                raise
        log.info("running an ALTER at the same time as the leader", start=attempt.start)

    async def _wait_taken(self, groups: int, binlog_server: AlterBinlogServer, seconds: float) -> bool:
        """Wait until worker threads have begun this many phases, and return whether they have."""
        deadline = trio.current_time() + seconds
        while (status := await self._connection.status()) is not None and status.groups < groups:
            if status.is_stopped or binlog_server.is_broken or trio.current_time() > deadline:
                return False
            await trio.sleep(POLL_SECONDS)
        return status is not None

    async def _follow(self, attempt: _Attempt, binlog_server: AlterBinlogServer) -> str:
        """Wait for the leader's COMMIT ALTER; return the reason for a rollback, or "" if there is none."""
        conflicts: AlterConflicts | None = None
        while True:
            status = await self._connection.status()
            if status is None:
                return "the server has restarted"
            if status.is_stopped or status.error or binlog_server.is_broken:
                return self._give_up(attempt.start, status.error or _STOPPED)
            if conflicts is None and (thread := await self._connection.thread()) is not None:
                conflicts = AlterConflicts(self._database, thread)
            if (commit := attempt.commit) is not None:
                logged = commit.alter and commit.alter.execution
                if not (logged and attempt.execution.covers(logged)):
                    return self._give_up(attempt.start, "it has used the session's time zone or the clock")
                frm = await self._connection.new_definition(conflicts.thread) if conflicts else None
                if frm is None:
                    return self._give_up(attempt.start, "it has failed on this server")
                return self._give_up(attempt.start, _LIMITED) if is_memory_table(frm) else ""
            if conflicts is None and trio.current_time() > attempt.began_at + HANG_SECONDS:
                return "no worker thread runs it"  # a read lock may have ended it before it was seen
            if reason := await self._why_in_the_way(attempt.start, conflicts):
                return reason
            with trio.move_on_after(POLL_SECONDS if conflicts is None else WATCH_SECONDS):
                await self._changes.wait_until(lambda: attempt.commit is not None or not self._may_run())

    async def _why_in_the_way(self, start: int, conflicts: AlterConflicts | None) -> str:
        if not self._may_run():
            return "the replica threads are stopped"
        primary, served = self._primary(), self._log_binlog_server.served
        sent = served.sequence if served is not None else 0
        is_open = primary is not None and start in primary.open_alters
        # The binlog server sends nothing after a COMMIT ALTER until that has been dealt with here.
        if primary is not None and not is_open and sent >= primary.committed_sequence:
            return "the leader no longer runs it"
        if conflicts is None:
            return ""
        if await conflicts.blocks_log(sent, in_doubt=not is_open):
            return self._give_up(start, "the log waits for one of its locks")
        return "a backup needs its lock" if await conflicts.blocks_backup() else ""

    def _give_up(self, start: int, reason: str) -> str:
        self._ended.append(start)
        log.warning(
            "this follower will run an ALTER only after the leader has finished it, and will lag meanwhile",
            start=start,
            reason=reason,
        )
        return reason

    async def _roll_back(self, gtid: Gtid, binlog_server: AlterBinlogServer) -> None:
        """Roll the ALTER back without recording a GTID.

        MariaDB counts the ALTER statements that it has begun, and begins no more once the count reaches its
        number of worker threads. Only the Gtid event of a last phase lowers the count.
        """
        binlog_server.send(build_phase_gtid(gtid, Phase.ROLLBACK, gtid.sequence))
        await self._wait_taken(2, binlog_server, WATCH_SECONDS)
        await self._connection.close(interrupt=True)

    async def _commit(self, attempt: _Attempt, binlog_server: AlterBinlogServer) -> None:
        """Send COMMIT ALTER, and wait until the ALTER is committed or has failed."""
        assert attempt.commit is not None
        assert attempt.gtid is not None
        gtid, attempt.is_committing = attempt.commit.gtid, True
        binlog_server.send(
            build_phase(gtid, Phase.COMMIT, attempt.gtid.sequence, attempt.execution, comment=BESIDE)
        )
        while not await self._database.replica.applies_soon(gtid.sequence, WATCH_SECONDS):
            status = await self._connection.status()
            if (
                status is None
                or status.is_stopped
                or status.error
                or (binlog_server.is_broken and status.groups < 2)
            ):
                self._give_up(attempt.start, (status and status.error) or _STOPPED)
                with trio.move_on_after(HANG_SECONDS):
                    await self._connection.close(interrupt=False)
                    return
                self._hangs = True
                self._changes.notify()
                await self._database.wait_exit()
                return
        await self._connection.close(interrupt=False)
        seconds = round(trio.current_time() - attempt.began_at, 3)
        log.info(
            "committed the ALTER that this follower ran at the same time as the leader",
            gtid=gtid,
            seconds=seconds,
        )

    async def _close_after_error(self) -> None:
        """Close the connection, however long the server refuses that, unless the server is gone."""
        process_id = self._database.process_id
        while self._attempt is not None and self._database.process_id == process_id != 0:
            try:
                await self._connection.close(interrupt=not self._attempt.is_committing)
                return
            except ServerError, ConnectionLost:
                await trio.sleep(WATCH_SECONDS)
