"""Running one statement of a session on a server: the waits before and after, and its response.

Before a local read: the local MariaDB must have applied what the session must see. Before a statement that is
no plain DML on the leader: the intent mark. After a statement that wrote: its GTID must be in the log before
the client hears OK (the second lock; the first is semi-synchronous replication itself).
"""

from contextlib import nullcontext
from dataclasses import replace
from functools import cached_property, partial
from time import monotonic

import trio

from wolfscale import logs
from wolfscale.mysql.constants import Capability, Command
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.mysql.prepared_commands import opens_cursor
from wolfscale.mysql.transport import PacketStream
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.backend.remote_login import RemoteLoginRefused, finish_login
from wolfscale.proxy.backend.requests import CommandCutShort, NotExecuted, Request, TextRequest
from wolfscale.proxy.backend.response import PartlySent, Rewriter, relay_response
from wolfscale.proxy.cluster.acknowledged import Acknowledged
from wolfscale.proxy.cluster.backends import Backends
from wolfscale.proxy.cluster.consistency import SessionConsistency
from wolfscale.proxy.cluster.limits import SessionLimits
from wolfscale.proxy.cluster.view import Views
from wolfscale.proxy.errors import NoLeader, RefusedStatement
from wolfscale.proxy.execution.connections import Connections
from wolfscale.proxy.execution.diagnostics import Diagnostics
from wolfscale.proxy.execution.freshness import Freshness
from wolfscale.proxy.execution.intent_mark import IntentMark, LeaderReplaced
from wolfscale.proxy.execution.keepalive import Keepalive
from wolfscale.proxy.execution.leader_opening import LOGGING_IN, may_follow_login
from wolfscale.proxy.execution.lost_responses import LostResponses
from wolfscale.proxy.execution.outcomes import Outcomes
from wolfscale.proxy.execution.responses import Responses, is_sent_once
from wolfscale.proxy.execution.second_runs import may_write_twice, reading_only
from wolfscale.proxy.execution.table_checks import TableChecks
from wolfscale.proxy.execution.user_variable_reads import UserVariableReads
from wolfscale.proxy.execution.waits import LeaderWait
from wolfscale.proxy.routing import Route, Target, Wait, route, wait_for_leader
from wolfscale.proxy.rules.statement import RUNS_PROGRAMS, Effect, Statement
from wolfscale.proxy.state.facts import RoutingFacts
from wolfscale.proxy.state.reuse import is_reusable_after
from wolfscale.proxy.state.settings_journal import SettingsJournal
from wolfscale.proxy.state.tracking import SettingsTracker
from wolfscale.proxy.statistics import Statistics

log = logs.logger("wolfscale.proxy.execution")

_RESULTS = frozenset(
    {Command.QUERY, Command.STMT_EXECUTE, Command.STMT_BULK_EXECUTE, Command.STMT_FETCH, Command.PROCESS_INFO}
)
"""Commands whose responses are made of results, in which OK packets may stand anywhere."""


