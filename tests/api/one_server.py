"""A gateway to one real MariaDB, whose sessions lose a statement or its response."""

from contextlib import asynccontextmanager

from tests.support.mariadb import ScratchMariaDB
from wolfscale.api.data.gateway import NoLeaderError, Purpose, TransactionLost
from wolfscale.cluster.http_sql.summary import summarize
from wolfscale.mysql.client import Connection
from wolfscale.mysql.errors import ConnectionLost
from wolfscale.mysql.prepared_client import KeptStatements

SESSION = (
    "SET SESSION sql_mode='STRICT_ALL_TABLES', innodb_lock_wait_timeout=1, autocommit=0, "
    "session_track_system_variables='last_gtid'"
)
ROLLED_BACK = "rolled back"
"""The proxy knows that the statement which it has lost has not run."""


class Session(KeptStatements):
    """A session may lose a statement, which has reached the server, or has not."""

    is_new, is_spent, definitions = True, False, None

    def __init__(self, connection: Connection, fault: tuple[str, bool | str] | None = None) -> None:
        super().__init__(connection)
        self._fault = fault

    async def query(self, sql):
        if self._fault is None or sql != self._fault[0]:
            return await self._connection.query(sql)
        if self._fault[1] is True:
            await self._connection.query(sql)
        await self._connection.aclose_forcefully()
        raise (TransactionLost if self._fault[1] == ROLLED_BACK else ConnectionLost)("lost by the test")


class OneServer:
    """Its sessions meet one of the faults after the other, and then none; `no leader` is one too."""

    default_database = "app"

    def __init__(self, server: ScratchMariaDB, *faults: tuple[str, bool | str] | str) -> None:
        self._server = server
        self._faults = list(faults)
        self.sessions = 0

    async def summarize(self, sql):
        return summarize(sql)

    @asynccontextmanager
    async def session(self, purpose: Purpose, *, new: bool):
        self.sessions += 1
        fault = self._faults.pop(0) if self._faults else None
        if fault == "no leader":
            raise NoLeaderError("there is none")
        async with await self._server.connect(database=purpose.database) as connection:
            await connection.query(SESSION)
            yield Session(connection, fault)
