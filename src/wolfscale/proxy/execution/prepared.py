"""This module handles the commands of the binary protocol for a client's prepared statements.

A statement is prepared on the server that would run it, and again on the other connection when it is first
needed there. Cursors and long data stay on the leader connection.

A statement that calls `wolfscale_id()` or reads the process list is prepared again for each execution, with
that execution's ids or rows in its SQL. The proxy thus never has to add parameters to the client's, whatever
their types.
"""

import contextlib
import functools
import itertools
from dataclasses import replace
from time import monotonic

from wolfscale.mysql.constants import Command
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.mysql.prepared_commands import LAST_PREPARED_STATEMENT, statement_id, with_statement_id
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.backend.upload import EndlessCommand, Upload
from wolfscale.proxy.cluster.consistency import Level
from wolfscale.proxy.errors import ProxyError, QueryInterrupted
from wolfscale.proxy.execution.context import SessionContext
from wolfscale.proxy.execution.executor import Executor
from wolfscale.proxy.execution.prepared_requests import (
    BULK_HEAD_BYTES,
    EXECUTE_HEAD_BYTES,
    ExecuteRequest,
    LongDataLost,
    PrepareRequest,
    brings_types,
    execution_of,
    prepared_id,
)
from wolfscale.proxy.execution.unparsed_reads import parsed, runnable
from wolfscale.proxy.rules.diagnostics import Asked
from wolfscale.proxy.rules.long_statements import shortened
from wolfscale.proxy.rules.statement import Kind, Statement
from wolfscale.proxy.state.prepared_statement import Prepared, Renewal

MAX_STATEMENTS = 16_382
"""A session may hold this many prepared statements, which is MariaDB's default max_prepared_stmt_count."""

_PREPARED_ANYWHERE = frozenset({Kind.READ, Kind.SETTINGS, Kind.DIAGNOSTICS})
"""Statements of these kinds may be prepared on a replica."""
_FETCHING = Statement(kind=Kind.OTHER, reason="fetches from a cursor")


