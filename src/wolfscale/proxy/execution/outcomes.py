"""This module does the I/O that the leader's response to a statement makes necessary.

It asks the server for what the response does not say about the transaction and the settings. It also
enforces the "second lock", a check in addition to semi-synchronous replication: the client gets its OK only
after the Raft log has committed the statement's GTID.
"""

from msgspec.structs import replace

from wolfscale.common import logs
from wolfscale.mysql.constants import Command
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.own_queries import select
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.cluster.consistency import SessionConsistency, sequence_of
from wolfscale.proxy.consequences import Consequences, consequences, is_committed
from wolfscale.proxy.errors import (
    ControlLost,
    DivergingProgram,
    OutcomeUnknown,
    ProxyError,
    TransactionLost,
)
from wolfscale.proxy.execution.connections import Connections, Phase
from wolfscale.proxy.execution.exchange import Exchange
from wolfscale.proxy.execution.hidden_locks import HiddenLocks
from wolfscale.proxy.rules.global_variables import is_default, variable_name
from wolfscale.proxy.rules.statement import Effect, Statement
from wolfscale.proxy.sql.set_statement import Scope
from wolfscale.proxy.state.tracking import SettingsTracker
from wolfscale.proxy.state.transaction.response import Response, is_half_rolled_back
from wolfscale.proxy.statistics import Statistics

log = logs.logger("wolfscale.proxy.leader_answers")

_OTHER_ACCOUNT = "SET SESSION AUTHORIZATION holds for one connection"
WAITS_FOR_MAJORITY = "Waiting for a majority to hold the commit"


