"""An idle session releases its MariaDB connections if they hold no state that would be lost.

This happens only while a worker holds more than its share of connections (`HeldConnections`), longest idle
first. Below that limit sessions keep their connections: open sessions should survive a password change, and
each statement after a pause would cost a login. The session's own task does the release, so that no command
can intervene.

The session's state is saved and restored as in a switchover. The connections stay open if there are warnings,
or if any of that state stays unknown, as a temporary table or a LASTVAL() does.
"""

import contextlib

from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.mysql.own_queries import select
from wolfscale.proxy.execution.context import SessionContext
from wolfscale.proxy.execution.prepared import PreparedStatements

_ASK_WARNINGS = select("@@warning_count")


class ConnectionRelease:
    """This class releases one session's connections; only the session's task may use it, between commands."""

    def __init__(self, context: SessionContext, prepared: PreparedStatements) -> None:
        self._context = context
        self._connections = context.connections
        self._prepared = prepared

    async def release(self) -> None:
        """Close both connections unless state would be lost."""
        context, connections = self._context, self._connections
        if not self._is_possible():
            return
        await context.diagnostics.keep_numbers()
        # After an error, the connection's next use deals with the consequences.
        with contextlib.suppress(ConnectionLost, RemoteProtocolError, ServerError):
            holder = context.diagnostics.warnings
            if holder in connections.held and await holder.ask(_ASK_WARNINGS) != (b"0",):
                return
            if context.state_checks.may_save:
                await context.state_checks.save()
            if context.journal.hidden.is_known and self._is_possible():
                await connections.release()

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
            and not context.journal.cannot_be_saved
            and not context.user_variable_reads.waits
            and not self._prepared.holds_connection
        )
