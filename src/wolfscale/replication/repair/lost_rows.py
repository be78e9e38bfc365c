"""A restarted server has lost the rows of its MEMORY tables, while the log goes on changing them.

A repair fetches them from the leader. While there is no leader to fetch them from, a replica continues
without them, and a new primary that lacks them empties the tables everywhere. MariaDB logs such a deletion
itself when a table is first opened after the start, but a replica opens the tables before it is promoted.
"""

from collections.abc import Awaitable, Callable, Sequence
from typing import Final

import trio

from wolfscale.common import logs
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.client import Result
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.literals import identifier, literal
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.replica.applier import Applier
from wolfscale.replication.mariadb.replica.replica_threads import ReplicaStatus
from wolfscale.replication.recovery.marked_sessions import MarkedSessions

log = logs.logger("wolfscale.replication.memory_tables")

_ERRNOS: Final = frozenset({Errno.KEY_NOT_FOUND, Errno.DUP_ENTRY})
"""A replica stops with these errors if it lacks a row, or has one that a new primary lost and reinserted."""
MEMORY_TABLES: Final = "engine = 'MEMORY' AND table_type = 'BASE TABLE'"
"""The condition finds MEMORY tables in information_schema, whose own tables are of type SYSTEM VIEW."""


class EmptiedTables:
    """The node tracks the MEMORY tables that the server's last start has emptied."""

    def __init__(self, database: Database, marked_sessions: MarkedSessions) -> None:
        """Start without any knowledge of the server's MEMORY tables.

        Args:
            database: the server.
            marked_sessions: sets the DDL marker while a table is truncated.
        """
        self._database = database
        self._marked_sessions = marked_sessions
        self._lock = trio.Lock()
        self._names: Sequence[tuple[str, str]] | None = None

    def on_start(self) -> None:
        """Note that the server has restarted, so that its MEMORY tables must be listed again."""
        self._names = None

    @property
    def are_empty(self) -> bool:
        """Return whether the server is known to have MEMORY tables that lack their rows."""
        return bool(self._names)

    async def current(self) -> list[TableName]:
        """Return the tables that may lack rows, under their present names."""
        await self.find()
        names = await self._database.tables(MEMORY_TABLES) if self._names else []
        return [TableName(*name) for name in names]

    def on_refilled(self) -> None:
        """Note that the MEMORY tables equal the leader's."""
        self._names = ()

    async def find(self) -> None:
        """List the server's MEMORY tables, once after each start.

        Raises:
            ServerError, ConnectionLost: the server returned an error or is gone.
        """
        async with self._lock:
            if self._names is None:
                self._names = await self._database.tables(MEMORY_TABLES)

    async def empty_everywhere(self) -> None:
        """Truncate the emptied MEMORY tables on all servers; a new primary does so before clients write.

        Raises:
            ServerError, ConnectionLost: the server returned an error or is gone.
            OSError: the DDL marker cannot be written.
        """
        await self.find()
        if self._names:
            log.info("MEMORY tables are empty since MariaDB was started", tables=len(self._names))
        for schema, name in self._names or ():
            try:
                await self._marked_sessions.run(f"TRUNCATE TABLE {identifier(schema)}.{identifier(name)}")
            except ServerError as error:
                if error.errno != Errno.NO_SUCH_TABLE:
                    log.warning(
                        "a MEMORY table that a restart emptied could not be truncated on all members, "
                        "so its copies may differ",
                        reason=str(error),
                    )
        self._names = ()


async def pass_lost_rows(
    query: Callable[[str], Awaitable[Result]], applier: Applier, status: ReplicaStatus
) -> bool:
    """Apply, in idempotent mode, a group that stopped the replica on the rows of a MEMORY table.

    Only this group is applied in that mode, because other tables' rows must match the log. The binlog server
    sends nothing after the group until it is checkpointed, which takes longer than noticing that it is
    applied.

    Args:
        query: runs a statement on the server.
        applier: the owner of the server's replica threads.
        status: the threads' status, with the error that stopped them.

    Returns:
        True if a MEMORY table caused the error; otherwise nothing was done.
    """
    if status.sql_errno not in _ERRNOS:
        return False
    table = "CONCAT(' event on table ', table_schema, '.', table_name, ';')"
    of_memory = await query(
        "SELECT 1 FROM information_schema.tables WHERE engine = 'MEMORY' "
        f"AND LOCATE({table}, {literal(status.unredacted_sql_error)}) LIMIT 1"
    )
    if not of_memory.rows:
        return False
    following = await applier.threads.applied_sequence() + 1
    async with applier.lenient():
        await applier.start()
        await applier.apply_until(following, _while_sql_thread_runs)
    return True


async def _while_sql_thread_runs(status: ReplicaStatus, _position: int) -> bool:
    return not status.sql_errno
