"""The runner sends one statement to a server, handles the waits before and after, and relays the response.

Before a local read, the local MariaDB must have applied what the session must see. Before a statement other
than ordinary DML runs on the leader, the DDL marker must be on disk. After a write, its GTID must be
committed in the Raft log before the client gets the OK (the "second lock"; the first is semi-synchronous
replication).
"""

import math
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, nullcontext
from dataclasses import replace
from functools import cached_property, partial

import trio

from wolfscale.mysql.binlog.statement_tag import tagged
from wolfscale.mysql.constants import Command
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.mysql.lexer import decode_sql
from wolfscale.mysql.prepared_commands import opens_cursor
from wolfscale.mysql.transport import PacketStream
from wolfscale.proxy.backend.connection import READ_ONLY, BackendConnection
from wolfscale.proxy.backend.remote_login import CommandWithheld, finish_login
from wolfscale.proxy.backend.requests import CommandCutShort, NotExecuted, Request, TextRequest
from wolfscale.proxy.backend.response import PartlySent, relay_response
from wolfscale.proxy.cluster.view import Views
from wolfscale.proxy.delays import FOR_SWITCHOVER, alter_wait, waits_for_replays
from wolfscale.proxy.errors import ClosedDatabase, NoLeader, ProxyError, RefusedStatement
from wolfscale.proxy.execution.context import SessionContext
from wolfscale.proxy.execution.ddl_marker import DdlMarker, LeaderReplaced
from wolfscale.proxy.execution.leader_opening import LOGGING_IN, may_follow_login
from wolfscale.proxy.execution.leader_rows import LeaderRows
from wolfscale.proxy.execution.prepared_requests import ExecuteRequest
from wolfscale.proxy.execution.replica_wait import ReplicaWait
from wolfscale.proxy.execution.responses import Responses, is_sent_once
from wolfscale.proxy.execution.services import Recovery
from wolfscale.proxy.execution.statement_tags import tag_to_run
from wolfscale.proxy.execution.table_checks import NotAlone
from wolfscale.proxy.execution.waits import LeaderWait
from wolfscale.proxy.routing import Target, Wait, wait_for_leader
from wolfscale.proxy.rules.closed_databases import closed_database
from wolfscale.proxy.rules.statement import Effect, Kind, Statement, Trait
from wolfscale.proxy.sql.state_use import Piece
from wolfscale.proxy.state.transaction.states import XaPrepared

_EXECUTIONS = (Command.STMT_EXECUTE, Command.STMT_BULK_EXECUTE)
_RUNS_SQL = (Command.QUERY, *_EXECUTIONS)