class Outcomes:
    """This class applies the results of statements on the leader to the state of one session."""

    def __init__(
        self,
        *,
        connections: Connections,
        exchange: Exchange,
        settings: SettingsTracker,
        consistency: SessionConsistency,
        statistics: Statistics,
        hidden_locks: HiddenLocks,
    ) -> None:
        self.found_gtid: str | None = None
        """This names the last write that was found in the log; the proxy's OK for it has no GTID."""
        self._hidden_locks = hidden_locks
        self._connections = connections
        self._backends = connections.backends
        self._exchange = exchange
        self._journal = settings.journal
        self._facts = settings.facts
        self._transaction = settings.facts.transaction
        self._settings = settings
        self._consistency = consistency
        self._statistics = statistics

    async def apply(self, response: Response, due: Consequences) -> None:
        """Apply the leader's response to the session, before the client gets the end of the response.

        Args:
            response: the response, which is still in its connection's tracker too.
            due: the work that the response makes necessary.

        Raises:
            ProxyError: the client gets this error instead of the response.
        """
        try:
            await self._complete(response, due)
        except ProxyError, ServerError:
            if not response.connection.closed:
                # The statement has run all the same, but its GTID is not known to be committed.
                self._transaction.on_unrecorded()
                self._exchange.finish(replace(response, gtid=None))
                await self._hidden_locks.after(response.connection, response.statement)
            raise
        self._exchange.finish(response)
        await self._hidden_locks.after(response.connection, response.statement)
        if is_half_rolled_back(response.error) and self._transaction.state.dies_with_connection:
            self._transaction.on_unrecorded()
            await self._connections.lose_transaction()
        await self._connections.end_local_part()

    async def apply_step(self, writer: BackendConnection, step: Statement) -> Consequences:
        """Apply the response to a statement that the proxy has run for the client. It raises as `apply`."""
        due = consequences(writer, step, self._settings, self._backends.views, has_writer=True)
        response = self._exchange.response_of(writer, step, b"")
        await self.apply(response, replace(due, changes_session=False))
        return due

    async def _complete(self, response: Response, due: Consequences) -> None:
        writer, statement = response.connection, response.statement
        if due.changes_session:
            try:
                await self._note_changes(writer, statement, response.sql)
            except ConnectionLost:
                # A session that ends with this response needs no record of its state.
                if self._connections.phase is not Phase.KILLED:
                    raise
        try:
            if due.asks_transaction or due.asks_characteristics:
                await self._ask_status(writer)
                response.status, response.in_trans = writer.tracker.status, writer.in_transaction
            if due.asks_characteristics and not response.in_trans:
                response.characteristics = await self._settings.track_characteristics(writer)
        except ConnectionLost, ServerError:
            writer.closed = True
        if writer.forbidden_changes:
            await self.end_diverging_session(writer)
        if statement.sets_globals and (response.error is None or not statement.one_result):
            await self._spread_globals(writer, statement)
        if due.asks_gtid:
            response.gtid = await self._ask_gtid(writer)
        gtid = response.gtid
        if gtid is not None and not is_committed(writer, gtid, self._backends.views.progress):
            await self._wait_committed(sequence_of(gtid), writer.term)

    async def _note_changes(self, writer: BackendConnection, statement: Statement, sql: bytes) -> None:
        """Record the settings and other state that a statement has left in the session."""
        error = writer.tracker.error
        if error is None and statement.effects & Effect.NEW_ACCOUNT:
            await self._begin_anew(writer)
        elif error is None or not statement.one_result or statement.is_opaque:
            had_schema = bool(self._journal.schema)
            await self._settings.on_statement(writer, statement, sql)
            if had_schema and not self._journal.schema:
                # The default schema was dropped, and no command unsets only the default schema of a
                # connection.
                for connection in self._connections.held:
                    if connection is not writer:
                        await self._connections.drop(connection)
        else:
            self._settings.on_failed(writer, statement)

    def note_found(self, writer: BackendConnection, sequence: int) -> None:
        """Record that a broken connection's write was found in the log."""
        self._statistics.outcomes_found += 1
        self._consistency.on_written(sequence)
        self.found_gtid = f"0-{writer.term}-{sequence}"  # a primary's server id is its term

    async def _begin_anew(self, writer: BackendConnection) -> None:
        """Reset the session's state after SET SESSION AUTHORIZATION, as the server has done.

        The proxy cannot open another connection as the new account, so the session stays on this connection.
        """
        credentials = replace(self._connections.credentials, reopens=False, leader_only=_OTHER_ACCOUNT)
        await self._connections.keep_only(writer, credentials)
        self._facts.log_in = credentials.leader_only
        self._facts.begin_anew()
        self._facts.system_schema = False
        self._journal.clear(was_reset=False)
        await writer.setup()
        self._journal.note_applied(writer)
        self._settings.on_new_session(writer)

    async def end_diverging_session(self, writer: BackendConnection) -> None:
        """End a session in which a stored program has set a forbidden variable, before anything else runs."""
        names = ", ".join(sorted(name.decode() for name in writer.forbidden_changes))
        self._statistics.programs_cut_loose += 1
        log.error(
            "a stored program has set a protected variable, so data may differ: run `wolfscale verify`",
            variables=names,
            user=self._connections.user_name,
            schema=self._journal.schema.decode("utf-8", "replace"),
        )
        await self._connections.drop_writer()
        raise DivergingProgram(names)

    async def _spread_globals(self, writer: BackendConnection, statement: Statement) -> None:
        """Send the global variables that a statement has set on the leader to the other nodes."""
        globals_set = [item for item in statement.assignments if item.scope is Scope.GLOBAL]
        names = [variable_name(item) for item in globals_set if not is_default(item)]
        try:
            await self._backends.node.spread_settings(
                term=writer.term,
                names=names,
                defaults=[variable_name(item) for item in globals_set if is_default(item)],
                user=self._connections.user_name,
            )
        except ControlLost as error:
            raise ProxyError(
                Errno.UNKNOWN_ERROR,
                "HY000",
                "The setting was made on the leader's MariaDB, but may not have reached the other members "
                f"({error}): run the statement again",
            ) from error

    async def _wait_committed(self, sequence: int, term: int) -> None:
        views = self._backends.views
        with self._connections.waits.named(WAITS_FOR_MAJORITY), views.unless_cut_off():
            await views.wait_until(
                lambda: views.progress.is_committed(sequence, term) or views.current.term != term
            )
        kept = views.progress.is_committed(sequence, term) or await self._is_kept(sequence, term)
        if kept:
            return
        await self._connections.lose_transaction()
        if kept is not None:
            raise TransactionLost
        raise OutcomeUnknown(
            "The cluster's leader changed before a majority had confirmed this change, so whether it is "
            "committed is unknown: check the data before you try again"
        )

    async def _is_kept(self, sequence: int, term: int) -> bool | None:
        """Return whether a write of a past term survived the leader change, or None if that is unknown."""
        try:
            return await self._backends.node.is_written(term=term, sequence=sequence)
        except ControlLost:
            return None

    async def _ask_gtid(self, writer: BackendConnection) -> str | None:
        try:
            return (await self._ask(writer, "@@last_gtid")).decode() or None
        except ConnectionLost, ServerError:
            self._connections.check_alive()  # no OK without its GTID for a client that has half-closed
            return None

    async def _ask_status(self, writer: BackendConnection) -> None:
        """Get a response with the status flags that an error lacks, after saving the diagnostics."""
        try:
            await self._ask(writer, "0")
        except ServerError:
            await writer.run((bytes((Command.PING,)),))  # The account may have used up its queries.

    async def _ask(self, writer: BackendConnection, variable: str) -> bytes:
        """Query a variable after a client's statement, preserving its FOUND_ROWS() and ROW_COUNT()."""
        query = select(variable, "FOUND_ROWS()", "ROW_COUNT()", "LAST_INSERT_ID()")
        [[value, found_rows, row_count, insert_id]] = await writer.run((bytes((Command.QUERY,)) + query,))
        self._journal.hidden.on_insert_id(int(insert_id or 0))
        self._settings.on_counts(found_rows, row_count)
        return value or b""
