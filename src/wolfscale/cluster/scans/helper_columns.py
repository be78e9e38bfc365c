"""The leader drops the helper columns that an interrupted ALTER TABLE has left (`execution.leader_rows`).

A session locks its table for as long as it needs such columns, so none that is in use can be dropped. The
statement runs with the HTTP API's account, because a demoted server does not stop the node's own account.
"""

import trio

from wolfscale.api.data.sql_problems import SERVER_GOES
from wolfscale.cluster.proxy_calls.ddl_marker_calls import DdlMarkerCalls
from wolfscale.common import logs
from wolfscale.errors import WolfScaleError
from wolfscale.mysql.catalog import is_table
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.ddl.alterations import IS_HELPER
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.literals import identifier
from wolfscale.replication.lifecycle.lifecycle import Lifecycle
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.server.process import Account, open_connection

log = logs.logger("wolfscale.app.helper_columns")

POLL_SECONDS = 1.0
RETRY_SECONDS = 10.0
"""Each attempt on a table that is in use delays the table's other statements for up to a second."""

_TRANSIENT = SERVER_GOES | {Errno.LOCK_WAIT_TIMEOUT, Errno.OPTION_PREVENTS_STATEMENT, Errno.READ_ONLY_MODE}
_NO_SESSION = 0
_SESSION = "SET SESSION sql_mode='', check_constraint_checks=0, lock_wait_timeout=1, max_statement_time=0"
_USERS_TABLES = "table_schema NOT IN ('information_schema', 'performance_schema', 'mysql', 'sys')"


class HelperColumns:
    """This class looks at all tables once in a term as primary, and then at those that DDL has named."""

    def __init__(
        self, database: Database, lifecycle: Lifecycle, markers: DdlMarkerCalls, account: Account
    ) -> None:
        self._database = database
        self._lifecycle = lifecycle
        self._markers = markers
        self._account = account

    async def run(self) -> None:
        """Drop abandoned helper columns whenever this node is primary, until cancelled."""
        lifecycle = self._lifecycle
        while True:
            await lifecycle.changes.wait_until(lambda: lifecycle.writable)
            with lifecycle.changes.move_on_when(lambda: not lifecycle.writable):
                await self._watch()

    async def _watch(self) -> None:
        marked_sessions = self._lifecycle.marked_sessions
        sessions: dict[TableName, int] | None = None
        while True:
            await trio.sleep(POLL_SECONDS)
            try:
                if sessions is None:
                    sessions = dict.fromkeys(await self._helpers(_USERS_TABLES), _NO_SESSION)
                sessions |= (
                    marked_sessions.take_changed() if sessions else await marked_sessions.wait_changed()
                )
                for table, session in list(sessions.items()):
                    # A table that fails goes to the end, so that it holds up no other.
                    sessions[table] = sessions.pop(table)
                    if await self._clear(table, session):
                        del sessions[table]
            except (WolfScaleError, OSError) as error:
                log.debug("helper columns cannot be dropped now", reason=str(error))
                await trio.sleep(RETRY_SECONDS)

    async def _clear(self, table: TableName, session: int) -> bool:
        """Drop a table's helper columns; return False if the session that last changed it may need them."""
        for stored, columns in (await self._helpers(is_table(table))).items():
            # The session may also be importing a dump that has such columns.
            if session in await self._database.sessions.ids():
                return False
            await self._drop(stored, columns)
        return True

    async def _drop(self, table: TableName, columns: list[str]) -> None:
        clauses = ", ".join(f"DROP IF EXISTS {identifier(column)}" for column in columns)
        async with await open_connection(self._database.socket_path, self._account) as connection:
            await connection.query(_SESSION)
            number = connection.connection_id
            await self._markers.begin(number, term=self._lifecycle.primary_term or -1, tables=[table])
            try:
                with self._lifecycle.marked_sessions.ending(number):
                    await connection.query(f"ALTER TABLE {'.'.join(map(identifier, table))} {clauses}")
            except ServerError as error:
                if error.errno in _TRANSIENT:
                    raise
                log.warning(
                    "the wolfscale_helper_* columns of an interrupted ALTER TABLE could not be dropped: "
                    "drop them by hand",
                    table=str(table),
                    errno=error.errno,
                )
            else:
                log.info("dropped the helper columns of an interrupted ALTER TABLE", table=str(table))

    async def _helpers(self, condition: str) -> dict[TableName, list[str]]:
        result = await self._database.query(
            "SELECT table_schema, table_name, column_name FROM information_schema.columns "
            f"WHERE {condition} AND {IS_HELPER}"
        )
        found: dict[TableName, list[str]] = {}
        for schema, name, column in result.rows:
            found.setdefault(TableName(schema or "", name or ""), []).append(column or "")
        return found
