"""A server replicates from the binlog server with an I/O thread that receives and an SQL thread that applies.

In parallel replication the SQL thread hands the transactions to worker threads, which commit them in order.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, field

import trio

from wolfscale.errors import WolfScaleError
from wolfscale.mysql.client import Result
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.literals import literal
from wolfscale.mysql.redaction import redact
from wolfscale.replication.log.gtid_position import parse_position
from wolfscale.replication.mariadb.replica.applier_limits import lift_limits

BESIDE = "/* beside the leader */ "
"""The ALTER of the second replication connection begins with this comment; see `alter_connection`."""

_WAIT_SECONDS = 0.1
_APPLY_SECONDS = 0.05
_SPARE_WORKERS = 2
"""The pool has this many worker threads that the default connection never takes."""
_THREADS = "information_schema.processlist WHERE user='system user'"
_APPLIERS = f"{_THREADS} AND command IN ('Slave_SQL', 'Slave_worker')"
_BUSY_WORKERS = (
    f"{_THREADS} AND command='Slave_worker' AND state NOT REGEXP '^(Commit|Waiting for (work|prior|backup))' "
    f"AND IFNULL(info, '') NOT LIKE '{BESIDE}%'"
)
"""The condition matches the worker threads that have not begun to commit.

A worker thread that is killed while it waits for a backup's lock may commit in spite of the lock
(`wait_for_prior_commit2` in sql/sql_class.cc).
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Source:
    """A source is a binlog server on this machine, and the login to it.

    Attributes:
        workers: the number of worker threads that may apply its groups; 0 if none ever do.
    """

    host: str
    port: int
    user: str
    password: str = field(repr=False)
    workers: int = 0

    @property
    def options(self) -> str:
        """Return the options of CHANGE MASTER that replicate from this source at `gtid_slave_pos`.

        TLS, which replicas require by default since MariaDB 11.4, is turned off on the loopback interface.
        """
        return (
            f"MASTER_HOST={literal(self.host)}, MASTER_PORT={self.port}, MASTER_USER={literal(self.user)}, "
            f"MASTER_PASSWORD={literal(self.password)}, MASTER_USE_GTID=slave_pos, MASTER_CONNECT_RETRY=1, "
            "MASTER_SSL=0"
        )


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


def failure(status: ReplicaStatus) -> tuple[int, str]:
    """Return the number and message of the error that stopped a replica thread, or (0, "")."""
    if status.sql_errno:
        return status.sql_errno, status.sql_error
    if status.sql_error and not status.sql_running:
        # "Query caused different errors on master and slave" carries the replica's own error number, which
        # may be 0.
        return Errno.UNKNOWN_ERROR, status.sql_error
    if status.io_errno:
        return status.io_errno, status.io_error
    return 0, ""


async def stop_connection(
    query: Callable[[str], Awaitable[Result]], statement: str, interrupt: Callable[[], Awaitable[None]] | None
) -> None:
    """Run a STOP SLAVE statement, and until it returns a task that interrupts what it waits for."""
    refusal: WolfScaleError | OSError | None = None
    async with trio.open_nursery() as nursery:
        if interrupt is not None:
            nursery.start_soon(interrupt)
        try:
            await query(statement)
        except (WolfScaleError, OSError) as error:
            refusal = error  # the nursery would wrap it
        nursery.cancel_scope.cancel()
    if refusal is not None:
        raise refusal


class ReplicaThreads:
    """These statements and queries concern one server's replica threads; query errors propagate.

    Only the `Applier` changes the threads.

    Args:
        query: runs a statement on the server.
    """

    def __init__(self, query: Callable[[str], Awaitable[Result]]) -> None:
        self._query = query

    async def configure(self, source: Source) -> None:
        """Set a stopped server up to replicate serially from a source at `gtid_slave_pos`.

        The pool of worker threads can be sized only while no connection replicates.
        """
        if source.workers:
            await self._query(
                "SET GLOBAL slave_parallel_mode='none', "
                f"slave_parallel_threads={source.workers + _SPARE_WORKERS}, "
                f"slave_domain_parallel_threads={source.workers}"
            )
        await self._query(f"CHANGE MASTER TO {source.options}, MASTER_HEARTBEAT_PERIOD=5")

    async def set_mode(self, *, parallel: bool) -> None:
        """Choose whether the default connection, which must be stopped, uses worker threads."""
        await self._query(f"SET GLOBAL slave_parallel_mode='{'optimistic' if parallel else 'none'}'")

    async def set_lenient(self, *, lenient: bool) -> None:
        """Switch the idempotent mode on or off, for the replica threads and for BINLOG statements."""
        await self._query(f"SET GLOBAL slave_exec_mode='{'IDEMPOTENT' if lenient else 'STRICT'}'")

    async def set_limits(self, *, analyzes: bool) -> None:
        """Choose the limits of `lift_limits` with which the next SQL thread starts."""
        await self._query(f"SET GLOBAL init_slave={literal(lift_limits(analyzes=analyzes))}")

    async def start(self) -> None:
        """Start the replica threads that have stopped."""
        await self._query("START SLAVE")

    async def restart_sql_thread(self) -> None:
        """Stop and start the SQL thread, if it is running."""
        if (await self.status()).sql_running:
            await self._query("STOP SLAVE SQL_THREAD")
            await self._query("START SLAVE SQL_THREAD")

    async def stop(self, *, interrupt_workers: bool = False) -> None:
        """Stop the replica threads, if any are running."""
        interrupt = self._interrupt_workers if interrupt_workers else None
        await stop_connection(self._query, "STOP SLAVE", interrupt)

    async def _interrupt_workers(self) -> None:
        """Interrupt busy worker threads, since STOP SLAVE waits for every transaction they have begun."""
        while True:
            await trio.sleep(_WAIT_SECONDS)
            with suppress(WolfScaleError, OSError):
                for connection_id in await self.busy_worker_ids():
                    await self._query(f"KILL QUERY {connection_id}")

    async def applied_sequence(self) -> int:
        """Return the GTID sequence number that the replica has applied, or 0."""
        position = parse_position((await self._query("SELECT @@GLOBAL.gtid_slave_pos")).value)
        return position.sequence if position is not None else 0

    async def applies_soon(self, sequence: int, seconds: float = _APPLY_SECONDS) -> bool:
        """Wait briefly for the group with this GTID sequence number, and return whether it is applied."""
        return (await self._query(f"SELECT MASTER_GTID_WAIT('0-1-{sequence}', {seconds})")).value == "0"

    async def wait_applied(self, sequence: int) -> None:
        """Wait until the replica has applied the group with this GTID sequence number."""
        while not await self.applies_soon(sequence, _WAIT_SECONDS):
            pass

    async def reset(self) -> None:
        """Forget the primary and delete the relay logs; the threads must be stopped."""
        await self._query("RESET SLAVE ALL")

    async def status(self) -> ReplicaStatus:
        """Return the server's own report; `Applier.status` tells worker threads' errors apart."""
        rows = (await self._query("SHOW SLAVE STATUS")).mappings()
        if not rows:
            return ReplicaStatus()
        row = {name: value or "" for name, value in rows[0].items()}
        return ReplicaStatus(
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

    async def has_killed_worker(self) -> bool:
        """Return whether a KILL has reached an idle worker thread, which makes its next group fail."""
        return bool(await self._ids(f"{_THREADS} AND command='Killed' AND state LIKE 'Waiting for work%'"))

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
