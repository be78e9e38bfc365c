"""The leader's node ends the sessions of a lost proxy; `proxy.backend.lost_sessions` says which and why."""

from collections.abc import Sequence

import trio

from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.proxy.backend.lost_sessions import ConnectionFile
from wolfscale.replication.errors import DatabaseUnavailable
from wolfscale.replication.lifecycle.lifecycle import Lifecycle
from wolfscale.replication.mariadb.database import Database

SERVER_SECONDS = 5.0
"""The sessions are given up if MariaDB does not respond in this time, so that they keep no locks."""


class LostStatements:
    """This class interrupts the statements of sessions that no proxy serves any more."""

    def __init__(self, lifecycle: Lifecycle, database: Database) -> None:
        self._lifecycle = lifecycle
        self._database = database

    async def interrupt(self, term: int, connection_ids: Sequence[int]) -> Sequence[int]:
        """End these connections if the server is a term's primary, and return those that it spares for now.

        Raises:
            DatabaseUnavailable: MariaDB cannot be queried.
        """
        if self._lifecycle.primary_term != term:
            return []
        sessions, ids = self._database.sessions, set(connection_ids)
        try:
            with trio.move_on_after(SERVER_SECONDS):
                # The statements end first, since they may be waiting for the locks of the idle sessions.
                await sessions.interrupt_harmlessly(ids)
                return list(await sessions.interrupt_harmlessly(ids, connection=True))
        except (ServerError, ConnectionLost) as error:
            raise DatabaseUnavailable(str(error)) from error
        raise DatabaseUnavailable(f"MariaDB did not respond within {SERVER_SECONDS:g} s")

    def left_in(self, file: ConnectionFile) -> list[int]:
        """Return the connections that a worker which has died had to the running server."""
        server = self._database.process_id
        return file.connection_ids(server) if server else []
