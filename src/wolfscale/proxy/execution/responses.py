"""The proxy processes each complete response from a server before the client gets the end of it."""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace

from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.mysql.framing import packet
from wolfscale.mysql.results import build_error
from wolfscale.mysql.transport import PacketStream
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.backend.requests import NotExecuted, Request
from wolfscale.proxy.backend.response import ClientGone, PartlySent, without_error
from wolfscale.proxy.cluster.error_reports import ErrorReport
from wolfscale.proxy.consequences import Consequences, Decline
from wolfscale.proxy.errors import (
    ControlLost,
    InterruptedByStop,
    PasswordExpired,
    ProxyError,
    TransactionLost,
    is_interruption,
)
from wolfscale.proxy.execution.connections import Connections, Phase
from wolfscale.proxy.execution.exchange import Exchange
from wolfscale.proxy.execution.follower_waits import FollowerWaits
from wolfscale.proxy.execution.outcomes import Outcomes
from wolfscale.proxy.execution.services import Recovery
from wolfscale.proxy.rules.statement import Effect, Statement
from wolfscale.proxy.state.tracking import SettingsTracker
from wolfscale.proxy.state.transaction.response import Response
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
        connections: Connections,
        exchange: Exchange,
        settings: SettingsTracker,
        outcomes: Outcomes,
        recovery: Recovery,
        follower_waits: FollowerWaits,
        statistics: Statistics,
    ) -> None:
        self.misjudged: Statement | None = None
        self._client = client
        self._connections = connections
        self._exchange = exchange
        self._journal = settings.journal
        self._transaction = settings.facts.transaction
        self._settings = settings
        self._outcomes = outcomes
        self._recovery = recovery
        self._follower_waits = follower_waits
        self._statistics = statistics

    async def finish(
        self,
        request: Request,
        data: bytes | bytearray,
        *,
        sent: bool,
        may_decline: bool = False,
        resumed: bool = False,
    ) -> bool:
        """Apply the exchange's complete response to the session, and send the end of it to the client.

        Args:
            request: the command that was sent.
            data: the end of the response.
            sent: whether the client has received an earlier part of the response.
            may_decline: whether another server may run the statement if this one has refused it.
            resumed: whether the relay has sent the command, so that it cannot be resent.

        Returns:
            False if the server declined the statement and another must run it; never False if `resumed`.

        Raises: see `Executor.execute`.
        """
        exchange, transaction = self._exchange, self._transaction
        connection = exchange.connection
        error, once = connection.tracker.error, is_sent_once(request, connection)
        if once:
            transaction.on_unrecorded()
        if error is not None and error.errno == Errno.NET_PACKET_TOO_LARGE:
            # The server has not even read the statement.
            exchange.statement = replace(exchange.statement, effects=Effect.NONE)
        statement, due = exchange.statement, exchange.consequences()
        if error is not None:
            await self._report(connection, statement, exchange.sql, error)
            is_guarded = exchange.runs_again and connection.leader
            if is_guarded and error.errno == Errno.CANT_EXECUTE_IN_READ_ONLY_TRANSACTION:
                with _unless_too_late(sent=sent):
                    await self._recovery.give_up(statement, error)
            has_work = transaction.state.dies_with_connection
            may_replay = has_work and transaction.record is not None
            if (sent or (resumed and not may_replay)) and due.decline is Decline.DEMOTED:
                transaction.on_unrecorded()
                rest = without_error(data, error)
                if rest is not None:
                    # The client gets the partial response followed by an error, and only the client can
                    # retry.
                    data, self._client.next_sequence = rest
                    await self._send(data)
                    sent, once, may_decline = False, True, not has_work
            if not sent and await self._is_declined(
                connection, statement, error, due.decline, may_decline=may_decline, once=once
            ):
                return False
            if not sent and error.errno == Errno.NO_DB_ERROR and self._lacks_settings(connection):
                raise PasswordExpired
        elif due.decline is not None and may_decline and not (sent or once):
            return False
        with _unless_too_late(sent=sent):
            data = await self._accept(data, due, error)
        await self._send(request.on_response(connection, data))
        if error is None and self._is_released(connection, statement):
            self._connections.phase = Phase.RELEASED
        return True

    async def settle(self, data: bytes | bytearray, due: Consequences) -> bytes | bytearray:
        """Apply the exchange's response, which has one packet and stands, and return what the client gets.

        Raises: see `Executor.execute`.
        """
        exchange = self._exchange
        if (error := exchange.connection.tracker.error) is not None:
            await self._report(exchange.connection, exchange.statement, exchange.sql, error)
        return await self._accept(data, due, error)

    async def _accept(
        self, data: bytes | bytearray, due: Consequences, error: ServerError | None
    ) -> bytes | bytearray:
        if (response := self._exchange.accept(data)) is not None:
            await self._apply(response, due)
        if error is not None and self._connections.phase is Phase.STOPPED and is_interruption(error):
            return _with_reason(data, error)
        return data

    async def _report(
        self, connection: BackendConnection, statement: Statement, sql: bytes, error: ServerError
    ) -> None:
        """Tell the server's node of an error that may show damage to its data."""
        schema, backends = self._journal.schema, self._connections.backends
        if report := ErrorReport.of(
            error, sql, schema, leader=connection.leader, is_ddl=statement.needs_marker
        ):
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
            ProxyError: see `Recovery.check_nothing_committed`.
        """
        reason = decline if may_decline else None
        if reason is Decline.DEMOTED:
            await self._recovery.check_nothing_committed(connection, statement, error)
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
        if self._transaction.state.on_leader and decline is Decline.DEMOTED:
            await self._recovery.check_nothing_committed(connection, statement, error)
            # The old leader stepped down before the transaction ended, so the client must restart it.
            await self._connections.lose_transaction()
            raise TransactionLost
        return False

    def _is_released(self, connection: BackendConnection, statement: Statement) -> bool:
        if statement.releases is not None:
            return statement.releases
        # Only the leader connection has the session's completion_type.
        settings = (self._connections.writer or connection).variables
        return settings.get(b"completion_type") == b"RELEASE"

    async def _apply(self, response: Response, due: Consequences) -> None:
        if due.changes_session:
            self._transaction.on_settings(self._journal)
        if response.connection.leader:
            await self._outcomes.apply(response, due)
            if response.gtid is not None:
                await self._follower_waits.before_response(response.gtid)
            return
        if due.changes_session:
            await self._settings.on_statement(response.connection, response.statement, response.sql)
        self._exchange.finish(response)

    async def _send(self, data: bytes | bytearray) -> None:
        try:
            await self._client.send_raw(data)
        except ConnectionLost as lost:
            raise ClientGone from lost

    def _lacks_settings(self, connection: BackendConnection) -> bool:
        """Return whether a connection lacks the default schema, as it does while the password is expired."""
        return connection.applied_settings != self._journal.last_number and bool(self._journal.schema)


@contextmanager
def _unless_too_late(*, sent: bool) -> Iterator[None]:
    """Let a failure cause an error or a retry only if the client has received nothing of the response."""
    try:
        yield
    except (ConnectionLost, RemoteProtocolError, ProxyError, ServerError) as error:
        if sent:
            raise PartlySent from error
        raise


def _with_reason(data: bytes | bytearray, error: ServerError) -> bytes | bytearray:
    """Replace the error at the end of an interrupted response by one that says why it was interrupted."""
    if (rest := without_error(data, error)) is None:
        return data
    (before, sequence), reason = rest, InterruptedByStop()
    return before + packet(build_error(reason.errno, reason.sqlstate, str(reason)), sequence)


def is_sent_once(request: Request, connection: BackendConnection) -> bool:
    """Return whether only the client can resend a command, because the command or its file was not kept."""
    return request.once or connection.tracker.asked_for_file
