"""After the CALL of a stateless procedure, the proxy need not ask what it has left in the session.

Any CALL is sent as one that may do anything: under the DDL marker, and with transaction characteristics
tracked. Only its response can show that it was stateless, by the version of the definitions that comes with
it. So a procedure may be redefined at any moment, and nothing waits for that. This module does no I/O.

The DDL marker must be on disk before the CALL is sent, so doing without it would need a lease that each DDL
statement revokes. DDL that is killed between its binlog write and its capture gives up its locks before the
version grows. A CALL that ends in that moment is treated as DML whose trigger has run the new body.
"""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace

from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.constants import Command
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.cluster.backends import Backends
from wolfscale.proxy.errors import ControlLost
from wolfscale.proxy.rules.statement import Effect, Statement
from wolfscale.proxy.state.prepared_statement import Prepared
from wolfscale.proxy.state.tracking import SettingsTracker

_QUERY = int(Command.QUERY)
_ONLY_OPAQUE = Effect.PERHAPS_TEMPORARY_TABLES
_NOT_OPAQUE = ~_ONLY_OPAQUE
_NAMED_STATEMENTS = int(Effect.NAMED_STATEMENTS)


class StatelessCalls:
    """This class follows one session's statements that have `Statement.calls`, from sending to response."""

    __slots__ = ("_backends", "_give_back", "_journal", "_settings", "_version")

    def __init__(self, backends: Backends, settings: SettingsTracker) -> None:
        self._backends = backends
        self._settings = settings
        self._journal = settings.journal
        self._version = 0
        """The running procedure is stateless in this version of the definitions; 0 if none is known."""
        self._give_back: Callable[[], None] | None = None

    def may_relay(self, statement: Statement, writer: BackendConnection) -> bool:
        """Return whether a CALL is expected to be stateless, and all that must precede it is done already."""
        return (
            statement.calls is not None
            and statement.effects is _ONLY_OPAQUE
            and writer.tracks_characteristics
            # The task checks the tables of prepared DDL, which a redefined procedure may execute.
            and not int(self._journal.effects) & _NAMED_STATEMENTS
            and self._stateless_in(statement.calls, writer) > 0
            and self._backends.node.marks.can_lend(writer.connection_id, writer.term)
        )

    def on_sent(
        self, procedure: TableName, writer: BackendConnection, command: int, prepared: Prepared | None
    ) -> None:
        """Note what is known of a procedure before it runs, and hold the DDL marker unless the task does."""
        # MariaDB looks a prepared statement's procedure up in the default schema of that time.
        is_named = command == _QUERY or (prepared is not None and prepared.schema == self._journal.schema)
        self._version, self._give_back = self._stateless_in(procedure, writer) if is_named else 0, None
        # The version may have changed since `may_relay`, and then the mark is needed all the more.
        if self.version_of(writer):
            with suppress(ControlLost):
                self._give_back = self._backends.node.marks.lend(writer.connection_id, writer.term)

    def on_response(self, statement: Statement, writer: BackendConnection) -> Statement:
        """Return the classification by which the complete response to a CALL is applied to the session."""
        version, self._version = self._version, 0
        give_back, self._give_back = self._give_back, None
        if give_back is not None:
            give_back()
        # A denied CALL must not show whether the procedure exists.
        if not version or writer.tracker.error is not None or version != self.version_of(writer):
            return statement
        return replace(statement, needs_marker=False, effects=statement.effects & _NOT_OPAQUE)

    def _stateless_in(self, procedure: TableName, writer: BackendConnection) -> int:
        version = self.version_of(writer)
        if not version or self._settings.character_set:
            return 0
        if not procedure.schema:
            procedure = TableName(self._journal.schema.decode(errors="replace"), procedure.name)
        try:
            return self._backends.node.procedures.version_for(procedure, writer.term, version)
        except ControlLost:
            return 0

    def version_of(self, writer: BackendConnection) -> int:
        """Return the version of the definitions at the connection's last response or later; 0 if unknown."""
        views = self._backends.views
        if views.current.is_leader and views.current.term == writer.term:
            return views.progress.definitions_version
        return writer.definitions_version
