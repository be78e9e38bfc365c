"""The response path follows a relayed response, and decides what is done with each chunk of it."""

from enum import Enum, auto
from time import monotonic

from wolfscale.mysql.constants import Command
from wolfscale.mysql.error_numbers import CLOSING_ERRORS
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.mysql.results import ERROR_HEADER
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.consequences import NOTHING_DUE, Consequences
from wolfscale.proxy.errors import ProxyError, is_interruption
from wolfscale.proxy.execution.connections import Phase
from wolfscale.proxy.execution.prepared import PreparedStatements
from wolfscale.proxy.execution.prepared_requests import PrepareRequest
from wolfscale.proxy.execution.runner import Runner
from wolfscale.proxy.relay.cached_route import SESSION_FLAGS, CachedRoute
from wolfscale.proxy.relay.deferred import DeferredResponses
from wolfscale.proxy.rules.statement import Effect, Statement
from wolfscale.proxy.statistics import Statistics

_STMT_EXECUTE = int(Command.STMT_EXECUTE)
_STMT_PREPARE = int(Command.STMT_PREPARE)
_ONLY_SESSION = Consequences(changes_session=True)


class Verdict(Enum):
    """A verdict says what the relay does with a command, or with a chunk of a response."""

    FALL_BACK = auto()
    """The session's task takes over."""
    SEND = auto()
    """The relay forwards the data, and more follows."""
    DONE = auto()
    """The relay sends the data to the client, which ends the response."""
    HOLD = auto()
    """The end of the response is kept until its GTID is committed: call `release` after each change."""
    RETRY = auto()
    """The client has received nothing, and the task runs the command from its start."""
    UNKNOWN = auto()
    """The leader's connection broke before it responded, and the task finds out what happened."""
    BROKEN = auto()
    """The connection broke in the middle of a response, which ends the session."""
    STEP = auto()
    """The relay first takes `FastPath.step`, and then calls `FastPath.advance`."""


FALL_BACK, SEND, DONE, HOLD, RETRY, UNKNOWN, BROKEN, STEP = Verdict


