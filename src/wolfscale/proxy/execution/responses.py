"""The proxy processes each complete response from a server before the client gets the end of it."""

from contextlib import suppress
from dataclasses import replace

from wolfscale.mysql.constants import Capability, Command
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.transport import PacketStream
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.backend.requests import NotExecuted, Request
from wolfscale.proxy.backend.response import ClientGone, Rewriter, without_error, without_tracking
from wolfscale.proxy.cluster.backends import Backends
from wolfscale.proxy.cluster.error_reports import ErrorReport
from wolfscale.proxy.consequences import Consequences, Decline
from wolfscale.proxy.errors import ControlLost, PasswordExpired, TransactionLost
from wolfscale.proxy.execution.commit_markers import note_response
from wolfscale.proxy.execution.connections import Connections, Phase
from wolfscale.proxy.execution.diagnostics import Diagnostics
from wolfscale.proxy.execution.outcomes import Outcomes
from wolfscale.proxy.execution.statement_meter import StatementMeter
from wolfscale.proxy.execution.transaction_record import TransactionRecord
from wolfscale.proxy.rules.statement import Effect, Statement
from wolfscale.proxy.state.facts import RoutingFacts
from wolfscale.proxy.state.settings_journal import SettingsJournal
from wolfscale.proxy.state.tracking import SettingsTracker
from wolfscale.proxy.statistics import Statistics


