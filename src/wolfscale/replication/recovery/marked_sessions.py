"""This module tracks, by session, the non-transactional statements that are running on the primary.

A proxy reports when such a statement begins and ends. A proxy that dies reports nothing more, but its session
in MariaDB may still be executing. So a session stays marked until the server no longer knows it.
"""

from collections.abc import Collection, Iterator
from contextlib import contextmanager

from wolfscale.common.tasks.changes import Changes
from wolfscale.common.tasks.timers import sleep_aligned
from wolfscale.mysql.changed_tables import TableName, changed_tables
from wolfscale.mysql.errors import ServerError
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.filesystem import check_room_for_ddl
from wolfscale.replication.recovery.durable_ddl_marker import DurableDdlMarker

SWEEP_SECONDS = 2.0


class MarkedSessions:
    """This class reports each session's non-transactional statements to the `DurableDdlMarker`.

    An instance belongs to one term as primary. Any task of the event loop may call it.
    """

    def __init__(self, database: Database, mark: DurableDdlMarker) -> None:
        self._database = database
        self._mark = mark
        self._open: dict[int, int] = {}
        self._named: dict[int, set[TableName]] = {}
        self._changed: dict[TableName, int] = {}
        self._changes = Changes()

    @property
    def count(self) -> int:
        """Return the number of sessions that are running a non-transactional statement."""
        return len(self._open)

    def is_open(self, connection_id: int) -> bool:
        """Return whether a session is running a non-transactional statement."""
        return connection_id in self._open

    async def begin(
        self, connection_id: int, tables: Collection[TableName] | None = None, *, is_program: bool = False
    ) -> None:
        """Make the DDL marker durable before a session's non-transactional statement is sent.

        While the session is marked, a switchover ends it, even one of the node's account.

        Args:
            connection_id: the session's connection id in this MariaDB.
            tables: the tables whose rows the statement may change; None if its text does not show them.
            is_program: whether the command may run several statements, as a CALL does.

        Raises:
            OSError: the disk is nearly full, or the mark cannot be written; the statement must not be sent.
        """
        self._database.sessions.marked.add(connection_id)
        if is_program:
            self._database.sessions.programs.add(connection_id)
        await check_room_for_ddl(self._database.data_directory)
        await self._begin(connection_id, tables)

    async def _begin(self, connection_id: int, tables: Collection[TableName] | None) -> None:
        reason = f"session {connection_id} runs DDL or another non-transactional statement"
        await self._mark.begin(reason, session=connection_id, tables=tables)
        self._open[connection_id] = self._open.get(connection_id, 0) + 1
        self._named.setdefault(connection_id, set()).update(tables or ())

    def take_changed(self) -> dict[TableName, int]:
        """Return the tables of the sessions that were unmarked since the last call, each with its session."""
        changed, self._changed = self._changed, {}
        return changed

    async def wait_changed(self) -> dict[TableName, int]:
        """Wait until `take_changed` has a table, and return its result."""
        await self._changes.wait_until(lambda: bool(self._changed))
        return self.take_changed()

    def end(self, connection_id: int, *, finished: bool) -> None:
        """Unmark a session if its statement got a response; otherwise leave it to `sweep`."""
        if finished:
            self._close(connection_id)

    @contextmanager
    def ending(self, connection_id: int) -> Iterator[None]:
        """Unmark a session after a block, unless that has left a statement without a response."""
        try:
            yield
        except ServerError:
            self._close(connection_id)
            raise
        self._close(connection_id)

    async def run(self, statement: str) -> None:
        """Execute one of the node's own non-transactional statements under the DDL marker.

        Raises:
            ServerError, ConnectionLost: the server refused, or is gone.
            OSError: the mark cannot be written.
        """
        async with await self._database.connect() as connection:
            await self._begin(connection.connection_id, changed_tables(statement, ""))
            with self.ending(connection.connection_id):
                await connection.query(statement)

    def forget_all(self) -> None:
        """Unmark all sessions after the server was killed; recovery relies on the DDL marker on disk."""
        self._database.sessions.marked.clear()
        self._database.sessions.programs.clear()
        for connection_id in list(self._open):
            while connection_id in self._open:
                self._close(connection_id)

    async def sweep(self) -> None:
        """Periodically unmark the sessions that the server no longer knows, until cancelled.

        Raises:
            ServerError, ConnectionLost: the server refused or is gone.
        """
        while True:
            await sleep_aligned(SWEEP_SECONDS)
            if not self._open:
                continue
            # A session that connects while the list is fetched is not in it, and must stay marked.
            opened_before = set(self._open)
            for connection_id in opened_before - await self._database.sessions.ids():
                while connection_id in self._open:
                    self._close(connection_id)

    def _close(self, connection_id: int) -> None:
        count = self._open.get(connection_id, 0)
        if count == 0:
            return
        if count == 1:
            del self._open[connection_id]
            self._database.sessions.marked.discard(connection_id)
            self._database.sessions.programs.discard(connection_id)
            self._changed |= dict.fromkeys(self._named.pop(connection_id), connection_id)
            self._changes.notify()
        else:
            self._open[connection_id] = count - 1
        self._mark.end(connection_id)
