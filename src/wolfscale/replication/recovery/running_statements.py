"""A primary finds out since when its statements may have been running, and so are missing in the log.

A statement is logged when it ends, but a table without transactions keeps what it has changed before a crash.
"""

import time

from wolfscale.replication.mariadb.database import Database


class RunningStatements:
    """This class remembers when each busy session was last seen idle; use it from one task at a time.

    The time in the process list would not do: it begins again with each statement of a stored program.

    Args:
        database: the server, which takes no writes yet.
    """

    def __init__(self, database: Database) -> None:
        self._database = database
        self._polled_at = time.time()
        self._idle_at: dict[int, float] = {}

    async def since(self) -> float:
        """Return a Unix time after which all statements that are running now have begun.

        Raises:
            ServerError, ConnectionLost: the server refused or is gone.
        """
        now = time.time()
        busy = await self._database.sessions.busy_ids()
        self._idle_at = {session: self._idle_at.get(session, self._polled_at) for session in busy}
        self._polled_at = now
        return min(self._idle_at.values(), default=now)
