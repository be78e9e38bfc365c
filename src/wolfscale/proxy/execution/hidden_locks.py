"""The leader's server reports the table locks of SQL that the proxy does not see, as in EXECUTE and CALL.

It does so in the transaction's state, which is tracked from before each such statement. The state names
neither the tables nor the kind of lock, so all tables count as locked for writing. The cluster hears of that
before the client gets its response, and so before the session can change a row.
"""

from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.cluster.write_locks import WriteLocks
from wolfscale.proxy.errors import ControlLost
from wolfscale.proxy.execution.connections import Connections
from wolfscale.proxy.rules.statement import Effect, Statement
from wolfscale.proxy.state.tracking import SettingsTracker


class HiddenLocks:
    """This class follows the table locks that one session takes and releases in unseen SQL."""

    __slots__ = ("_connections", "_locked_on", "_settings", "_write_locks")

    def __init__(self, connections: Connections, settings: SettingsTracker, write_locks: WriteLocks) -> None:
        self._connections = connections
        self._settings = settings
        self._write_locks = write_locks
        self._locked_on: BackendConnection | None = None
        """This connection has reported locks, and has tracked its state ever since."""

    async def after(self, writer: BackendConnection, statement: Statement) -> None:
        """Record the locks that a statement has left, and report them to the leader's node."""
        # A server that begins to track its state knows of no earlier lock.
        was_locked = self._locked_on is writer
        is_locked = writer.tracks_characteristics and writer.tracker.has_table_locks
        self._locked_on = writer if is_locked else None
        if not (statement.is_opaque and writer.tracks_characteristics and (is_locked or was_locked)):
            return
        facts, journal = self._settings.facts, self._settings.journal
        others = journal.effects & ~Effect.TABLE_LOCKS
        facts.effects = journal.effects = others | Effect.TABLE_LOCKS if is_locked else others
        facts.has_write_locks = is_locked
        if not is_locked:
            return
        with self._write_locks.locking() as holder:
            try:
                await self._connections.backends.node.report_write_locks(
                    term=writer.term,
                    holder=holder,
                    holds=True,
                    locks=None,
                    connection_id=writer.connection_id,
                )
            except ControlLost:
                self._connections.mark_broken()