class Runner:
    """A runner sends a session's statements to its connections one at a time, and responds to the client."""

    def __init__(
        self,
        context: SessionContext,
        client: PacketStream,
        client_capabilities: int,
        recovery: Callable[[SessionContext, PacketStream, int], Recovery],
    ) -> None:
        self.context = context
        self._connections = context.connections
        self._facts = context.facts
        self._statistics = context.statistics
        self._client = client
        self._client_capabilities = client_capabilities
        self._new_recovery = recovery

    @property
    def _views(self) -> Views:
        return self.context.views

    # The following parts are created lazily, since a short session needs few of them.

    @cached_property
    def responses(self) -> Responses:
        """Return the handler that applies complete responses and sends their ends to the client."""
        return Responses(
            client=self._client,
            connections=self._connections,
            exchange=self.context.exchange,
            settings=self.context.settings,
            outcomes=self.context.outcomes,
            recovery=self.recovery,
            follower_waits=self.context.follower_waits,
            statistics=self._statistics,
        )

    @cached_property
    def recovery(self) -> Recovery:
        """Return the handler for statements whose leader is lost."""
        return self._new_recovery(self.context, self._client, self._client_capabilities)

    @cached_property
    def _ddl_marker(self) -> DdlMarker:
        return DdlMarker(
            self._connections, self._connections.backends, self.context.settings, self.context.limits
        )

    async def run_locally(self, statement: Statement, request: Request, sql: bytes) -> bool:
        """Run a read on the local MariaDB; return False if the leader has to run it.

        Raises:
            NoReplica: no replica has become available for a read that must not fall back to the leader.
        """
        wait = ReplicaWait(self.context, statement)
        while (has_run := await self._try_replicas(statement, request, sql)) is None:
            if not await wait.tries_again():
                return False
        return has_run

    async def _try_replicas(self, statement: Statement, request: Request, sql: bytes) -> bool | None:
        """Run a read on a replica; return False if only the leader can, and None if no replica can now."""
        while await self._connections.has_replica():
            views, chosen = self._views, self.context.route(statement)
            if chosen.target is not Target.LOCAL:
                self._statistics.lagging_reads += chosen.lags
                return None
            if not await self.context.freshness.before_replica(statement, chosen):
                self._statistics.stale_reads += 1
                return None
            if (connection := await self._connections.local(self.context.is_access_local)) is None:
                return None
            if self._views is not views:
                continue  # The session has moved to another replica.
            if not await self.context.name_checks.admit(statement):
                return False
            try:
                if connection.applied_settings != self.context.journal.last_number:
                    await self._connections.bring_up_to_date(connection)
                return await self.run_on(connection, statement, request, sql, may_decline=True)
            except ConnectionLost, RemoteProtocolError:
                await self._connections.drop(connection)
                await self.context.exchange.lost_servers.check(statement)
            except ServerError:
                # The replica cannot prepare the statement or rejects a setting, so the leader decides.
                self._statistics.local_failures += 1
                return False
            self._statistics.local_failures += 1
            if self._views.current.writable or not self._connections.reject_reader():
                return None
        return None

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
        is_safe = not statement.opens or self._views.names.are_replica_safe(
            statement.opens, self.context.journal.schema
        )
        if statement is self.responses.misjudged or (read is not None and is_safe is False):
            # The query may write through a function in a view, so it must not run twice.
            statement = replace(statement, may_write=True)
        exchange, transaction = self.context.exchange, self._facts.transaction
        pipelined = read is None and not exchange.runs_again and may_follow_login(statement, request)
        # A connection reports its time zone only when its login has ended.
        zones = self.context.zone_checks
        pipelined = pipelined and zones.admits(statement, self.context.last, self.context.journal.schema)
        checks, runs_sql = self.context.state_checks, request.command in _RUNS_SQL
        pipelined = pipelined and self._connections.writer is None
        pipelined = pipelined and checks.admits(statement, self.context.last, self.context.journal.schema)
        alters, refused_at = Trait.ALTERS in statement.traits, math.inf
        while True:
            await exchange.lost_servers.check(statement)
            temporary_on = await self._holder_of_temporary(request, sql) if alters else None
            waits = self._needs_successor(statement) or (alters and self._views.current.alters_wait)
            await checks.save_if_ending(waits=waits)
            if alters and temporary_on is None:
                await self.context.follower_waits.before_alter()
            if has_waited := self._needs_successor(statement):
                await self._connections.wait_for_successor()
            term = self._views.current.term
            writer = await self._connections.leader(
                rollback=statement.rollback, read=read, pipelined=pipelined
            )
            pipelined = False  # a retry goes step by step, which shows what was refused
            if not has_waited and self._needs_successor(statement):
                # The switchover began during the login, so the leader may have stopped counting what is open.
                await self._connections.drop_pending_login()
                continue
            # The level of a read that a replica may also run has decided whether it needs the lease.
            needs_lease = read is None and self._views.is_primary
            if needs_lease and not await self.context.freshness.before_primary(statement):
                continue
            if self._views.current.closed:
                await self._check_open(writer, statement, request, sql)
            if waits_for_replays(statement, self._facts, self._views.current):
                await self._wait_for_replays(writer.term)
                continue
            if statement.needs_marker:
                transaction.on_unrecorded()  # the proxy's own steps before DDL may commit the transaction
            try:
                counts = frozenset[Piece]()
                if runs_sql and not writer.is_pending:
                    statement, counts = await checks.before_leader(writer, statement, sql)
                    if writer.closed or writer.term != self._views.current.term:
                        continue
                if writer.applied_settings != self.context.journal.last_number:
                    await self._connections.bring_up_to_date(writer)
                if statement.may_set_characteristics and not writer.tracks_characteristics:
                    await self.context.settings.track_characteristics(writer)
                    continue  # Its response may have added to the settings.
                if self.context.settings.needs_collation(statement):
                    await self.context.settings.save_collation(writer)
                if writer.deferred:
                    await writer.run(())
                if writer.forbidden_changes:
                    await self.context.outcomes.end_diverging_session(writer)
                alteration = await self.context.table_checks.before(writer, statement, request, sql)
                in_steps = None if isinstance(alteration, bytes) else alteration
                await zones.before(
                    writer, statement, request, sql, in_steps=in_steps, asking=self._ddl_marker.ask
                )
                payload = await request.payload_for(writer)
                await self.recovery.mark_commit(writer, statement)
                if runs_sql:
                    await checks.before_sending(writer, statement, counts)
            except LeaderReplaced:
                continue
            except RefusedStatement as refusal:
                # A query may still run statement by statement.
                is_final = not isinstance(refusal, NotAlone) or request.command != Command.QUERY
                self._statistics.refused_statements += is_final
                raise
            except ConnectionLost, RemoteProtocolError:
                # Nothing has run yet. The retry finds the connection closed and reports what was lost.
                writer.closed = True
                exchange.lost_servers.note(writer, statement)  # Preparing it may have ended the server.
                continue
            try:
                locking = (
                    self._locking(writer, statement, sql)
                    if statement.effects & Effect.TABLE_LOCKS or Trait.LOCKS_FOR_WRITING in statement.traits
                    else nullcontext()
                )
                is_marked = statement.needs_marker and writer is not temporary_on
                around: AbstractAsyncContextManager[None] = (
                    self._ddl_marker.around(writer, request, payload, is_program=not statement.one_result)
                    if is_marked
                    else nullcontext()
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
                        checks=self.context.table_checks,
                        connections=self._connections,
                        outcomes=self.context.outcomes,
                        keepalive=self.context.keepalive,
                        statistics=self._statistics,
                        ddl_marker=partial(self._ddl_marker.around, writer, request),
                    ).around(statement, request, payload)
                async with locking, steps as command, around:
                    may_wait = alters and is_marked and alteration is None
                    if may_wait and alter_wait(self._facts, self._views.current) == FOR_SWITCHOVER:
                        continue  # The switchover began while the statement waited for its DDL marker.
                    done = await self._send(
                        writer,
                        statement,
                        *command,
                        sql,
                        may_decline=not transaction.state.dies_with_connection,
                    )
            except LeaderReplaced, CommandWithheld:
                continue
            except (ConnectionLost, RemoteProtocolError) as error:
                writer.closed = True
                exchange.lost_servers.note(writer, statement)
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
            if statement.needs_marker and self._views.current.alters_wait:
                await self._connections.wait_for_switchover()
                continue
            refused_at = await self._connections.wait_after_refusal(term, refused_at)

    async def _holder_of_temporary(self, request: Request, sql: bytes) -> BackendConnection | None:
        """Return the connection whose temporary table an ALTER changes, which is not logged; else None."""
        writer = self._connections.writer
        may_exist = self._facts.effects & (Effect.TEMPORARY_TABLES | Effect.PERHAPS_TEMPORARY_TABLES)
        if not may_exist or writer is None or writer.closed or writer.term != self._views.current.term:
            return None
        try:
            await self._connections.bring_up_to_date(writer)
            return writer if await self.context.table_checks.alters_temporary(writer, request, sql) else None
        except ConnectionLost, RemoteProtocolError:
            writer.closed = True
            return None

    def _needs_successor(self, statement: Statement) -> bool:
        return wait_for_leader(statement, self._facts, self._views.current) is Wait.SUCCESSOR

    def _locking(
        self, writer: BackendConnection, statement: Statement, sql: bytes
    ) -> AbstractAsyncContextManager[None]:
        writes = Trait.LOCKS_FOR_WRITING in statement.traits
        return self._ddl_marker.locking(writer, self.context.lock_demand, sql, writes=writes)

    async def _check_open(
        self, writer: BackendConnection, statement: Statement, request: Request, sql: bytes
    ) -> None:
        """Refuse a statement that may change a closed database; only a writable leader's list is certain."""
        if not sql and request.command == Command.QUERY:
            sql = (await request.payload_for(writer))[1:]  # the beginning of an upload
        settings, prepared_in = self.context.settings, self._facts.prepared_in
        schema = decode_sql(self.context.journal.schema if prepared_in is None else prepared_in)
        text = decode_sql(sql, settings.character_set)
        if name := closed_database(statement, text, schema, self._views.current.closed, settings.mode):
            await self._connections.drop_pending_login()
            self._statistics.refused_statements += 1
            raise ClosedDatabase(name)

    async def _wait_for_replays(self, term: int) -> None:
        """Wait until the leader of a term has opened its barrier, or is replaced."""
        await self._connections.drop_pending_login()
        views, seconds = self._views, self.context.limits.leader_seconds
        waiting = self._connections.waits.interruptible("Waiting for replayed transactions")
        with waiting, trio.move_on_after(seconds), views.unless_cut_off():
            await views.changes.wait_until(lambda: views.current.term != term or not views.current.replaying)
            return
        raise NoLeader(seconds, "the new leader has not said that all transactions are replayed")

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
        if not connection.leader:
            await self.context.state_checks.before_local(statement)
        if not connection.is_alive():
            raise ConnectionLost("the server has closed the connection while it was idle")
        if connection.may_be_writable and statement.kind is not Kind.DIAGNOSTICS:
            connection.deferred, connection.may_be_writable = (*connection.deferred, READ_ONLY), False
        if connection.deferred:
            await connection.run(())
        try:
            if self.context.settings.needs_collation(statement):
                await self.context.settings.save_collation(connection)
            payload = await request.payload_for(connection)
            done = await self._send(connection, statement, request, payload, sql, may_decline=may_decline)
        except ConnectionLost:
            self.context.exchange.lost_servers.note(connection, statement)
            raise
        if done and statement.effects & Effect.USER_VARIABLES and not connection.leader:
            await self.context.user_variable_reads.take_over(connection, statement)
        return done

    async def _check_wanted(self, connection: BackendConnection, statement: Statement) -> None:
        """Keep a statement from its server if it was killed, or has lost too many servers, since it began."""
        try:
            await self.context.exchange.lost_servers.check(statement)
            # The proxy may have ended its part of the transaction already, and MariaDB too would go on.
            if not (statement.commit or statement.rollback):
                self._connections.waits.check()
        except ProxyError:
            connection.types_sent.clear()  # The payload's types do not arrive.
            await self._connections.drop_pending_login()
            raise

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
        exchange, command = self.context.exchange, request.command
        if exchange.lost_servers.count or self._connections.waits.is_interrupted:
            await self._check_wanted(connection, statement)
        with_cursor = opens_cursor(payload)
        prepared = request.repeatable if isinstance(request, ExecuteRequest) else None
        is_upload = request.once and not connection.is_pending
        exchange.note_sent(connection, statement, payload, prepared, is_upload=is_upload)
        if request.once or with_cursor or (command in _EXECUTIONS and prepared is None):
            self._facts.transaction.on_unrecorded()
        if command == Command.QUERY and (tag := tag_to_run(statement, sql, connection, self._facts)):
            payload = tagged(payload, tag)
        applied = self._views.progress.applied_sequence
        waits = self._connections.waits
        if connection.is_pending:
            with waits.named(LOGGING_IN):
                await finish_login(connection, payload)
            all_sent = True
        elif request.once:
            self._connections.passing_on = True
            with self._connections.receiving():
                all_sent = await request.send(connection, payload)
            if all_sent:
                exchange.note_uploaded(statement)
        else:
            waits.is_sending = True
            try:
                all_sent = await request.send(connection, payload)
            finally:
                waits.is_sending = False
        exchange.begin(connection, statement, command, sql, opens_cursor=with_cursor, applied=applied)
        try:
            check = self.context.name_checks.confirm if statement.opens else None
            response = relay_response(
                connection, self._client, exchange.feed, whole=request.whole, check=check
            )
            data, sent = await self.context.keepalive.while_away(response, connection)
        except ConnectionLost as error:
            connection.closed = True
            if not all_sent or (connection.is_withheld and request.once):
                raise CommandCutShort("the connection broke in the middle of the command") from error
            if connection.is_withheld:
                raise CommandWithheld("its node has ceased to lead") from error
            raise
        if not all_sent:
            connection.closed = True
        return await self.responses.finish(request, data, sent=sent, may_decline=may_decline)

    async def resume(self, data: bytes | bytearray, *, sent: bool) -> None:
        """Finish the exchange that the relay has started and passed to the session's task.

        Args:
            data: the next bytes to send to the client; all earlier bytes have been sent.
            sent: whether the client has received part of the response.

        Raises: see `Executor.execute`.
        """
        exchange = self.context.exchange
        connection, statement, sql = exchange.connection, exchange.statement, exchange.sql
        request = TextRequest(bytes((exchange.command,)))
        try:
            response = relay_response(connection, self._client, exchange.feed, first=data, sent=sent)
            data, sent = await self.context.keepalive.while_away(response, connection)
            await self.responses.finish(request, data, sent=sent, resumed=True)
        except (ConnectionLost, RemoteProtocolError) as error:
            connection.closed = True
            if not connection.leader:
                raise PartlySent from error
            exchange.lost_servers.note(connection, statement)
            if not await self.recovery.on_lost(connection, statement, sql, error):
                raise NotExecuted("The cluster's leader was lost") from error