class ResponsePath:
    """A response path decides what is done with one session's responses; `FastPath` adds its commands.

    Attributes:
        connection: the connection that runs the current command; None between commands.
        exchange: the state of the current command, which the session's task keeps too.
        data: the bytes to forward.
        is_recorded: the current command needs no call of `record`.
        sent: the client has received a part of the response.
        since: when the newest command began, or ended if it has, by the monotonic clock.
    """

    __slots__ = (
        "_cached_route",
        "_capabilities",
        "_context",
        "_deferred_responses",
        "_meter",
        "_prepared",
        "_preparing",
        "_runner",
        "_statistics",
        "connection",
        "data",
        "exchange",
        "is_recorded",
        "sent",
        "since",
    )

    def __init__(
        self,
        *,
        client_capabilities: int,
        runner: Runner,
        prepared: PreparedStatements,
        statistics: Statistics,
    ) -> None:
        self._capabilities = client_capabilities
        self._runner = runner
        self._context = context = runner.context
        self.exchange = context.exchange
        self._meter = context.meter
        self._prepared = prepared
        self._statistics = statistics
        self._preparing: tuple[PrepareRequest, bytearray] | None = None
        """This pair holds the current COM_STMT_PREPARE and the part of its response that has arrived."""
        self._deferred_responses: DeferredResponses | None = None
        """The responses to deferred statements come before the response that the client waits for."""
        self._cached_route: CachedRoute | None = None
        """While a session has a cached route, each statement that it runs or prepares is a read on it."""
        self.connection: BackendConnection | None = None
        self.data: bytes | bytearray = b""
        self.sent = self.is_recorded = False
        self.since = 0.0

    def begin(self, code: int, statement: Statement, connection: BackendConnection, sql: bytes) -> None:
        """Follow the response to a command that is about to be sent."""
        self.since, self.connection, self.sent = monotonic(), connection, False
        self._deferred_responses, self.is_recorded = None, False
        self.exchange.begin(connection, statement, code, sql, statement.head)

    def record(self, command: bytes) -> None:
        """Note that the command that has begun is sent now, given the client's packet."""
        exchange = self.exchange
        prepared = self._prepared.relayable[command[5:9]] if exchange.command == _STMT_EXECUTE else None
        exchange.note_sent(exchange.connection, exchange.statement, command[4:], prepared)

    def response(self, data: bytes) -> Verdict:
        """Decide what the relay does with a chunk that the server has sent.

        Returns:
            The verdict. The client gets `self.data` now after SEND and DONE, later after HOLD and FALL_BACK,
            and otherwise never.
        """
        exchange = self.exchange
        connection = exchange.connection
        tracker = connection.tracker
        if self._deferred_responses is not None:
            try:
                data = self._deferred_responses.feed(data)
            except ServerError as refusal:
                # A leader may have run the command outside its transaction, unless it has stopped reading.
                connection.closed = True
                return RETRY if refusal.errno in CLOSING_ERRORS or not connection.leader else BROKEN
            if not data:
                self.data = data
                return SEND
            self._deferred_responses = None
        try:
            self.data = exchange.feed(data)
        except RemoteProtocolError:
            return self._give_up()
        if exchange.command == _STMT_PREPARE:
            return self._continue_preparing(connection)
        if not tracker.done:
            return FALL_BACK if tracker.awaiting_client or exchange.may_be_rebound else SEND
        if self._cached_route is not None:
            if (
                tracker.error is None
                and tracker.status & SESSION_FLAGS == self._cached_route.status
                and exchange.accept_read()
            ):
                return self._done()
            self._cached_route = None
        return self._conclude(connection)

    def release(self) -> Verdict:
        """Recheck a held response; return DONE, HOLD, or FALL_BACK if no commit can be expected."""
        writer = self.connection
        assert writer is not None
        verdict, view = self._conclude(writer), self._context.views.current
        return FALL_BACK if verdict is HOLD and (writer.term != view.term or view.cut_off) else verdict

    def lost(self) -> Verdict:
        """Decide what happens to a command whose connection broke: RETRY, UNKNOWN or BROKEN."""
        if not self.exchange.connection.is_withheld:
            self.exchange.lost_servers.note(self.exchange.connection, self.exchange.statement)
        return self._give_up()

    def _give_up(self) -> Verdict:
        """Close the command's connection, and decide as `lost` does."""
        connection = self.connection
        assert connection is not None
        connection.closed = True
        if self.sent:
            return BROKEN
        if not connection.leader or connection.is_withheld:
            return RETRY
        if self._runner.recovery.can_run_again(self.exchange.statement):
            self.exchange.runs_again = True
            return RETRY
        return UNKNOWN

    async def resume(self) -> bool:
        """Continue a response in the task after FALL_BACK; return False if its command must run again.

        Raises: as `Executor.execute`.
        """
        self.connection = None
        try:
            await self._context.name_checks.confirm()
        except RemoteProtocolError:
            self.exchange.connection.closed = True
            return False
        await self._runner.resume(self.data, sent=self.sent)
        return True

    async def report_lost(self) -> bool:
        """Report the outcome of a command to the client after UNKNOWN.

        Returns:
            True if the client has its response. Otherwise the command must run from its start.

        Raises: as `StatementRecovery.on_lost`.
        """
        connection, self.connection = self.connection, None
        assert connection is not None
        if (error := connection.tracker.error) is not None:
            # The server did respond: it has aborted the command.
            await self._runner.recovery.check_nothing_committed(connection, self.exchange.statement, error)
            if self.exchange.statement.calls is not None:
                await self._context.connections.drop_writer()  # this rolls back a transaction that it began
            return False
        lost = ConnectionLost("the leader closed the connection")
        return await self._runner.recovery.on_lost(
            connection, self.exchange.statement, self.exchange.sql, lost
        )

    def _conclude(self, connection: BackendConnection) -> Verdict:
        """Finish a complete response, unless its consequences need I/O."""
        due = self.exchange.consequences()
        if due is NOTHING_DUE and not self.exchange.may_be_rebound:
            return self._accept()
        if due.decline is not None and (connection.leader or not self.sent):
            return self._declined(connection)
        if due.changes_session and due == _ONLY_SESSION and self._counts_locks(connection):
            return self._accept()
        if (
            due.changes_session
            or due.asks_transaction
            or due.asks_characteristics
            or due.asks_gtid
            or due.reports_corruption
            or due.awaits_followers
            or self.exchange.may_be_rebound
            or (connection.tracker.error and self._context.connections.phase is Phase.STOPPED)
        ):
            return FALL_BACK
        return HOLD if due.awaits_commit else self._accept()

    def _counts_locks(self, connection: BackendConnection) -> bool:
        """Apply the response to a lone call of a lock function, unless the task must query something."""
        settings = self._context.settings
        return (
            self.exchange.statement.effects is Effect.USER_LOCKS
            # The task reads these as soon as the session holds no lock.
            and not settings.journal.user_variables.is_unread
            and settings.on_lock_call(connection, self.exchange.sql, self.data)
        )

    def _declined(self, connection: BackendConnection) -> Verdict:
        """Decide how the task takes over a statement that another server should run."""
        if not connection.leader:
            connection.types_sent.clear()  # The server has not got a read that its node has refused.
            return RETRY  # The task gets the same error, counts it, and turns to the leader.
        if self.exchange.statement.calls is not None and not self.sent:
            # A procedure may have committed something, which `report_lost` checks.
            return FALL_BACK if self._context.facts.transaction.state.dies_with_connection else UNKNOWN
        # Of several statements, the ones before the error may have been executed.
        is_first = self.exchange.statement.one_result or (not self.sent and self.data[4] == ERROR_HEADER)
        if self.sent or not is_first or self._context.facts.transaction.state.dies_with_connection:
            return FALL_BACK
        assert connection.tracker.error is not None
        return UNKNOWN if is_interruption(connection.tracker.error) else RETRY

    def _begin_preparing(self, statement: Statement, sql: bytes) -> bool:
        """Begin to prepare a statement; return false if the task must send the client an error instead."""
        try:
            self._preparing = self._prepared.begin(statement, sql), bytearray()
        except ProxyError:
            return False
        return True

    def _continue_preparing(self, connection: BackendConnection) -> Verdict:
        """Collect the response to COM_STMT_PREPARE, which the client gets whole with the session's own id."""
        assert self._preparing is not None
        request, response = self._preparing
        response += self.data
        self.data = b""
        if not connection.tracker.done:
            return SEND
        self._preparing = None
        if connection.tracker.error is not None:
            self._cached_route = None
        if self.exchange.consequences().decline is not None:
            return RETRY
        self.data = request.on_response(connection, bytes(response))
        self._prepared.finish(request, connection)
        return self._accept()

    def _accept(self) -> Verdict:
        if (response := self.exchange.accept(self.data)) is not None:
            self.exchange.finish(response)
        return self._done()

    def _done(self) -> Verdict:
        self._statistics.relayed_statements += 1
        self.since, self.connection = monotonic(), None
        self._meter.end(self.since)
        return DONE
