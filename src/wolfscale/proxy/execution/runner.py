"""The runner sends one statement to a server, handles the waits before and after, and relays the response.

Before a local read, the local MariaDB must have applied what the session must see. Before a statement other
than ordinary DML runs on the leader, the intent mark must be on disk. After a write, its GTID must be
committed in the Raft log before the client gets the OK (the "second lock"; the first is semi-synchronous
replication).
"""

from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, nullcontext
from dataclasses import replace
from functools import cached_property, partial

import trio

from wolfscale import logs
from wolfscale.mysql.constants import Command
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.mysql.lexer import decode_sql
from wolfscale.mysql.prepared_commands import opens_cursor
from wolfscale.mysql.transport import PacketStream
from wolfscale.proxy.backend.connection import READ_ONLY, BackendConnection
from wolfscale.proxy.backend.remote_login import RemoteLoginRefused, finish_login
from wolfscale.proxy.backend.requests import CommandCutShort, NotExecuted, Request, TextRequest
from wolfscale.proxy.backend.response import PartlySent, relay_response
from wolfscale.proxy.cluster.acknowledged import Acknowledged
from wolfscale.proxy.cluster.backends import Backends
from wolfscale.proxy.cluster.consistency import SessionConsistency
from wolfscale.proxy.cluster.limits import SessionLimits
from wolfscale.proxy.cluster.lock_demand import LockDemand
from wolfscale.proxy.cluster.statement_totals import StatementTable
from wolfscale.proxy.cluster.view import Views
from wolfscale.proxy.errors import ClosedDatabase, NoLeader, OutcomeUnknown, ProxyError, RefusedStatement
from wolfscale.proxy.execution.connections import Connections
from wolfscale.proxy.execution.diagnostics import Diagnostics
from wolfscale.proxy.execution.exchange import Exchange
from wolfscale.proxy.execution.follower_waits import FollowerWaits
from wolfscale.proxy.execution.freshness import Freshness
from wolfscale.proxy.execution.intent_mark import IntentMark, LeaderReplaced
from wolfscale.proxy.execution.keepalive import Keepalive
from wolfscale.proxy.execution.leader_opening import LOGGING_IN, may_follow_login
from wolfscale.proxy.execution.leader_rows import LeaderRows
from wolfscale.proxy.execution.name_checks import NameChecks
from wolfscale.proxy.execution.outcomes import Outcomes
from wolfscale.proxy.execution.prepared_requests import ExecuteRequest
from wolfscale.proxy.execution.responses import Responses, is_sent_once
from wolfscale.proxy.execution.services import Recovery, WriteDelay
from wolfscale.proxy.execution.statement_meter import StatementMeter
from wolfscale.proxy.execution.table_checks import NotAlone, TableChecks
from wolfscale.proxy.execution.user_variable_reads import UserVariableReads
from wolfscale.proxy.execution.waits import LeaderWait
from wolfscale.proxy.routing import Route, Target, Wait, route, wait_for_leader, waits_for_switchover
from wolfscale.proxy.rules.closed_databases import closed_database
from wolfscale.proxy.rules.statement import Effect, Kind, Statement, Trait
from wolfscale.proxy.state.facts import RoutingFacts
from wolfscale.proxy.state.settings_journal import SettingsJournal
from wolfscale.proxy.state.tracking import SettingsTracker
from wolfscale.proxy.state.transaction.states import Lost, XaPrepared
from wolfscale.proxy.statistics import Statistics

log = logs.logger("wolfscale.proxy.execution")

_EXECUTIONS = (Command.STMT_EXECUTE, Command.STMT_BULK_EXECUTE)


