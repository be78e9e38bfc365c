"""A server replicates from the feed with an I/O thread that receives and an SQL thread that applies.

In parallel replication the SQL thread hands the transactions to worker threads, which commit them in order.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, field, replace

import trio

from wolfscale.mysql.client import Result
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.literals import literal
from wolfscale.mysql.redaction import redact
from wolfscale.replication.mariadb.applier_limits import lift_limits

_WAIT_SECONDS = 0.1
_SET_SECONDS = 10.0
_THREADS = "information_schema.processlist WHERE user='system user'"
_APPLIERS = f"{_THREADS} AND command IN ('Slave_SQL', 'Slave_worker')"
_BUSY_WORKERS = (
    f"{_THREADS} AND command='Slave_worker' AND state NOT REGEXP '^(Commit|Waiting for (work|prior|backup))'"
)
"""The condition matches the worker threads that have not begun to commit.

A worker thread that is killed while it waits for a backup's lock may commit in spite of the lock
(`wait_for_prior_commit2` in sql/sql_class.cc).
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReplicaStatus:
    """The replica status holds the fields of SHOW SLAVE STATUS that the node uses.

    Attributes:
        configured: whether the server has a primary to replicate from.
        io_running: whether the I/O thread is connected ("Yes", not "Connecting" or "Preparing").
        sql_running: whether the SQL thread is running.
        io_errno: the I/O thread's last error number; 0 if there is none.
        io_error: the I/O thread's last error message.
        sql_errno: the SQL thread's last error number; 0 if there is none.
        sql_error: the SQL thread's last error message.
        unredacted_sql_error: that message with its statement and values, to be parsed and never shown.
        received: the GTID position received so far, as a string.
        worker_error: the error that stopped parallel replication. It is kept apart from `sql_error`, since it
            says nothing about the data until the SQL thread meets it too.
    """

    configured: bool = False
    io_running: bool = False
    sql_running: bool = False
    io_errno: int = 0
    io_error: str = ""
    sql_errno: int = 0
    sql_error: str = ""
    unredacted_sql_error: str = field(default="", repr=False)
    received: str = ""
    worker_error: str = ""


