"""Gives an idle session's connections to MariaDB back, if nothing lives on them.

The next ones are told what the session has set, as after a change of leader. What no journal has is asked for
before: FOUND_ROWS(), ROW_COUNT(), LAST_INSERT_ID(), and what stored functions and triggers have left. Where
that cannot be restored, or the last statement has left warnings, the connections stay.
"""

import contextlib

from wolfscale.mysql.constants import Command
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.mysql.own_queries import select
from wolfscale.proxy.backend.connection import MAX_ROWS, BackendConnection
from wolfscale.proxy.backend.tracked_variables import is_tracked
from wolfscale.proxy.execution.prepared import PreparedStatements
from wolfscale.proxy.execution.runner import Runner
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
"""Only a statement with a table does that."""
_SET_BY_LOGIN = frozenset(
    {
        *("CHARACTER_SET_DATABASE", "COLLATION_DATABASE", "MAX_STATEMENT_TIME", "MAX_USER_CONNECTIONS"),
        *("SESSION_TRACK_SYSTEM_VARIABLES", "TX_READ_ONLY", "TRANSACTION_READ_ONLY"),
    }
)
"""The default schema, the account and the proxy give these to the next connection as well."""


class ConnectionRelease:
    """Gives one session's connections back; to be used by its task, while no command is under way."""

    def __init__(self, runner: Runner, prepared: PreparedStatements, sequences: Sequences) -> None:
        self._runner = runner
        self._connections = runner.connections
        self._prepared = prepared
        self._sequences = sequences

    async def release(self, idle_since: float) -> bool:
        """Close both, unless something would be lost with them; false means that it is too early to know.

        Args:
            idle_since: the end of the session's last command, by the monotonic clock.
        """
        connections, earlier = self._connections, self._runner.earlier
        if not self._is_possible():
            return True
        await earlier.keep_numbers()
        last_insert_id = 0
        # After an error the connection's next use finds out what that means.
        with contextlib.suppress(ConnectionLost, RemoteProtocolError, ServerError):
            for connection in self._open_ones:
                warnings, insert_id, next_insert_id = await connection.ask(_ASK)
                if (connection is earlier.warnings and warnings != b"0") or next_insert_id != b"0":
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
        """Learn what stored functions and triggers have left; tell whether any cannot be restored.

        Returns:
            None where it cannot be known yet.
        """
        journal, reads = self._runner.journal, self._runner.user_variable_reads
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
            # The responses report the settings of these queries, and not that they have been taken back.
            writer.tracker.status, writer.variables = status, variables
        names = {(name or b"").decode() for (name,) in changed} - _SET_BY_LOGIN
        return created != b"0" or not all(is_tracked(name) or journal.sets(name) for name in names)

    @property
    def _open_ones(self) -> list[BackendConnection]:
        both = self._connections.writer, self._connections.reader
        return [connection for connection in both if connection is not None]

    def _is_possible(self) -> bool:
        runner, facts = self._runner, self._runner.facts
        open_ones = self._open_ones
        return (
            bool(open_ones)
            and self._connections.credentials.reopens
            and not any(connection.closed or connection.sandboxed for connection in open_ones)
            and runner.last in open_ones
            and not (facts.in_transaction or facts.local_transaction or facts.next_transaction)
            and not facts.profiles
            and not runner.journal.lives_on_leader
            and not runner.user_variable_reads.waits
            and not self._prepared.holds_connection
        )