class Runner:
    """A runner sends a session's statements to its connections one at a time, and responds to the client.

    Attributes:
        connections: the session's two backend connections.
        journal: the settings that the session has made.
        facts: the session state that routing depends on.
        settings: the tracker that updates the journal and the facts, and knows the session's dialect.
        earlier: the diagnostics of earlier statements, which the next statement may read.
        user_variable_reads: the reader of the session's user variables.
        outcomes: the object that applies the leader's responses to the session.
        exchange: the books of the current command, which the relay keeps too.
        head_start: the head start of replayed transactions, which delays writes after a failover.
        lock_demand: the leader's demand for the locks of split transactions.
        meter: the meter that counts the statements by digest.
        consistency: the writes that the session's reads must see.
        limits: the session's timeouts, and the maximum staleness of its reads.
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
        limits: SessionLimits,
        statistics: Statistics,
        head_start: WriteDelay,
        recovery: Callable[["Runner", PacketStream, int], Recovery],
        acknowledged: Acknowledged | None = None,
        statements: StatementTable | None = None,
        lock_demand: LockDemand | None = None,
    ) -> None:
        self.connections = connections
        self.journal = journal
        self.facts = facts
        self.consistency = SessionConsistency(limits.consistency, acknowledged, backends.views)
        self._client = client
        self._client_capabilities = client_capabilities
        self._backends = backends
        self.limits = limits
        self._statistics = statistics
        first = connections.writer or connections.reader
        assert first is not None
        self.head_start = head_start
        self._new_recovery = recovery
        self.lock_demand = lock_demand or LockDemand()
        self.meter = StatementMeter(statements or StatementTable(), connections, facts)
        self.settings = SettingsTracker(journal, facts, self.consistency, first)
        self.earlier = Diagnostics(first, connections, facts)
        self.user_variable_reads = UserVariableReads(connections, journal, self.settings, self.earlier)
        self.settings.on_counts = self.earlier.note_counts
        self.exchange = Exchange(
            first,
            client_capabilities=client_capabilities,
            connections=connections,
            settings=self.settings,
            consistency=self.consistency,
            earlier=self.earlier,
            meter=self.meter,
            head_start=self.head_start,
            statistics=statistics,
            records=limits.transaction_replay,
        )
        self.outcomes = Outcomes(
            connections=connections,
            exchange=self.exchange,
            settings=self.settings,
            consistency=self.consistency,
            statistics=statistics,
        )
        connections.on_moved = partial(_on_moved, self.consistency, backends)

    # The following parts are created lazily, since a short session needs few of them.

    @cached_property
    def table_checks(self) -> TableChecks:
        """Return the checker for table DDL that replicas might execute differently."""
        return TableChecks(self.settings)

    @cached_property
    def freshness(self) -> Freshness:
        """Return the object that delays local reads until the replica has caught up."""
        return Freshness(self.connections, self.facts, self.journal, self.consistency, self.limits)

    @cached_property
    def name_checks(self) -> NameChecks:
        """Return the object that keeps reads of some views from the replica."""
        return NameChecks(self._backends, self.journal, self.exchange, self.limits.replica_seconds)

    @cached_property
    def keepalive(self) -> Keepalive:
        """Return the sender of keepalives for the session's connections."""
        return Keepalive(self.connections)

    @cached_property
    def follower_waits(self) -> FollowerWaits:
        """Return the object that delays the session for flow control."""
        return FollowerWaits(self.connections, self.facts, self.consistency, self.keepalive)

    @cached_property
    def answers(self) -> Responses:
        """Return the handler that applies complete responses and sends their ends to the client."""
        return Responses(
            client=self._client,
            connections=self.connections,
            exchange=self.exchange,
            settings=self.settings,
            outcomes=self.outcomes,
            recovery=self.recovery,
            follower_waits=self.follower_waits,
            statistics=self._statistics,
        )

    @cached_property
    def recovery(self) -> Recovery:
        """Return the handler for statements whose leader is lost."""
        return self._new_recovery(self, self._client, self._client_capabilities)

    @cached_property
    def _intent_mark(self) -> IntentMark:
        return IntentMark(self.connections, self._backends, self.settings, self.limits)

    def begin_anew(self, *, was_reset: bool) -> None:
        """Clear the session's state, except for its login and the settings that survive a reset."""
        self.user_variable_reads.clear()
        self.table_checks.clear()
        self.consistency.choose(None)
        self.connections.forget_insert_id()
        self.journal.clear(was_reset=was_reset)
        self.facts.begin_anew()
        self.facts.node = self.connections.credentials.node

    async def on_error(self, error: ProxyError | ServerError) -> None:
        """Bring the transaction into the state that the client expects after this error."""
        self.exchange.abandon()
        is_lost = isinstance(self.facts.transaction.state, Lost)
        # Drivers send no ROLLBACK after a deadlock, and the BEGIN of their retry would commit.
        if error.errno == Errno.LOCK_DEADLOCK or (is_lost and isinstance(error, OutcomeUnknown)):
            await self.connections.roll_back()
        await self.connections.end_local_part()

    @property
    def last(self) -> BackendConnection:
        """Return the connection that ran the last statement."""
        return self.exchange.connection

    @property
    def statistics(self) -> Statistics:
        """Return the counters of the session's worker."""
        return self._statistics

    @property
    def views(self) -> Views:
        """Return the views of the cluster and of the server that runs the session's reads."""
        return self._backends.views

    def route(self, statement: Statement) -> Route:
        """Decide where a statement of this session runs now."""
        self.meter.route = route(
            statement, self.facts, self.consistency, self.views, self.limits, self.journal.schema
        )
        return self.meter.route

    async def run_locally(self, statement: Statement, request: Request, sql: bytes) -> bool:
        """Run a read on the local MariaDB; return False if the leader has to run it."""
        while (connection := await self.connections.local()) is not None:
            chosen = self.route(statement)
            if chosen.target is not Target.LOCAL:
                self._statistics.lagging_reads += chosen.lags
                return False
            if not await self.freshness.before_replica(statement, chosen):
                self._statistics.stale_reads += 1
                return False
            if not await self.name_checks.admit(statement):
                return False
            try:
                if connection.applied_settings != self.journal.last_number:
                    await self.connections.bring_up_to_date(connection)
                return await self.run_on(connection, statement, request, sql, may_decline=True)
            except (ConnectionLost, RemoteProtocolError):
                self.connections.failed_replicas += 1
                await self.connections.drop(connection)
            except ServerError:
                # The replica cannot prepare the statement or rejects a setting, so the leader decides.
                self._statistics.local_failures += 1
                return False
            self._statistics.local_failures += 1
            # A leader takes over if there is one, so that a query that crashes servers is not tried on all.
            if self.views.current.writable or not self.connections.reject_reader():
                return False
        return False

    async def ask_leader(self, *queries: bytes) -> list[tuple[bytes | None, ...]]:
        """Run the proxy's own queries on the session's leader connection, and return the rows of the last.

        Raises:
            ProxyError: see `Connections.leader`.
            ServerError: a query fails.
        """
        while True:
            writer = await self.connections.leader()
            try:
                await self.connections.bring_up_to_date(writer)
                return await writer.run([bytes((Command.QUERY,)) + query for query in queries])
            except ConnectionLost:
                self.connections.mark_broken()

    async def run_on_leader(
        self, statement: Statement, request: Request, sql: bytes, read: LeaderWait | None = None
    ) -> None:
        """Run a statement on the current leader's MariaDB, retrying after a leader change where that is safe.

        Args:
            statement: the statement's classification.
            request: the command to send.
            sql: the statement's SQL.
            read: the way to wait for a leader if the statement is a read that a replica may also run.

        Raises:
            ReplicaAvailable: a replica can run the read now.
            ProxyError: see `Executor.execute`, which also lists the other errors.
        """
        is_plain = not statement.opens or self.views.names.are_plain(statement.opens, self.journal.schema)
        if statement is self.answers.misjudged or (read is not None and is_plain is False):
            # The query may write through a function in a view, so it must not run twice.
            statement = replace(statement, may_write=True)
        exchange, transaction = self.exchange, self.facts.transaction
        pipelined = read is None and not exchange.runs_again and may_follow_login(statement, request)
        while True:
            if waits_for_switchover(statement, self.facts, self.views.current):
                await self.connections.wait_for_switchover()
            if wait_for_leader(statement, self.facts, self.views.current) is Wait.SUCCESSOR:
                await self.connections.wait_for_successor()
            term = self.views.current.term
            writer = await self.connections.leader(
                rollback=statement.rollback, read=read, pipelined=pipelined
            )
            pipelined = False  # a retry goes step by step, which shows what was refused
            if self.views.current.closed:
                await self._check_open(writer, statement, request, sql)
            if self.head_start.delays(statement, self.facts):
                await self._wait_for_replays(writer)
                continue
            if statement.intent:
                transaction.on_unrecorded()  # the proxy's own steps before DDL may commit the transaction
            try:
                if writer.applied_settings != self.journal.last_number:
                    await self.connections.bring_up_to_date(writer)
                if statement.may_set_characteristics and not writer.tracks_characteristics:
                    await self.settings.track_characteristics(writer)
                    continue  # Its response may have added to the settings.
                if writer.deferred:
                    await writer.run(())
                if writer.forbidden_changes:
                    await self.outcomes.end_diverging_session(writer, sent=False)
                alteration = await self.table_checks.before(writer, statement, request, sql)
                payload = await request.payload_for(writer)
                await self.recovery.mark_commit(writer, statement)
            except RefusedStatement as refusal:
                # A query may still run statement by statement.
                is_final = not isinstance(refusal, NotAlone) or request.command != Command.QUERY
                self._statistics.refused_statements += is_final
                raise
            except (ConnectionLost, RemoteProtocolError):
                # Nothing was sent yet. The retry finds the connection closed and reports what was lost.
                writer.closed = True
                continue
            try:
                locking = (
                    self._locking(writer, statement)
                    if statement.effects & Effect.TABLE_LOCKS
                    else nullcontext()
                )
                around: AbstractAsyncContextManager[None] = (
                    self._intent_mark.around(writer, request, payload) if statement.intent else nullcontext()
                )
                around = self.recovery.second_run(writer, statement) or around
                steps: AbstractAsyncContextManager[tuple[Request, bytes]] = nullcontext((request, payload))
                if isinstance(alteration, bytes):
                    rewritten = bytes((Command.QUERY,)) + alteration
                    steps = nullcontext((TextRequest(rewritten), rewritten))
                elif alteration is not None:
                    # Several groups are logged, so the log cannot stand in for a lost response.
                    statement = replace(statement, defines=False)
                    steps = LeaderRows(
                        writer,
                        alteration,
                        checks=self.table_checks,
                        connections=self.connections,
                        outcomes=self.outcomes,
                        keepalive=self.keepalive,
                        statistics=self._statistics,
                        intent_mark=partial(self._intent_mark.around, writer, request),
                    ).around(statement, request, payload)
                async with locking, steps as command, around:
                    if alteration is None and waits_for_switchover(statement, self.facts, self.views.current):
                        continue  # The switchover began while the statement waited for its intent mark.
                    done = await self._send(
                        writer,
                        statement,
                        *command,
                        sql,
                        may_decline=not transaction.state.dies_with_connection,
                    )
            except (LeaderReplaced, RemoteLoginRefused):
                continue
            except (ConnectionLost, RemoteProtocolError) as error:
                writer.closed = True
                if self.recovery.can_run_again(statement):
                    exchange.runs_again = True
                    continue
                done = await self.recovery.on_lost(writer, statement, sql, error)
                if not done and is_sent_once(request, writer):
                    raise NotExecuted("The cluster's leader was lost") from error
                if not done:
                    continue
            if done:
                return
            # The leader is stepping down and executed nothing, so the next leader may run the statement.
            if isinstance(transaction.state, XaPrepared):
                transaction.on_lost()
            if statement.intent and self.views.current.alters_wait:
                await self.connections.wait_for_switchover()
                continue
            waiting = self.connections.waits.interruptible("Waiting for a leader")
            with waiting, trio.move_on_after(self.limits.leader_seconds) as scope:
                await self.views.changes.wait_until(
                    lambda seen=term: self.views.current.term != seen or not self.views.current.writable  # type: ignore[misc]
                )
            if scope.cancelled_caught:
                raise NoLeader(self.limits.leader_seconds, "the leader's MariaDB is read-only")

    def _locking(self, writer: BackendConnection, statement: Statement) -> AbstractAsyncContextManager[None]:
        writes = Trait.LOCKS_FOR_WRITING in statement.traits
        return self._intent_mark.locking(writer, self.lock_demand, writes=writes)

    async def _check_open(
        self, writer: BackendConnection, statement: Statement, request: Request, sql: bytes
    ) -> None:
        """Refuse a statement that may change a closed database; only a writable leader's list is certain."""
        if not sql and request.command == Command.QUERY:
            sql = (await request.payload_for(writer))[1:]  # the beginning of an upload
        settings, prepared_in = self.settings, self.facts.prepared_in
        schema = decode_sql(self.journal.schema if prepared_in is None else prepared_in)
        text = decode_sql(sql, settings.character_set)
        if name := closed_database(statement, text, schema, self.views.current.closed, settings.mode):
            if writer.is_pending:
                await self.connections.drop_writer()  # its login expects a command at once
            self._statistics.refused_statements += 1
            raise ClosedDatabase(name)

    async def _wait_for_replays(self, writer: BackendConnection) -> None:
        """Wait until the head start of replayed transactions has ended."""
        if writer.is_pending:
            await self.connections.drop_writer()  # its login expects a command at once
        with self.connections.waits.interruptible("Waiting for replayed transactions"):
            await self.head_start.wait()

    async def run_on(
        self,
        connection: BackendConnection,
        statement: Statement,
        request: Request,
        sql: bytes,
        *,
        may_decline: bool = False,
    ) -> bool:
        """Run a statement on the given connection; return False if it was declined and must run elsewhere.

        Raises: see `Executor.execute`; also `ConnectionLost`.
        """
        if connection.may_be_writable and statement.kind is not Kind.DIAGNOSTICS:
            connection.deferred, connection.may_be_writable = (*connection.deferred, READ_ONLY), False
        if connection.deferred:
            await connection.run(())
        payload = await request.payload_for(connection)
        done = await self._send(connection, statement, request, payload, sql, may_decline=may_decline)
        if done and statement.effects & Effect.USER_VARIABLES and not connection.leader:
            await self.user_variable_reads.take_over(connection, statement)
        return done

    async def _send(
        self,
        connection: BackendConnection,
        statement: Statement,
        request: Request,
        payload: bytes,
        sql: bytes,
        *,
        may_decline: bool,
    ) -> bool:
        """Send a command and relay its response; return False if it was declined and must run elsewhere."""
        exchange, command = self.exchange, request.command
        with_cursor = opens_cursor(payload)
        prepared = request.repeatable if isinstance(request, ExecuteRequest) else None
        exchange.note_sent(connection, statement, payload, prepared)
        if request.once or with_cursor or (command in _EXECUTIONS and prepared is None):
            self.facts.transaction.on_unrecorded()
        applied = self.views.progress.applied_sequence
        if connection.is_pending:
            with self.connections.waits.named(LOGGING_IN):
                await finish_login(connection, payload)
            all_sent = True
        elif request.once:
            self.connections.passing_on = True
            with self.connections.receiving():
                all_sent = await request.send(connection, payload)
        else:
            all_sent = await request.send(connection, payload)
        exchange.begin(connection, statement, command, sql, opens_cursor=with_cursor, applied=applied)
        try:
            check = self.name_checks.confirm if statement.opens else None
            response = relay_response(
                connection, self._client, exchange.feed, whole=request.whole, check=check
            )
            data, sent = await self.keepalive.while_away(response, connection)
        except ConnectionLost as error:
            if not all_sent:
                raise CommandCutShort("the connection broke in the middle of the command") from error
            raise
        if not all_sent:
            connection.closed = True
        return await self.answers.finish(request, data, sent=sent, may_decline=may_decline)

    async def resume(self, data: bytes | bytearray, *, sent: bool) -> None:
        """Finish the exchange that the relay has started and passed to the session's task.

        Args:
            data: the next bytes to send to the client; all earlier bytes have been sent.
            sent: whether the client has received part of the response.

        Raises: see `Executor.execute`.
        """
        exchange = self.exchange
        connection, statement, sql = exchange.connection, exchange.statement, exchange.sql
        request = TextRequest(bytes((exchange.command,)))
        try:
            response = relay_response(connection, self._client, exchange.feed, first=data, sent=sent)
            data, sent = await self.keepalive.while_away(response, connection)
            await self.answers.finish(request, data, sent=sent, resumed=True)
        except (ConnectionLost, RemoteProtocolError) as error:
            connection.closed = True
            if (sent and not connection.tracker.asked_for_file) or not connection.leader:
                raise PartlySent from error
            if not await self.recovery.on_lost(connection, statement, sql, error):
                raise NotExecuted("The cluster's leader was lost") from error


def _on_moved(consistency: SessionConsistency, backends: Backends) -> None:
    """Handle a move of reads to another server, which must have applied all that the previous one showed."""
    # As a method of the runner this would form a reference cycle, which only the garbage collector frees.
    consistency.on_leader_read(backends.views.progress.committed_sequence)
