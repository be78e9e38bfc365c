"""An idle session releases its MariaDB connections if they hold no state that would be lost.

This happens only while a worker holds more than its share of connections (`HeldConnections`), longest idle
first. Below that limit sessions keep their connections: open sessions should survive a password change, and
each statement after a pause would cost a login. The session's own task does the release, so that no command
can intervene.

The next connections get the session's settings restored, as after a leader change. State that the journal
lacks is queried first: FOUND_ROWS(), ROW_COUNT(), LAST_INSERT_ID(), and the user variables, role and named
locks that stored functions and triggers may have left. The connections stay open if there are warnings or a
pending INSERT_ID, or if a stored program may have left state that cannot be restored: the connection has
created a temporary table, has a LASTVAL() (see `sequences`), or has a session variable that differs from the
global value for no known reason.
"""

import contextlib

from wolfscale.mysql.constants import Command
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.mysql.own_queries import select
from wolfscale.proxy.backend.connection import MAX_ROWS, BackendConnection
from wolfscale.proxy.backend.tracked_variables import is_tracked
from wolfscale.proxy.execution.context import SessionContext
from wolfscale.proxy.execution.prepared import PreparedStatements
from wolfscale.proxy.execution.sequences import Sequences

_QUERY = bytes((Command.QUERY,))
_ASK = select("@@warning_count", "LAST_INSERT_ID()", "@@insert_id")
_ASK_TEMPORARY_TABLES = _QUERY + select(
    "VARIABLE_VALUE",
    rest="FROM information_schema.SESSION_STATUS WHERE VARIABLE_NAME='COM_CREATE_TEMPORARY_TABLE'",
    reads_tables=True,
)
_ASK_CHANGED_VARIABLES = _QUERY + select(
    "VARIABLE_NAME",
    rest="FROM information_schema.SYSTEM_VARIABLES "
    "WHERE VARIABLE_SCOPE='SESSION' AND NOT SESSION_VALUE<=>GLOBAL_VALUE",
    limit=MAX_ROWS,
    reads_tables=True,
)
_CLEAR_WARNINGS = _QUERY + select("1", rest="FROM information_schema.ENGINES", limit=0, reads_tables=True)
"""Only a statement that uses a table clears the warnings."""
_SET_BY_LOGIN = frozenset(
    {
        *("CHARACTER_SET_DATABASE", "COLLATION_DATABASE", "MAX_STATEMENT_TIME", "MAX_USER_CONNECTIONS"),
        *("SESSION_TRACK_SYSTEM_VARIABLES", "TX_READ_ONLY", "TRANSACTION_READ_ONLY"),
        "SESSION_TRACK_TRANSACTION_INFO",
    }
)
"""The default schema, the account and the proxy set these variables on the next connection as well."""


class ConnectionRelease:
    """This class releases one session's connections; only the session's task may use it, between commands."""

    def __init__(self, context: SessionContext, prepared: PreparedStatements, sequences: Sequences) -> None:
        self._context = context
        self._connections = context.connections
        self._prepared = prepared
        self._sequences = sequences

    async def release(self, idle_since: float) -> bool:
        """Close both connections unless state would be lost; return False if it is too early to decide.

        Args:
            idle_since: the end of the session's last command, on the monotonic clock.
        """
        connections, diagnostics = self._connections, self._context.diagnostics
        if not self._is_possible():
            return True
        await diagnostics.keep_numbers()
        last_insert_id = 0
        # After an error, the connection's next use deals with the consequences.
        with contextlib.suppress(ConnectionLost, RemoteProtocolError, ServerError):
            for connection in connections.held:
                warnings, insert_id, next_insert_id = await connection.ask(_ASK)
                if (connection is diagnostics.warnings and warnings != b"0") or next_insert_id != b"0":
                    return True
                if connection is connections.writer:
                    last_insert_id = int(insert_id or 0)
            writer = connections.writer
            if writer is not None and writer.may_have_run_programs:
                keeps = await self._has_hidden_state(writer, idle_since)
                if keeps is not False:
                    return keeps is not None
            await connections.release(last_insert_id)
        return True

    async def _has_hidden_state(self, writer: BackendConnection, idle_since: float) -> bool | None:
        """Read the state that stored functions and triggers have left on the leader connection.

        Returns:
            Whether any of that state cannot be restored, or None if that cannot be known yet.
        """
        journal, reads = self._context.journal, self._context.user_variable_reads
        if not await reads.read_all() or journal.lives_on_leader:
            return True
        status, variables = writer.tracker.status, dict(writer.variables)
        try:
            if (used := await self._sequences.were_used(writer, idle_since)) is not False:
                return used
            [[created]], changed = await writer.run_all((_ASK_TEMPORARY_TABLES, _ASK_CHANGED_VARIABLES))
        finally:
            if not writer.closed:
                await writer.run((_CLEAR_WARNINGS,))
            # The responses report the temporary settings of these queries, but not their restoration.
            writer.tracker.status, writer.variables = status, variables
        names = {(name or b"").decode() for (name,) in changed} - _SET_BY_LOGIN
        return created != b"0" or not all(is_tracked(name) or journal.sets(name) for name in names)

    def _is_possible(self) -> bool:
        context, facts = self._context, self._context.facts
        open_ones = self._connections.held
        return (
            bool(open_ones)
            and self._connections.credentials.reopens
            and not any(connection.closed or connection.sandboxed for connection in open_ones)
            and context.last in open_ones
            and facts.transaction.is_clean
            and not facts.profiles
            and not context.journal.lives_on_leader
            and not context.user_variable_reads.waits
            and not self._prepared.holds_connection
        )