class Responses:
    """This class applies complete responses to one session, and sends their last packets to the client.

    Attributes:
        misjudged: a query that was classified as a read, but that a replica has refused because it writes.
    """

    def __init__(
        self,
        *,
        client: PacketStream,
        client_capabilities: int,
        connections: Connections,
        backends: Backends,
        journal: SettingsJournal,
        facts: RoutingFacts,
        settings: SettingsTracker,
        outcomes: Outcomes,
        earlier: Diagnostics,
        record: TransactionRecord,
        meter: StatementMeter,
        statistics: Statistics,
    ) -> None:
        self.misjudged: Statement | None = None
        self._client = client
        self._client_capabilities = client_capabilities
        self._rewrites = not client_capabilities & Capability.SESSION_TRACK
        self._connections = connections
        self._backends = backends
        self._journal = journal
        self._facts = facts
        self._settings = settings
        self._outcomes = outcomes
        self._earlier = earlier
        self._record = record
        self._meter = meter
        self._statistics = statistics

    async def finish(
        self,
        connection: BackendConnection,
        statement: Statement,
        request: Request,
        sql: bytes,
        data: bytes | bytearray,
        *,
        sent: bool,
        rewriter: Rewriter | None,
        may_decline: bool = False,
        resumed: bool = False,
    ) -> bool:
        """Apply a complete response to the session, and send the end of it to the client.

        Args:
            connection: the connection, whose tracker has seen the response.
            statement: the statement's classification.
            request: the command that was sent.
            sql: the statement's SQL.
            data: the end of the response.
            sent: whether the client has received an earlier part of the response.
            rewriter: the rewriter that has been fed the response; None if tracking data needs to be removed
                only from the end, or not at all.
            may_decline: whether another server may run the statement if this one has refused it.
            resumed: whether the relay has sent the command, so that it cannot be resent.

        Returns:
            False if the server declined the statement and another must run it; never False if `resumed`.

        Raises: see `Executor.execute`.
        """
        error, once = connection.tracker.error, is_sent_once(request, connection)
        status = connection.tracker.status
        if once:
            self._record.discard()
        if error is not None and error.errno == Errno.NET_PACKET_TOO_LARGE:
            # The server has not even read the statement.
            statement = replace(statement, effects=Effect.NONE)
        due = self._outcomes.of_response(connection, statement)
        if error is not None:
            await self._report(connection, statement, sql, error)
            if connection.runs_again and error.errno == Errno.CANT_EXECUTE_IN_READ_ONLY_TRANSACTION:
                await self._outcomes.on_lost(statement, error)
            may_replay = self._facts.dies_with_connection and self._record.transaction is not None
            if (sent or (resumed and not may_replay)) and due.decline is Decline.DEMOTED:
                self._record.discard()
                rest = without_error(data, error)
                if rest is not None:
                    # The client gets the partial response followed by an error, and only the client can
                    # retry.
                    data, self._client.next_sequence = rest
                    await self._send(data)
                    sent, once, may_decline = False, True, not self._facts.dies_with_connection
            if not sent and await self._is_declined(
                connection, statement, error, due.decline, may_decline=may_decline, once=once
            ):
                return False
            if error.errno == Errno.NO_DB_ERROR and self._lacks_settings(connection):
                raise PasswordExpired
        if self._rewrites and rewriter is None and request.command != Command.STMT_PREPARE:
            # The proxy's own queries may follow, and would overwrite this response in the tracker.
            data = without_tracking(connection, data, self._client_capabilities)
        self._meter.note_response(connection)
        note_response(connection, statement, self._facts, sql, data)
        self._earlier.note(connection, statement, prepares=request.command == Command.STMT_PREPARE)
        if due.changes_session:
            self._record.keep_settings(self._journal)
        await self._apply(connection, statement, request.command, sql, due, sent=sent)
        self._record.end(connection, status, error)
        await self._send(request.on_response(connection, data))
        if error is None and self._is_released(connection, statement):
            self._connections.phase = Phase.RELEASED
        return True

    async def _report(
        self, connection: BackendConnection, statement: Statement, sql: bytes, error: ServerError
    ) -> None:
        """Tell the server's node of an error that may show damage to its data."""
        schema, backends = self._journal.schema, self._backends
        if report := ErrorReport.of(error, sql, schema, leader=connection.leader, is_ddl=statement.intent):
            with suppress(ControlLost):
                if node := backends.node if connection.leader else backends.reading_node:
                    await node.report_error(report)

    async def _is_declined(
        self,
        connection: BackendConnection,
        statement: Statement,
        error: ServerError,
        decline: Decline | None,
        *,
        may_decline: bool,
        once: bool,
    ) -> bool:
        """Return whether another server should run a statement whose error the client has not seen yet.

        Raises:
            NotExecuted: another server could run it, but only the client can resend the command.
            TransactionLost: the statement was part of a transaction that is lost.
            ProxyError: see `Outcomes.check_nothing_committed`.
        """
        reason = decline if may_decline else None
        if reason is Decline.DEMOTED:
            await self._outcomes.check_nothing_committed(connection, statement, error)
            if not statement.one_result:
                await self._connections.drop_writer()  # this rolls back any transaction that the SQL began
        if reason is not None:
            connection.sandboxed |= reason is Decline.EXPIRED_PASSWORD
            if reason is Decline.MISJUDGED:
                self._statistics.misjudged_reads += 1
                self.misjudged = statement
            if once:
                raise NotExecuted("The cluster's leader is giving up its role") from error
            return True
        if self._facts.in_transaction and decline is Decline.DEMOTED:
            await self._outcomes.check_nothing_committed(connection, statement, error)
            # The old leader stepped down before the transaction ended, so the client must restart it.
            self._facts.in_transaction = False
            await self._connections.drop_writer()
            raise TransactionLost
        return False

    def _is_released(self, connection: BackendConnection, statement: Statement) -> bool:
        if statement.releases is not None:
            return statement.releases
        # Only the leader connection has the session's completion_type.
        settings = (self._connections.writer or connection).variables
        return settings.get(b"completion_type") == b"RELEASE"

    async def _apply(
        self,
        connection: BackendConnection,
        statement: Statement,
        command: int,
        sql: bytes,
        due: Consequences,
        *,
        sent: bool,
    ) -> None:
        """Count the statement, and apply its response to the session's state."""
        if connection.leader:
            self._statistics.leader_statements += 1
            if command != Command.STMT_PREPARE:
                await self._outcomes.apply(connection, statement, command, sql, due, sent=sent)
        else:
            self._statistics.local_statements += 1
            if due.changes_session:
                await self._settings.on_statement(connection, statement, sql)

    async def _send(self, data: bytes | bytearray) -> None:
        try:
            await self._client.send_raw(data)
        except ConnectionLost as lost:
            raise ClientGone from lost

    def _lacks_settings(self, connection: BackendConnection) -> bool:
        """Return whether a connection lacks the default schema, as it does while the password is expired."""
        return connection.applied_settings != self._journal.last_number and bool(self._journal.schema)


def is_sent_once(request: Request, connection: BackendConnection) -> bool:
    """Return whether only the client can resend a command, because the command or its file was not kept."""
    return request.once or connection.tracker.asked_for_file