class PreparedStatements:
    """This class holds a session's prepared statements and executes the COM_STMT_* commands on them.

    Attributes:
        relayable: the statements whose executions can be relayed directly, keyed by the client's statement id
            as it appears in a command.
    """

    def __init__(self, executor: Executor, context: SessionContext) -> None:
        self._executor = executor
        self._context = context
        self._statements: dict[int, Prepared] = {}
        self.relayable: dict[bytes, Prepared] = {}
        self._numbers = itertools.count(1)
        self._last = 0

    def clear(self) -> None:
        """Forget all prepared statements, as the servers do on COM_RESET_CONNECTION or COM_CHANGE_USER."""
        self._statements.clear()
        self.relayable.clear()
        self._last = 0

    @property
    def holds_connection(self) -> bool:
        """Return whether an open cursor or pending long data ties the session to its connection."""
        return any(
            prepared.cursor is not None or prepared.long_data is not None or prepared.failure is not None
            for prepared in self._statements.values()
        )

    async def prepare(
        self, statement: Statement, sql: bytes, renewal: Renewal | None = None, level: Level | None = None
    ) -> None:
        """Handle COM_STMT_PREPARE.

        Args:
            statement: the statement's classification.
            sql: the statement's SQL.
            renewal: a function that returns the SQL for one execution, if that differs each time.
            level: the statement's consistency level, or None for the session's level.

        Raises:
            ProxyError: the statement is refused, or the session has too many prepared statements.
        """
        request = self.begin(statement, sql, renewal, level)
        await self._executor.describe(preparing(statement), statement.reads, request)
        self.finish(request, self._context.last)

    def begin(
        self, statement: Statement, sql: bytes, renewal: Renewal | None = None, level: Level | None = None
    ) -> PrepareRequest:
        """Build the COM_STMT_PREPARE request; the arguments and errors are those of `prepare`."""
        self._last = 0
        if statement.refusal is not None:
            raise statement.refusal.error()
        if statement.source is not None:
            raise ProxyError(
                Errno.UNSUPPORTED_PS,
                "HY000",
                "This command is not supported in the prepared statement protocol yet",
            )
        if len(self._statements) >= MAX_STATEMENTS:
            raise ProxyError(
                Errno.MAX_PREPARED_STMT_COUNT_REACHED,
                "42000",
                f"Can't create more than {MAX_STATEMENTS} prepared statements in one session; close some",
            )
        journal, node = self._context.journal, self._context.facts.node_hint
        return PrepareRequest(Prepared(sql, statement, self._next_handle(), journal, renewal, level, node))

    def finish(self, request: PrepareRequest, connection: BackendConnection) -> None:
        """Register a prepared statement if the server has accepted its COM_STMT_PREPARE."""
        if request.succeeded:
            prepared = request.prepared
            prepared.note_context(connection)
            self._statements[prepared.handle] = prepared
            self._last = prepared.handle
            self._offer_to_relay(prepared)

    def _offer_to_relay(self, prepared: Prepared) -> None:
        if (
            prepared.renewal is None
            and prepared.level is None
            and not (prepared.node or prepared.statement.unparsed)
        ):
            self.relayable[prepared.handle.to_bytes(4, "little")] = prepared

    async def _maybe_parse(self, prepared: Prepared) -> None:
        """Parse a query that was prepared unparsed, if there is time now or this execution needs it."""
        # The names of an unparsed read are looked up in the session's default schema.
        settle = runnable if prepared.schema == self._context.journal.schema else parsed
        statement = await settle(self._context, prepared.statement)
        if not statement.unparsed:
            digest = prepared.statement.digest
            prepared.statement = (
                statement if statement.digest == digest else replace(statement, digest=digest)
            )
            self._offer_to_relay(prepared)

    def _next_handle(self) -> int:
        return next(self._numbers) & 0x7FFFFFFF

    async def _renew(self, prepared: Prepared) -> None:
        """Regenerate a statement's SQL for one execution, so that it is prepared again where it runs.

        Raises:
            ProxyError: the SQL cannot be generated now.
        """
        assert prepared.renewal is not None
        sql = await prepared.renewal()
        await self._forget(prepared)
        prepared.sql = sql
        prepared.handle = self._next_handle()

    def text_of(self, payload: bytes) -> bytes:
        """Return the SQL of the prepared statement that a command names, or b"" if there is none."""
        prepared = self._statements.get(statement_id(payload)) if len(payload) >= BULK_HEAD_BYTES else None
        return prepared.sql if prepared is not None else b""

    def _find(self, payload: bytes, where: str) -> Prepared:
        number = statement_id(payload)
        if number == LAST_PREPARED_STATEMENT:
            number = self._last
        prepared = self._statements.get(number)
        if prepared is None:
            raise ProxyError(
                Errno.UNKNOWN_STMT_HANDLER,
                "HY000",
                f"Unknown prepared statement handler ({number}) given to {where}",
            )
        return prepared

    async def execute(self, payload: bytes, upload: Upload | None = None) -> None:
        """Handle COM_STMT_EXECUTE or COM_STMT_BULK_EXECUTE.

        Args:
            payload: the command, or its first part.
            upload: the rest of a long command, or None.
        """
        prepared = self._find(payload, "mysqld_stmt_execute")
        self._context.meter.begin(prepared.statement.digest, prepared.schema, monotonic())
        bulk = payload[0] == Command.STMT_BULK_EXECUTE
        if not bulk and len(payload) < EXECUTE_HEAD_BYTES:
            raise RemoteProtocolError("an execution that is cut short")
        direct = not bulk and statement_id(payload) == LAST_PREPARED_STATEMENT
        if direct and not brings_types(payload, prepared.parameters):
            # The client does not know the number of parameters yet. The servers get the real statement id, so
            # they would skip this check and treat missing parameters as NULL.
            raise ProxyError(Errno.MALFORMED_PACKET, "HY000", "Malformed communication packet")
        failure, prepared.failure = prepared.failure, None
        long_data, prepared.long_data = prepared.long_data, None
        if failure is not None:
            raise failure
        if prepared.renewal is not None:
            if bulk:
                raise ProxyError(
                    Errno.UNSUPPORTED_PS,
                    "HY000",
                    "wolfscale_id() and PROCESSLIST would be the same in all rows of a bulk execution: "
                    "execute it row by row",
                )
            if long_data is None:
                await self._renew(prepared)
        # Long data is on the leader already, and a KILL during the wait would leave it there.
        if prepared.statement.unparsed and long_data is None:
            await self._maybe_parse(prepared)
        statement = prepared.routed
        cursor = not bulk and payload[5] != 0
        if cursor or long_data is not None or bulk or upload is not None:
            kind = statement.kind if statement.kind is not Kind.READ else Kind.OTHER
            if upload is not None and kind is not Kind.WRITE:
                kind = Kind.OTHER  # a streamed command cannot be retried on another server
            statement = replace(
                statement, kind=kind, one_result=statement.one_result and not bulk, inspects=False
            )
        consistency, facts = self._context.consistency, self._context.facts
        consistency.hint, facts.node_hint, facts.prepared_in = prepared.level, prepared.node, prepared.schema
        try:
            await self._execute_with_counts(statement, prepared, payload, upload, long_data)
        except QueryInterrupted:
            if long_data is not None:
                await self._forget(prepared)  # The leader would add that data to the next execution's.
            raise
        finally:
            consistency.hint, facts.node_hint, facts.prepared_in = None, "", None
        prepared.cursor = self._context.last if cursor else None

    async def _execute_with_counts(
        self,
        statement: Statement,
        prepared: Prepared,
        payload: bytes,
        upload: Upload | None,
        long_data: BackendConnection | None,
    ) -> None:
        """Execute a prepared statement, substituting FOUND_ROWS() and ROW_COUNT() where necessary."""
        context = self._context
        sql, handle = prepared.sql, prepared.handle
        await context.diagnostics.gather(statement)
        if context.user_variable_reads.is_active:
            short = await shortened(sql, context.settings.mode, context.settings.character_set)
            counted = await context.user_variable_reads.before(sql, short)
            # Long data belongs to the statement as it was prepared, so that must not be prepared again.
            prepared.sql = counted if long_data is None else sql
        if prepared.sql is sql:
            await self._executor.execute(statement, execution_of(prepared, payload, upload, long_data), sql)
            return
        prepared.handle = self._next_handle()
        try:
            request = execution_of(prepared, payload, upload, long_data)
            await self._executor.execute(statement, request, prepared.sql)
        finally:
            await self._forget(prepared)
            prepared.sql, prepared.handle = sql, handle

    async def fetch(self, payload: bytes) -> None:
        """Handle COM_STMT_FETCH."""
        prepared = self._find(payload, "mysqld_stmt_fetch")
        if prepared.cursor is None:
            raise ProxyError(
                Errno.STMT_HAS_NO_OPEN_CURSOR,
                "HY000",
                f"The statement ({statement_id(payload)}) has no open cursor.",
            )
        await self._executor.execute(_FETCHING, ExecuteRequest(prepared, payload))

    async def send_long_data(self, payload: bytes, upload: Upload | None = None) -> None:
        """Handle COM_STMT_SEND_LONG_DATA, which has no response.

        Args:
            payload: the command, or its first part.
            upload: the rest of a long command, or None. The caller must drain it if nothing is sent.

        Raises:
            EndlessCommand: the command is longer than any server accepts.
        """
        prepared = self._statements.get(statement_id(payload))
        if prepared is None or prepared.failure is not None:
            return
        connections = self._context.connections
        try:
            if prepared.renewal is not None and prepared.long_data is None:
                await self._renew(prepared)
            writer = await connections.leader()
            if prepared.long_data is not None and prepared.long_data is not writer:
                raise LongDataLost
            prepared.long_data = writer
            await connections.bring_up_to_date(writer)
            own = await prepared_id(writer, prepared)
            addressed = with_statement_id(payload, own)
            if upload is None:
                await writer.packets.command(addressed)
            else:
                with connections.receiving():
                    all_sent = await upload.send(writer, addressed)
                if not all_sent:
                    raise ConnectionLost("the leader's connection broke")
        except EndlessCommand:
            raise
        except (ProxyError, ServerError) as error:
            prepared.failure = error
        except ConnectionLost, RemoteProtocolError:
            connections.mark_broken()
            prepared.failure = LongDataLost()

    async def close(self, payload: bytes) -> None:
        """Handle COM_STMT_CLOSE, which has no response."""
        prepared = self._statements.pop(statement_id(payload), None)
        if prepared is not None:
            self.relayable.pop(payload[1:5], None)
            await self._forget(prepared)

    def close_at_once(self, number: int) -> bool:
        """Close a statement by the client's id without blocking; return False if a send would block."""
        prepared = self._statements.get(number)
        if prepared is None:
            return True
        for connection in self._context.connections.held:
            own = connection.statement_ids.get(prepared.handle)
            if own is None or connection.closed:
                continue
            if not connection.send_at_once(bytes((Command.STMT_CLOSE,)) + own.to_bytes(4, "little")):
                return False
            del connection.statement_ids[prepared.handle]
            connection.types_sent.pop(prepared.handle, None)
        del self._statements[number]
        self.relayable.pop(number.to_bytes(4, "little"), None)
        return True

    async def _forget(self, prepared: Prepared) -> None:
        number = prepared.handle
        for connection in self._context.connections.held:
            if connection.closed:
                continue
            connection.types_sent.pop(number, None)
            own = connection.statement_ids.pop(number, None)
            if own is not None:
                close = bytes((Command.STMT_CLOSE,)) + own.to_bytes(4, "little")
                with contextlib.suppress(ConnectionLost):
                    await connection.packets.command(close)

    async def reset(self, payload: bytes) -> None:
        """Handle COM_STMT_RESET; the caller sends the OK.

        Raises:
            ServerError: a server has rejected the reset.
        """
        prepared = self._find(payload, "mysqld_stmt_reset")
        prepared.long_data = None
        prepared.failure = prepared.cursor = None
        for connection in self._context.connections.held:
            own = connection.statement_ids.get(prepared.handle)
            if own is not None and not connection.closed:
                with contextlib.suppress(ConnectionLost):
                    await connection.run((with_statement_id(payload[:5], own),))


def preparing(statement: Statement) -> Statement:
    """Return the classification for preparing a statement, as opposed to executing it."""
    kind = statement.kind if statement.kind in _PREPARED_ANYWHERE else Kind.OTHER
    return _preparing(kind, statement.asks, statement.keeps_warnings, statement.inspects)


@functools.cache
def _preparing(kind: Kind, asks: Asked, keeps_warnings: bool, inspects: bool) -> Statement:
    return Statement(
        kind=kind,
        reason="prepares a statement",
        asks=asks,
        inspects=inspects,
        keeps_found_rows=True,
        keeps_warnings=keeps_warnings,
    )