class ReplicaThreads:
    """The node starts, stops and inspects one server's replica threads; query errors propagate.

    Args:
        query: runs a statement on the server.

    Attributes:
        parallel: whether worker threads may be running; they must be given only transactional groups.
        switching: whether `switch` has begun and not ended; if it was cancelled, the threads may be stopped.
        analyzes: whether the SQL thread has the limits for ANALYZE TABLE; None if that is not known.
    """

    def __init__(self, query: Callable[[str], Awaitable[Result]]) -> None:
        self.parallel = False
        self.switching = False
        self.analyzes: bool | None = False
        self._query = query
        self._lock = trio.Lock()
        self._stop_begun = False
        self._workers_stopped = False
        """Until the next start, the server shows the error of a worker thread that `stop` has killed."""

    async def start(self, *, host: str, port: int, user: str, password: str) -> None:
        """Start replicating from the feed at `gtid_slave_pos`, replacing any earlier primary.

        TLS, which replicas require by default since MariaDB 11.4, is turned off because the feed is on this
        machine.

        Args:
            host: the feed's address on this machine.
            port: the feed's port.
            user: the user name for the feed.
            password: the password for the feed.
        """
        await self.stop()
        await self.set_limits(analyzes=False)
        await self._query(
            f"CHANGE MASTER TO MASTER_HOST={literal(host)}, MASTER_PORT={port}, MASTER_USER={literal(user)}, "
            f"MASTER_PASSWORD={literal(password)}, MASTER_USE_GTID=slave_pos, MASTER_CONNECT_RETRY=1, "
            "MASTER_HEARTBEAT_PERIOD=5, MASTER_SSL=0"
        )
        await self.restart()
        self.switching = False

    async def set_limits(self, *, analyzes: bool) -> None:
        """Give an idle or stopped SQL thread the limits of `lift_limits`, and leave the I/O thread alone."""
        async with self._lock:
            self.analyzes = None
            await self._query(f"SET GLOBAL init_slave={literal(lift_limits(analyzes=analyzes))}")
            if (await self._status()).sql_running:
                # Nothing else starts a thread that has stopped without an error.
                with trio.move_on_after(_SET_SECONDS, shield=True) as limit:
                    await self._restart_sql_thread()
                if limit.cancelled_caught:
                    await self._restart_sql_thread()
            self.analyzes = analyzes

    async def restart(self) -> None:
        """Start the replica threads that have stopped."""
        async with self._lock:
            await self._restart()

    async def stop(self) -> None:
        """Stop the replica threads, if any are running; they will restart without worker threads."""
        async with self._lock:
            await self._stop()

    async def resume(self) -> None:
        """Start the threads if the node has stopped them; a stop by a backup or an administrator stays."""
        async with self._lock:
            if self._stop_begun:
                # A cancelled STOP SLAVE may still be waiting for a rollback.
                await self._stop()
                await self._restart()

    async def switch(self, workers: int, *, unless: Callable[[], bool] = lambda: False) -> None:
        """Restart replication with this many worker threads; unapplied groups are fetched again.

        Nothing changes if something else has stopped the threads, or if the SQL thread has stopped on an
        error.

        Args:
            workers: the number of worker threads; 0 for the SQL thread alone.
            unless: cancels the switch if it returns True; no other task runs between the call and the setting
                of `parallel`.
        """
        async with self._lock:
            status = await self._status()
            if not (status.sql_running or status.worker_error or self.switching) or unless():
                return
            self.switching = True
            if workers:
                self.parallel = True
                await self._query("STOP SLAVE")
                # If cancelled, the statement could reach the server after a later one that turns the worker
                # threads off.
                with trio.move_on_after(_SET_SECONDS, shield=True):
                    await self._query(
                        f"SET GLOBAL slave_parallel_threads={workers}, slave_parallel_mode='optimistic', "
                        "slave_domain_parallel_threads=0"
                    )
            else:
                await self._stop()
            await self._restart()
            self.switching = False

    async def _restart_sql_thread(self) -> None:
        await self._query("STOP SLAVE SQL_THREAD")
        await self._query("START SLAVE SQL_THREAD")

    async def _restart(self) -> None:
        await self._query("START SLAVE")
        self._stop_begun = self._workers_stopped = False

    async def _stop(self) -> None:
        self._stop_begun = True
        if not self.parallel:
            await self._query("STOP SLAVE")
            return
        self._workers_stopped = True
        failure: ServerError | ConnectionLost | None = None
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._interrupt_workers)
            try:
                await self._query("STOP SLAVE")
            except (ServerError, ConnectionLost) as error:
                failure = error  # the nursery would wrap it
            nursery.cancel_scope.cancel()
        if failure is not None:
            raise failure
        await self._query("SET GLOBAL slave_parallel_threads=0")
        self.parallel = False

    async def _interrupt_workers(self) -> None:
        """Interrupt busy worker threads, since STOP SLAVE waits for every transaction they have begun."""
        while True:
            await trio.sleep(_WAIT_SECONDS)
            with suppress(ServerError, ConnectionLost):
                for connection_id in await self.busy_worker_ids():
                    await self._query(f"KILL QUERY {connection_id}")

    async def wait_applied(self, sequence: int) -> None:
        """Wait until the replica has applied the group with this GTID sequence number."""
        while (await self._query(f"SELECT MASTER_GTID_WAIT('0-1-{sequence}', {_WAIT_SECONDS})")).value != "0":
            pass

    async def reset(self) -> None:
        """Forget the primary and delete the relay logs; the threads must be stopped."""
        await self._query("RESET SLAVE ALL")

    async def status(self) -> ReplicaStatus:
        """Return the status of the replica threads."""
        async with self._lock:
            return await self._status()

    async def _status(self) -> ReplicaStatus:
        rows = (await self._query("SHOW SLAVE STATUS")).mappings()
        if not rows:
            return ReplicaStatus()
        row = {name: value or "" for name, value in rows[0].items()}
        status = ReplicaStatus(
            configured=True,
            io_running=row["Slave_IO_Running"] == "Yes",
            sql_running=row["Slave_SQL_Running"] == "Yes",
            io_errno=int(row["Last_IO_Errno"]),
            io_error=redact(row["Last_IO_Error"]),
            sql_errno=int(row["Last_SQL_Errno"]),
            sql_error=redact(row["Last_SQL_Error"]),
            unredacted_sql_error=row["Last_SQL_Error"],
            received=row["Gtid_IO_Pos"],
        )
        if self.parallel or self._workers_stopped:
            error = "" if self._workers_stopped else status.sql_error
            return replace(status, sql_errno=0, sql_error="", unredacted_sql_error="", worker_error=error)
        return status

    async def is_blocked(self) -> bool:
        """Return whether an applier thread waits for a session to release a table's metadata lock."""
        result = await self._query(
            "SELECT 1 FROM information_schema.processlist WHERE user='system user' "
            "AND state LIKE 'Waiting for table metadata lock%'"
        )
        return bool(result.rows)

    async def row_changer_ids(self) -> list[int]:
        """Return the ids of the applier threads that are executing a row UPDATE or DELETE."""
        return await self._ids(f"{_APPLIERS} AND state REGEXP '^(Update|Delete)_rows'")

    async def busy_worker_ids(self) -> list[int]:
        """Return the ids of the worker threads that are in the middle of a transaction."""
        return await self._ids(_BUSY_WORKERS)

    async def waits_for_table(self, connection_id: int) -> bool:
        """Return whether a session waits for another session to release a table's metadata lock."""
        result = await self._query(
            f"SELECT 1 FROM information_schema.processlist WHERE id={connection_id} "
            "AND state LIKE 'Waiting for table metadata lock%'"
        )
        return bool(result.rows)

    async def applier_connection_id(self) -> int:
        """Return the id of a worker thread that waits for a lock, else the SQL thread's id, else 0."""
        found = await self._ids(
            f"{_APPLIERS} AND (command='Slave_SQL' OR state LIKE 'Waiting for %lock') "
            "ORDER BY command='Slave_SQL'"
        )
        return found[0] if found else 0

    async def _ids(self, threads: str) -> list[int]:
        return [int(row[0] or 0) for row in (await self._query(f"SELECT id FROM {threads}")).rows]
