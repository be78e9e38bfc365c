"""A second replication connection runs one ALTER on a worker thread, while the first applies the log.

The connection has threads, relay logs and errors of its own, so the first one can be stopped and started
without ending the ALTER. Both share the pool of worker threads and `gtid_slave_pos`.
"""

from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import trio

from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.redaction import redact
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.replica.replica_threads import BESIDE, Source, stop_connection
from wolfscale.replication.mariadb.server.process import Account

NAME: Final = "wolfscale_alter"

_KILL_SECONDS: Final = 0.05
_NO_SUCH_CONNECTION: Final = 1617
_ALTER: Final = f"information_schema.processlist WHERE command='Slave_worker' AND info LIKE '{BESIDE}%'"


@dataclass(frozen=True, slots=True, kw_only=True)
class AlterStatus:
    """This record holds the state of the connection.

    Attributes:
        groups: the number of phases that worker threads have begun.
        is_stopped: whether the SQL thread has stopped.
        error: the error that the ALTER has reported; empty if there is none.
    """

    groups: int
    is_stopped: bool
    error: str


class AlterConnection:
    """The node opens, inspects and closes the connection through this object; query errors propagate."""

    def __init__(self, database: Database) -> None:
        self._database = database
        self._query = database.query

    async def open(self, address: tuple[str, int], login: Account) -> None:
        """Start replicating from the binlog server of one ALTER."""
        source = Source(host=address[0], port=address[1], user=login.user, password=login.password)
        await self._query(f"CHANGE MASTER '{NAME}' TO {source.options}")
        await self._query(f"SET GLOBAL {NAME}.slave_parallel_mode='conservative'")
        await self._query(f"START SLAVE '{NAME}'")

    async def status(self) -> AlterStatus | None:
        """Return the connection's state, or None if the server has no such connection."""
        try:
            # SHOW ALL SLAVES STATUS would wait for a STOP SLAVE of the first connection.
            rows = (await self._query(f"SHOW SLAVE '{NAME}' STATUS")).mappings()
        except ServerError as error:
            if error.errno != _NO_SUCH_CONNECTION:
                raise
            return None
        for row in rows:
            return AlterStatus(
                groups=int(row["Slave_DDL_Groups"] or 0),
                is_stopped=row["Slave_SQL_Running"] != "Yes",
                error=redact(row["Last_SQL_Error"] or ""),
            )
        return None

    async def thread(self) -> int | None:
        """Return the id of the worker thread that has the ALTER, or None if none shows it at the moment."""
        found = await self._database.value(f"SELECT id FROM {_ALTER}")
        return None if found is None else int(found)

    async def new_definition(self, thread: int) -> bytes | None:
        """Return the .frm file of the table that a thread's ALTER builds, or None if the ALTER has failed.

        One that has failed waits for the last phase too, and reports nothing until then. But it has deleted
        that file.

        Raises:
            OSError: the data directory cannot be read.
        """
        files = self._database.data_directory.glob(f"*/#sql-alter-*-{thread:x}.frm")
        with suppress(FileNotFoundError):
            return await trio.to_thread.run_sync(next, map(Path.read_bytes, files), None)
        return None

    async def close(self, *, interrupt: bool) -> None:
        """Remove the connection, which rolls back an ALTER whose COMMIT ALTER it has not begun.

        Args:
            interrupt: whether to kill the ALTER, for whose end STOP SLAVE would otherwise wait. The
                connection hangs if that happens after COMMIT ALTER.
        """
        if await self.status() is None:
            return
        await stop_connection(self._query, f"STOP SLAVE '{NAME}'", self._interrupt if interrupt else None)
        await self._query(f"RESET SLAVE '{NAME}' ALL")

    async def _interrupt(self) -> None:
        while True:
            with suppress(ServerError, ConnectionLost):
                for [query_id] in (await self._query(f"SELECT query_id FROM {_ALTER}")).rows:
                    # The thread itself may have gone on to a transaction of the first connection.
                    await self._query(f"KILL QUERY ID {query_id}")
            await trio.sleep(_KILL_SECONDS)
