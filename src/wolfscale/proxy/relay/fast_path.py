"""The fast path decides which commands the relay forwards without the session's task. It does no I/O.

It takes a statement whose digest is known, whose route has nothing to wait for, and whose connection is open
and up to date. It also takes the steps of a split transaction that need no task (`execution.steps`). For
everything else it falls back to the task, which can then run the command from its start.
A run of read-only queries outside a transaction is routed only once (`cached_route`).
"""

import struct
from collections.abc import Callable
from functools import partial
from time import monotonic

from wolfscale.mysql.binlog.statement_tag import tagged
from wolfscale.mysql.constants import Command
from wolfscale.mysql.framing import packet
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.cluster.checked_reads import check_for
from wolfscale.proxy.cluster.consistency import Level
from wolfscale.proxy.delays import waits_for_followers
from wolfscale.proxy.execution.connections import Phase
from wolfscale.proxy.execution.freshness import RELAYED_WAIT_SECONDS
from wolfscale.proxy.execution.prepared import PreparedStatements, preparing
from wolfscale.proxy.execution.prepared_requests import executed_in_place
from wolfscale.proxy.execution.runner import Runner
from wolfscale.proxy.execution.statement_tags import tag_to_prepare, tag_to_run
from wolfscale.proxy.execution.steps import Await, Confirm, Run, Steps, Until
from wolfscale.proxy.failover.commit_markers import begin_commit, marking
from wolfscale.proxy.failover.divided_queries import may_divide
from wolfscale.proxy.relay.batch_rules import Admission, Member, is_plain_change, may_return_rows, takes_batch
from wolfscale.proxy.relay.cached_route import CachedRoute, cached_route_for
from wolfscale.proxy.relay.deferred import MAX_SET_BYTES, Deferral, DeferredResponses, ok_packet
from wolfscale.proxy.relay.response_path import DONE, FALL_BACK, SEND, STEP, ResponsePath, Verdict
from wolfscale.proxy.routing import LOCAL, NO_WAIT, Route, Target, Wait, route, tables_to_see, wait_for_leader
from wolfscale.proxy.rules.classifier import Classifier
from wolfscale.proxy.rules.digest import Digests
from wolfscale.proxy.rules.statement import Effect, Kind, Statement
from wolfscale.proxy.split.split_transactions import SplitTransactions
from wolfscale.proxy.sql.digest_text import DigestText
from wolfscale.proxy.state.named_locks import lock_call
from wolfscale.proxy.state.prepared_statement import Prepared
from wolfscale.proxy.state.transaction.machine import SERIALIZABLE
from wolfscale.proxy.state.transaction.states import IDLE
from wolfscale.proxy.statistics import Statistics

_QUERY = int(Command.QUERY)
_STMT_EXECUTE = int(Command.STMT_EXECUTE)
_STMT_PREPARE = int(Command.STMT_PREPARE)
_STMT_CLOSE = int(Command.STMT_CLOSE)
_PING = int(Command.PING)
_OPEN = Phase.OPEN
_READ, _WRITE, _SETTINGS, _TRANSACTION = Kind.READ, Kind.WRITE, Kind.SETTINGS, Kind.TRANSACTION
_LOCKS = int(Effect.TABLE_LOCKS | Effect.USER_LOCKS)
_A_SETTING = Statement(kind=Kind.SETTINGS, reason="")
_A_LOCK_CALL = Statement(kind=Kind.OTHER, reason="")
_WITH_ID = struct.Struct("<5xI")
"""This layout covers a prepared-statement command from its packet header to the statement id."""
_SPLIT, _SPLIT_END, _RECEIVED, _APPLY = Wait.SPLIT, Wait.SPLIT_END, Wait.RECEIVED, Wait.APPLY
_Sender = Callable[[BackendConnection], Verdict]