class Runner:
    """Sends a session's statements to its connections, one at a time, and answers the client.

    Attributes:
        connections: the session's two.
        journal: what it has set.
        facts: what routing asks.
        settings: keeps both true, and knows how the session's text is read.
        earlier: what the next statement may ask about the ones before it.
        user_variable_reads: reads what the session's user variables were given.
        outcomes: draws the consequences of what the leader did.
        last: the connection that ran the last statement.
        runs_again: the next statement may have run already, on a leader that was lost.
        consistency: what its reads must have seen.
        limits: how long it waits, and how old what it reads may be.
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
        acknowledged: Acknowledged | None = None,
    ) -> None:
        self.connections = connections
        self.journal = journal
        self.facts = facts
        self.consistency = SessionConsistency(limits.consistency, acknowledged)
        self._client = client
        self._client_capabilities = client_capabilities
        self._backends = backends
        self.limits = limits
        self._statistics = statistics
        first = connections.writer or connections.reader
        assert first is not None
        self.last: BackendConnection = first
        self.runs_again = False
        self._rewrites = not client_capabilities & Capability.SESSION_TRACK
        self._deprecates_eof = bool(client_capabilities & Capability.DEPRECATE_EOF)
        self.settings = SettingsTracker(journal, facts, first)
        self.earlier = Diagnostics(first, connections, facts)
        self.user_variable_reads = UserVariableReads(connections, journal, self.settings, self.earlier)
        self.settings.on_counts = self.earlier.note_counts
        self.outcomes = Outcomes(
            connections=connections,
            backends=backends,
            journal=journal,
            facts=facts,
            settings=self.settings,
            consistency=self.consistency,
            statistics=statistics,
        )
        connections.on_moved = partial(_on_moved, self.consistency, backends)

    # A short session needs few of the following.

    @cached_property
    def table_checks(self) -> TableChecks:
        """Looks at tables that MariaDB would log in words of its own."""
        return TableChecks(self.settings)

    @cached_property
    def freshness(self) -> Freshness:
        """Holds local reads back until they see what they must."""
        return Freshness(self.connections, self._backends, self.consistency, self.limits)

    @cached_property
    def keepalive(self) -> Keepalive:
        """Has the session's servers hear of it."""
        return Keepalive(self.connections)

    @cached_property
    def answers(self) -> Responses:
        """Draws the consequences from whole responses, and sends the client their ends."""
        return Responses(
            client=self._client,
            client_capabilities=self._client_capabilities,
            connections=self.connections,
            backends=self._backends,
            journal=self.journal,
            facts=self.facts,
            settings=self.settings,
            outcomes=self.outcomes,
            earlier=self.earlier,
            statistics=self._statistics,
        )

    @cached_property
    def lost_responses(self) -> LostResponses:
        """Answers where the leader no longer can."""
        return LostResponses(
            client=self._client,
            client_capabilities=self._client_capabilities,
            connections=self.connections,
            backends=self._backends,
            settings=self.settings,
            outcomes=self.outcomes,
            limits=self.limits,
        )

    @cached_property
    def _intent_mark(self) -> IntentMark:
        return IntentMark(self.connections, self._backends, self.journal, self.facts, self.limits)

    def begin_anew(self, *, was_reset: bool) -> None:
        """The session has lost all that it had, but for its login and what a reset leaves."""
        self.user_variable_reads.clear()
        self.table_checks.clear()
        self.consistency.choose(None)
        self.connections.forget_insert_id()
        self.journal.clear(was_reset=was_reset)
        self.facts.begin_anew()

    @property
    def views(self) -> Views:
        """What the cluster looks like, and the server for the session's reads."""
        return self._backends.views

    def route(self, statement: Statement) -> Route:
        """Decide where a statement of this session runs now."""
        return route(statement, self.facts, self.consistency, self._backends.views, self.limits)

    async def run_locally(self, statement: Statement, request: Request, sql: bytes) -> bool:
        """Run a read on the local MariaDB; false when the leader has to."""
        while (connection := await self.connections.local()) is not None:
            chosen = self.route(statement)
            if chosen.target is not Target.LOCAL:
                self._statistics.lagging_reads += chosen.lags
                return False
            if not await self.freshness.wait(chosen.wait):
                self._statistics.stale_reads += 1
                return False
            try:
                if connection.applied_settings != self.journal.last_number:
                    await self.connections.bring_up_to_date(connection)
                return await self.run_on(connection, statement, request, sql, may_decline=True)
            except (ConnectionLost, RemoteProtocolError):
                self.connections.failed_replicas += 1
                await self.connections.drop(connection)
            except ServerError:
                # It does not prepare here, or refuses a setting: the leader's word counts.
                self._statistics.local_failures += 1
                return False
            self._statistics.local_failures += 1
            # The leader runs it, if there is one; a statement that kills servers is not tried on all of them.
            if self.views.current.writable or not self.connections.reject_reader():
                return False
        return False

    async def ask_leader(self, query: bytes) -> list[tuple[bytes | None, ...]]:
        """Run a query of the proxy's own on the session's leader connection.

        Raises:
            ProxyError: as `Connections.leader`.
            ServerError: the query fails.
        """
        while True:
            writer = await self.connections.leader()
            try:
                await self.connections.bring_up_to_date(writer)
                return await writer.run((bytes((Command.QUERY,)) + query,))
            except ConnectionLost:
                self.connections.mark_broken()

    async def run_on_leader(
        self, statement: Statement, request: Request, sql: bytes, read: LeaderWait | None = None
    ) -> None:
        """Run a statement on the leader's MariaDB, whoever leads.

        Args:
            statement: what it is.
            request: the command.
            sql: its text.
            read: it is this one, which another server may answer.

        Raises:
            ReplicaAvailable: one can now.
            ProxyError: and so on, see `Executor.execute`.
        """
        if statement is self.answers.misjudged:
            # It writes after all, as by a function in a view: it must not run twice.
            statement = replace(statement, may_write=True)
        retry_until = trio.current_time() + self.limits.leader_seconds
        runs_again, self.runs_again = self.runs_again, False
        pipelined = read is None and not runs_again and may_follow_login(statement, request)
        while True:
            if wait_for_leader(statement, self.facts, self.views.current) is Wait.SUCCESSOR:
                await self.connections.wait_for_successor()
            term = self.views.current.term
            writer = await self.connections.leader(
                rollback=statement.rollback, read=read, pipelined=pipelined
            )
            pipelined = False  # a second attempt goes step by step, and so learns what was refused
            try:
                if writer.applied_settings != self.journal.last_number:
                    await self.connections.bring_up_to_date(writer)
                if writer.deferred:
                    await writer.run(())
                if writer.forbidden_changes:
                    await self.outcomes.end_diverging_session(writer, sent=False)
                await self.table_checks.before(writer, statement)
                payload = await request.payload_for(writer)
            except RefusedStatement:
                self._statistics.refused_statements += 1
                raise
            except (ConnectionLost, RemoteProtocolError):
                # Nothing was sent yet: once more, which finds the connection closed and says what was lost.
                writer.closed = True
                continue
            try:
                around = self._intent_mark.around(writer, request) if statement.intent else nullcontext()
                if runs_again and may_write_twice(statement, self.facts, sql):
                    around = reading_only(writer)
                async with around:
                    done = await self._send(
                        writer,
                        statement,
                        request,
                        payload,
                        sql,
                        may_decline=not self.facts.dies_with_connection,
                    )
            except (LeaderReplaced, RemoteLoginRefused):
                continue
            except (ConnectionLost, RemoteProtocolError) as error:
                writer.closed = True
                if runs_again := self.outcomes.can_run_again(statement):
                    continue
                done = await self.lost_responses.answer(writer, statement, sql, error)
                if not done and is_sent_once(request, writer):
                    raise NotExecuted("The cluster's leader was lost") from error
                if not done:
                    continue
            if done:
                return
            # The leader is about to stop being one: nothing was executed, so the next one may.
            if self.facts.prepared:
                self.facts.lose_transaction()
            waiting = self.connections.waits.interruptible("Waiting for a leader")
            with waiting, trio.move_on_at(retry_until) as scope:
                await self.views.changes.wait_until(
                    lambda seen=term: self.views.current.term != seen or not self.views.current.writable  # type: ignore[misc]
                )
            if scope.cancelled_caught:
                raise NoLeader(self.limits.leader_seconds, "the leader's MariaDB is read-only")

    async def run_on(
        self,
        connection: BackendConnection,
        statement: Statement,
        request: Request,
        sql: bytes,
        *,
        may_decline: bool = False,
    ) -> bool:
        """Run a statement on a connection as it is; false when it was declined and another must run it.

        Raises: see `Executor.execute`; also `ConnectionLost`.
        """
        if connection.deferred:
            await connection.run(())
        payload = await request.payload_for(connection)
        done = await self._send(connection, statement, request, payload, sql, may_decline=may_decline)
        if done:
            self.runs_again = False
            if statement.effects & Effect.USER_VARIABLES and not connection.leader:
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
        """Send a command and relay its response; false when it was declined and another must run it."""
        tracker, command = connection.tracker, request.command
        connection.may_have_run_programs |= statement.kind in RUNS_PROGRAMS
        self.connections.reusable &= is_reusable_after(statement)
        connection.committed_before = self.views.progress.committed_sequence
        connection.used = monotonic()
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
        self.last = connection
        with_cursor = opens_cursor(payload)
        tracker.begin(command, opens_cursor=with_cursor)
        rewriter = None
        if self._rewrites and (self._deprecates_eof or not statement.one_result) and command in _RESULTS:
            rewriter = Rewriter(
                connection.capabilities,
                self._client_capabilities,
                opens_cursor=with_cursor,
                fetches=command == Command.STMT_FETCH,
            )
        try:
            response = relay_response(connection, self._client, rewriter, whole=request.whole)
            data, sent = await self.keepalive.while_away(response, connection)
        except ConnectionLost as error:
            if not all_sent:
                raise CommandCutShort("the connection broke in the middle of the command") from error
            raise
        if not all_sent:
            connection.closed = True
        return await self.answers.finish(
            connection, statement, request, sql, data, sent=sent, rewriter=rewriter, may_decline=may_decline
        )

    async def resume(
        self,
        connection: BackendConnection,
        statement: Statement,
        command: int,
        sql: bytes,
        data: bytes | bytearray,
        *,
        sent: bool,
        rewriter: Rewriter | None,
    ) -> None:
        """Take up a response that the relay engine has begun.

        Args:
            connection: its tracker has been fed `data`.
            statement: what was sent.
            command: its first byte.
            sql: its text.
            data: to be sent to the client, nothing before it is missing.
            sent: whether something came before it.
            rewriter: has been fed `data` as well.

        Raises: see `Executor.execute`.
        """
        request = TextRequest(bytes((command,)))
        try:
            response = relay_response(connection, self._client, rewriter, first=data, sent=sent)
            data, sent = await self.keepalive.while_away(response, connection)
            await self.answers.finish(
                connection, statement, request, sql, data, sent=sent, rewriter=rewriter, resumed=True
            )
        except (ConnectionLost, RemoteProtocolError) as error:
            connection.closed = True
            if (sent and not connection.tracker.asked_for_file) or not connection.leader:
                raise PartlySent from error
            if not await self.lost_responses.answer(connection, statement, sql, error):
                raise NotExecuted("The cluster's leader was lost") from error


def _on_moved(consistency: SessionConsistency, backends: Backends) -> None:
    """Another server is read from: it must have applied at least what the former one showed."""
    # No method of the runner: its parts would refer to it, and only the garbage collector could free them.
    consistency.on_leader_read(backends.views.progress.committed_sequence)