class FastPath(ResponsePath):
    """A fast path decides which of one session's commands the relay handles without the task."""

    __slots__ = (
        *("_classifier", "_deferral", "_digests", "_is_killed", "_pending", "_schema", "_splits", "_views"),
        "step",
    )

    def __init__(
        self,
        *,
        client_capabilities: int,
        runner: Runner,
        prepared: PreparedStatements,
        splits: SplitTransactions,
        classifier: Classifier,
        statistics: Statistics,
    ) -> None:
        super().__init__(
            client_capabilities=client_capabilities, runner=runner, prepared=prepared, statistics=statistics
        )
        self._classifier = classifier
        self._deferral = Deferral(runner.context, client_capabilities)
        self._splits = splits
        self._pending: tuple[Steps[Route | None], Statement, _Sender] | None = None
        """These steps precede this statement, which this function then sends."""
        self.step: Run | Confirm | Until | None = None
        self.take_over()

    def take_over(self) -> None:
        """Take the session over from its task, and look up what only the task can change."""
        self.connection = self._cached_route = self._pending = self.step = None
        self._is_killed = False
        self.exchange.lost_servers.end()  # The task may have responded without a server.
        self._look_up()

    def _look_up(self) -> None:
        context, settings = self._context, self._context.settings
        self._schema, self._views = context.journal.schema, context.views
        # No digests are cached for a character set that needs special lexing.
        self._digests: Digests | None = (
            None if settings.character_set else self._classifier.digests(settings.mode)
        )

    def request(self, data: bytes) -> Verdict:
        """Decide what the relay does with a client's command.

        Args:
            data: one whole packet with its header, shorter than `MAX_PACKET_PAYLOAD`.

        Returns:
            SEND if `self.data` goes to `self.connection`, DONE if `self.data` is the response, STEP, or
            FALL_BACK.
        """
        # A command's sequence number is 0; the session's task deals with any other.
        if len(data) < 5 or data[3] or self._context.connections.phase is not _OPEN:
            return FALL_BACK
        code = data[4]
        if code == _QUERY and self._digests is not None:
            if (statement := self._digests.find(sql := data[5:])) is not None:
                self._classifier.hits += 1
                if (cached := self._cached_route) is not None and cached.admits(statement):
                    return self._send_on_cached_route(cached, code, statement, sql, data)
            return self._text(code, statement, sql, data)
        if code == _STMT_EXECUTE:
            return self._execute(data)
        if code == _STMT_PREPARE and self._digests is not None:
            statement = self._classifier.find(sql := data[5:], self._context.settings.mode, prepared=True)
            return self._text(code, statement, sql, data)
        if code == _STMT_CLOSE and len(data) == _WITH_ID.size:
            self.data = b""
            return DONE if self._prepared.close_at_once(_WITH_ID.unpack(data)[0]) else FALL_BACK
        return self._ping() if code == _PING and len(data) == 5 else FALL_BACK

    def may_begin_batch(self) -> bool:
        """Return whether the session is ready for a batch. `member` must not be called otherwise."""
        if not takes_batch(self._context) or self._context.connections.waits.is_interrupted:
            return False
        self._look_up()
        return True

    def begins_batch(self, first: bytes, second: bytes) -> bool:
        """Return whether two pipelined payloads begin a batch, which the session's task sends."""
        admitted: dict[int, Admission | None] = {}
        return self.may_begin_batch() and all(self.member(each, admitted) for each in (first, second))

    def member(self, payload: bytes, admitted: dict[int, Admission | None]) -> Member | None:
        """Return a command as a member of a batch, or None if it must be sent alone.

        Args:
            payload: the command.
            admitted: the verdicts on the batch's earlier statements by their ids, to which this call adds.
        """
        prepared, statement, sql = None, None, payload[1:]
        if payload[0] == _QUERY and self._digests is not None:
            statement = self._digests.find(sql)
        elif payload[0] == _STMT_EXECUTE:
            prepared = self._prepared.relayable.get(payload[1:5])
            if prepared is not None and prepared.schema == self._schema:
                statement, sql = prepared.statement, prepared.sql
        if statement is None or may_return_rows(sql):
            return None
        if id(statement) not in admitted:
            is_ready = is_plain_change(statement) and self._connection_for(statement) is not None
            examined = self._context.journal.hidden.examined
            admitted[id(statement)] = Admission(self._meter.route, examined) if is_ready else None
        admission = admitted[id(statement)]
        return None if admission is None else Member(payload, statement, sql, admission, prepared)

    def has_live_writer(self) -> bool:
        """Return whether the leader has kept the session's connection open."""
        writer = self._context.connections.writer
        return writer is not None and writer.is_alive()

    def advance(self, failure: Exception | None = None) -> Verdict:
        """Continue after a step with its failure, if any; return STEP, SEND or FALL_BACK."""
        assert self._pending is not None
        steps, statement, send = self._pending
        try:
            step = next(steps) if failure is None else steps.throw(failure)
        except StopIteration as end:
            has_waited = type(self.step) is Until
            self._pending = self.step = self.connection = None
            if self._is_killed or (connection := self._connection_after(statement, end.value)) is None:
                return FALL_BACK
            if has_waited and self._context.facts.transaction.state is IDLE:
                self._cached_route = cached_route_for(statement, self._context, connection)
            return send(connection)
        if isinstance(step, Await) or (self._is_killed and not isinstance(step, Run)):
            self._pending = self.step = self.connection = None
            return FALL_BACK
        self.step, self.connection = step, step.connection if isinstance(step, Run) else self._context.last
        return STEP

    def kill_pending(self) -> bool:
        """Leave the statement whose steps are under way to the task; return False for COMMIT and ROLLBACK."""
        assert self._pending is not None
        _, statement, _ = self._pending
        self._is_killed = not (statement.commit or statement.rollback)
        return self._is_killed

    def takes_turn(self) -> bool:
        """Return whether the command that is about to be sent is a slow read that may wait for its turn."""
        exchange, facts = self.exchange, self._context.facts
        read = exchange.statement
        if read.timing.is_quick or read.kind is not _READ or exchange.command == _STMT_PREPARE:
            return False
        # Only the leader's node knows that its machine is full, and other sessions may wait for locks there.
        return not exchange.connection.leader or (
            self._views.current.is_leader
            and facts.transaction.has_only_read
            and facts.transaction.isolation(facts.isolation) != SERIALIZABLE
            and not int(facts.effects) & _LOCKS
        )

    def note_quick(self) -> None:
        """Note that the last read was too short for a turn, unless an error has cut it short."""
        self.exchange.statement.timing.is_quick |= self.exchange.connection.tracker.error is None

    def _text(self, code: int, statement: Statement | None, sql: bytes, data: bytes) -> Verdict:
        """Decide what the relay does with a COM_QUERY or COM_STMT_PREPARE, given its cache entry."""
        self._cached_route = None
        if statement is None or statement.kind is _SETTINGS:
            return self._defer_set(sql) if code == _QUERY else FALL_BACK
        if not statement.one_result and may_divide(statement, sql, self._context):
            return FALL_BACK
        connection = self._connection_for(statement)
        if connection is None and code == _QUERY and statement.effects is Effect.USER_LOCKS:
            connection = self._writer_for_lock_call(statement, sql)
        if connection is None:
            send = partial(self._send_text, code, statement, sql, data)
            return self._begin_steps(code, statement, self._schema, send, len(data))
        if statement.kind is _TRANSACTION and code == _QUERY and self._defers(connection, statement, sql):
            return DONE
        if statement.kind is _READ and self._context.facts.transaction.state is IDLE:
            self._cached_route = cached_route_for(statement, self._context, connection)
        return self._send_text(code, statement, sql, data, connection)

    def _send_text(
        self, code: int, statement: Statement, sql: bytes, data: bytes, connection: BackendConnection
    ) -> Verdict:
        if code == _STMT_PREPARE:
            if not self._begin_preparing(statement, sql):
                return FALL_BACK
            if tag := tag_to_prepare(statement, sql, connection):
                data = packet(data[4:5] + tagged(sql, tag), 0)
            statement = preparing(statement)
        elif statement.kind is _WRITE and (
            tag := tag_to_run(statement, sql, connection, self._context.facts)
        ):
            data = packet(data[4:5] + tagged(sql, tag), 0)
        return self._send(code, statement, connection, sql, data, self._schema)

    def _execute(self, data: bytes) -> Verdict:
        """Decide what the relay does with a COM_STMT_EXECUTE."""
        prepared = self._prepared.relayable.get(data[5:9])
        if prepared is None or prepared.long_data or prepared.failure:
            return FALL_BACK
        has_same_schema = prepared.schema == self._schema
        routed = prepared.statement if has_same_schema else prepared.routed
        if (cached := self._cached_route) is not None:
            if (
                has_same_schema
                and cached.admits(routed)
                and (executed := executed_in_place(data, prepared, cached.connection))
            ):
                return self._send_on_cached_route(cached, _STMT_EXECUTE, routed, prepared.sql, executed)
            self._cached_route = None
        connection = self._connection_for(routed)
        if connection is None:
            send = partial(self._send_execution, prepared, data)
            return self._begin_steps(_STMT_EXECUTE, routed, prepared.schema, send, len(data))
        if routed.kind is _TRANSACTION and self._defers(connection, routed, prepared.sql):
            return DONE
        if routed.kind is _READ and self._context.facts.transaction.state is IDLE:
            self._cached_route = cached_route_for(routed, self._context, connection)
        return self._send_execution(prepared, data, connection)

    def _send_execution(self, prepared: Prepared, data: bytes, connection: BackendConnection) -> Verdict:
        statement = prepared.statement
        if prepared.schema != self._schema:
            context = self._context
            if not context.zone_checks.admits(statement, connection, prepared.schema) or (
                connection.leader and not context.state_checks.admits(statement, connection, prepared.schema)
            ):
                return FALL_BACK
            statement = prepared.routed  # The response is checked by the tables that it has opened.
        executed = executed_in_place(data, prepared, connection)
        if executed is None:
            return FALL_BACK
        return self._send(_STMT_EXECUTE, statement, connection, prepared.sql, executed, prepared.schema)

    def _connection_for(self, statement: Statement) -> BackendConnection | None:
        """Return the connection that can take a statement at once, or None if there is work first."""
        context = self._context
        if context.user_variable_reads.is_active and self._keeps_diagnostics(statement):
            return None
        facts, views = context.facts, self._views
        chosen = self._meter.route = route(
            statement, facts, context.consistency, views, context.limits, self._schema
        )
        if chosen.wait is not NO_WAIT or chosen.confirms or chosen.asks_names:
            return None
        if chosen.target is not LOCAL:
            return self._writer_for(statement)
        if context.state_checks.needs_task:
            return None
        connections, self.exchange.safe_at = context.connections, views.names.rebound
        if (
            views.current.crowded
            and connections.credentials.reopens
            and not facts.transaction.state.on_replica
        ):
            return None  # The task may move the session's reads to another node.
        connection = connections.reader if statement.kind is _READ else None
        return connection if connection and connection.is_relayable(context.journal.last_number) else None

    def _keeps_diagnostics(self, statement: Statement) -> bool:
        """Return whether the proxy holds FOUND_ROWS() or the like, which a statement reads or replaces."""
        reads = self._context.user_variable_reads
        return reads.is_active and bool(
            statement.asks or not (statement.keeps_found_rows and reads.keeps_only_found_rows)
        )

    def _writer_for(self, statement: Statement, may_be_local: bool = False) -> BackendConnection | None:
        """Return the leader's connection if it can take a statement at once."""
        context = self._context
        facts, connection = context.facts, context.connections.writer
        if (
            connection is None
            or not (
                statement.relayable
                or statement is _A_SETTING
                or self.exchange.calls.may_relay(statement, connection)
            )
            or (facts.transaction.state.on_replica and facts.transaction.is_read_only)
            or facts.system_schema  # the task checks which of its tables a statement changes
            or connection.term != self._views.relayed_term
            or connection.variables.get(b"completion_type") == b"RELEASE"
            or (statement.may_write and not context.zone_checks.admits(statement, connection, self._schema))
            or not context.state_checks.admits(statement, connection, self._schema, may_be_local)
            or waits_for_followers(statement, facts, context.consistency, self._views.current)
        ):
            return None
        return connection if connection.is_relayable(context.journal.last_number) else None

    def _writer_for_lock_call(self, statement: Statement, sql: bytes) -> BackendConnection | None:
        """Return the leader's connection if a lone call of a lock function needs nothing before it."""
        if self._keeps_diagnostics(statement) or lock_call(sql) is None:
            return None
        chosen = self._meter.route
        if chosen.wait is not NO_WAIT or chosen.confirms or chosen.target is not Target.LEADER:
            return None
        if (writer := self._writer_for(_A_LOCK_CALL)) is not None:
            self._context.settings.named_locks.before(writer)
        return writer

    def _begin_steps(
        self, code: int, statement: Statement, schema: bytes, send: _Sender, size: int
    ) -> Verdict:
        """Begin a read's confirmation or wait, or the steps of a split transaction, if these suffice."""
        wait, reader = self._meter.route.wait, self._context.connections.reader
        steps: Steps[Route | None]
        if self._keeps_diagnostics(statement):
            return FALL_BACK
        if self._meter.route.confirms and statement.kind is _READ:
            if self._views.current.checks_reads:
                return self._send_checked(statement, send, size)
            steps = self._context.freshness.confirm_at_once(statement, self._meter.route)
        elif (wait is _RECEIVED or wait is _APPLY) and statement.kind is _READ:
            steps = self._context.freshness.wait_at_once(statement, self._meter.route)
        elif (
            (wait is not _SPLIT and wait is not _SPLIT_END)
            or self._writer_for(statement, may_be_local=True) is None
            or reader is None
            or not reader.is_relayable(reader.applied_settings)
        ):
            return FALL_BACK
        elif wait is _SPLIT_END:
            steps = self._splits.before_leader(statement, code)
        elif code == _STMT_PREPARE:
            steps = self._splits.before_prepare()
        else:
            steps = self._splits.before_read(statement)
        self._pending, self.since = (steps, statement, send), monotonic()
        if code != _STMT_PREPARE and statement.kind is _READ:
            self._meter.begin(statement.digest, schema, self.since)
        return self.advance()

    def _send_checked(self, read: Statement, send: _Sender, size: int) -> Verdict:
        """Send a standalone proxy's read at `cluster` to a node that confirms it by its own lease."""
        context, chosen = self._context, self._meter.route
        if context.consistency.now is not Level.CLUSTER or chosen.asks_names or self._views.current.crowded:
            return FALL_BACK
        if chosen.target is not LOCAL:
            is_ready = chosen.wait is NO_WAIT and self._views.current.is_leader
            writer = self._writer_for(read) if is_ready else None
            return FALL_BACK if writer is None else send(writer)  # The leader checks every command.
        reader, seconds = (
            context.connections.reader,
            min(context.limits.replica_seconds, RELAYED_WAIT_SECONDS),
        )
        if reader is None or reader.deferred or not reader.is_relayable(context.journal.last_number):
            return FALL_BACK
        if context.state_checks.needs_task:
            return FALL_BACK
        self.exchange.safe_at = self._views.names.rebound
        check = check_for(
            reader.packets.stream, size, tables_to_see(read, context.facts), self._schema, seconds
        )
        if check is None:
            return FALL_BACK
        if (verdict := send(reader)) is SEND:
            self.data = check + self.data
        return verdict

    def _connection_after(self, statement: Statement, chosen: Route | None) -> BackendConnection | None:
        """Return the connection that takes a statement after its steps, which may have chosen its route."""
        context = self._context
        if chosen is not None:
            self._meter.route = chosen
        if context.connections.phase is not _OPEN or (chosen is not None and chosen.confirms):
            return None
        if chosen is not None and chosen.target is LOCAL:
            if context.state_checks.needs_task:
                return None
            reader, self.exchange.safe_at = context.connections.reader, self._views.names.rebound
            return reader if reader and reader.is_relayable(context.journal.last_number) else None
        waits = wait_for_leader(statement, context.facts, self._views.current) is not NO_WAIT
        return None if waits else self._writer_for(statement)

    def _send(
        self,
        code: int,
        statement: Statement,
        connection: BackendConnection,
        sql: bytes,
        data: bytes | bytearray,
        schema: bytes,
        *,
        may_mark: bool = True,
    ) -> Verdict:
        if statement.commit and may_mark and begin_commit(connection, self._context.facts.transaction):
            send = partial(self._send, code, statement, sql=sql, data=data, schema=schema, may_mark=False)
            steps = marking(connection, self._context.facts.transaction)
            self._pending, self.since = (steps, statement, send), monotonic()
            return self.advance()
        self.begin(code, statement, connection, sql)
        self._meter.begin(statement.digest, schema, self.since)
        self.data = data
        if connection.deferred:
            self._deferred_responses = DeferredResponses(connection, len(connection.deferred))
            self.data = connection.take_deferred() + data
        return SEND

    def _send_on_cached_route(
        self, cached: CachedRoute, code: int, read: Statement, sql: bytes, data: bytes
    ) -> Verdict:
        self.since = now = monotonic()
        self.connection, self.data = cached.connection, data
        self.sent, self.is_recorded = False, True
        self.exchange.begin_again(read, code, sql, now)
        self._meter.begin_again(read, self._schema, now, cached.route)
        self._statistics.planned_reads += 1
        return SEND

    def _defers(self, writer: BackendConnection, statement: Statement, sql: bytes) -> bool:
        """Respond to BEGIN, or to a COMMIT or ROLLBACK that ends nothing, if it can be deferred."""
        ok = self._deferral.control(writer, statement, sql)
        if ok is not None:
            self._respond_deferred(statement.digest, ok)
        return ok is not None

    def _defer_set(self, sql: bytes) -> Verdict:
        if (ok := self._deferral.set_names(sql)) is None:
            writer = self._connection_for(_A_SETTING) if len(sql) < MAX_SET_BYTES else None
            if writer is None or (ok := self._deferral.set_autocommit(writer, sql)) is None:
                return FALL_BACK
        self._respond_deferred(self._classifier.digests(self._context.settings.mode).describe(sql), ok)
        return DONE

    def _respond_deferred(self, digest: DigestText | None, ok: bytes) -> None:
        if self.exchange.connection.leader:
            self._statistics.leader_statements += 1
        else:
            self._statistics.local_statements += 1
        self._statistics.relayed_statements += 1
        self._respond(ok)
        self._meter.begin(digest, self._schema, self.since)
        self._meter.end(self.since)

    def _ping(self) -> Verdict:
        """Respond to a ping, unless the session has state on the leader, whose server must respond then."""
        context = self._context
        if context.facts.transaction.state.is_pinned or context.journal.lives_on_leader:
            return FALL_BACK
        return self._respond(ok_packet(context.settings.status, self._capabilities))

    def _respond(self, ok: bytes) -> Verdict:
        self.since = monotonic()
        self.data = ok
        return DONE
