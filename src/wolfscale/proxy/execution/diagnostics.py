"""The proxy tracks which connection holds FOUND_ROWS(), ROW_COUNT() and the warnings of a session.

ROW_COUNT() refers to the last statement, FOUND_ROWS() lasts until a statement sets it, and warnings last
until a statement uses a table or causes new ones. So after a local read and a COMMIT on the leader, the three
may be spread over two servers. A statement that reads them runs on the connection that has them. If it also
needs a value from the other connection, the proxy first queries that value and substitutes it into the SQL
(`rewrites.row_counts`). The same goes for values that the proxy's own queries have overwritten or that were
lost with their server. A stored program's SQL cannot be changed, so for one that reads them the values are
reproduced on the server.
"""

import contextlib
from dataclasses import replace

from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.mysql.own_queries import select
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.errors import DiagnosticsLost
from wolfscale.proxy.execution.connections import Connections
from wolfscale.proxy.rewrites.row_counts import FoundRowsLost, StatementCounts, restoring
from wolfscale.proxy.rules.diagnostics import Asked
from wolfscale.proxy.rules.statement import Kind, Statement
from wolfscale.proxy.state.facts import RoutingFacts

_NOT_BEGUN = "42"
"""Errors of this SQLSTATE class occur before a statement is executed, so FOUND_ROWS() is unchanged."""
_ASK = select("FOUND_ROWS()", "ROW_COUNT()", "@@warning_count", "@@error_count")


class Diagnostics:
    """This class records which of a session's connections holds each diagnostic value.

    Attributes:
        found_rows: the connection that has FOUND_ROWS().
        row_count: the connection that has ROW_COUNT().
        warnings: the connection that has the warnings.
        has_warnings: whether that connection may have any.
        only: the connection that has all three, or None if they are on different connections.
        counts: the values that the proxy must substitute into the next statement, or None.
        substituted: the values that were due for the current statement, whose stored programs may need them.
    """

    __slots__ = (
        *("_connections", "_facts", "counts", "found_rows", "has_warnings"),
        *("only", "row_count", "substituted", "warnings"),
    )

    def __init__(self, first: BackendConnection, connections: Connections, facts: RoutingFacts) -> None:
        self.found_rows = self.row_count = self.warnings = first
        self.has_warnings = False
        self.only: BackendConnection | None = first
        self.counts: StatementCounts | None = None
        self.substituted: StatementCounts | None = None
        self._connections = connections
        self._facts = facts

    def note(self, connection: BackendConnection, statement: Statement, *, prepares: bool = False) -> None:
        """Record that a connection has responded to a statement; this can be skipped for `only`.

        Args:
            connection: the connection, whose tracker has seen the response.
            statement: the statement's classification.
            prepares: whether the statement was only prepared, not executed.
        """
        if statement.keeps_found_rows and connection is self.row_count is self.warnings:
            return  # the common case of consecutive writes
        tracker = connection.tracker
        if tracker.error is not None:
            self.row_count = self.warnings = connection
            if not (statement.keeps_found_rows or tracker.error.sqlstate.startswith(_NOT_BEGUN)):
                self.found_rows = connection
        else:
            if not prepares:
                self.row_count = connection
            if not statement.keeps_found_rows:
                self.found_rows = connection
            if tracker.warnings or not statement.keeps_warnings:
                self.warnings = connection
        self._note_only(connection)

    def note_warnings(
        self, connection: BackendConnection, statement: Statement, *, prepares: bool = False
    ) -> None:
        """Record whether there are warnings after a response; this can be skipped while there are none."""
        keeps = statement.keeps_warnings or statement.is_opaque or prepares
        tracker = connection.tracker
        self.has_warnings = bool(tracker.warnings or tracker.error) or (self.has_warnings and keeps)

    def check_warnings(self, connection: BackendConnection) -> None:
        """Check that a connection can show the session's warnings.

        Raises:
            DiagnosticsLost: they were lost with another connection.
        """
        if self.has_warnings and self.warnings is not connection and self._is_gone(self.warnings):
            self.has_warnings = False
            raise DiagnosticsLost

    def note_failed_prepare(self) -> None:
        """Forget the saved values that an error replaces; a statement that runs has used them up by then."""
        if self.counts is not None:
            self.counts = replace(self.counts, row_count=None, warnings=None, errors=None)

    def note_unseen(self, connection: BackendConnection) -> None:
        """Record a deferred statement that will change only ROW_COUNT() on this connection."""
        self.row_count = connection
        self._note_only(connection)

    def _note_only(self, connection: BackendConnection) -> None:
        self.only = connection if self.found_rows is self.row_count is self.warnings is connection else None

    def who_knows(self, asked: Asked) -> BackendConnection:
        """Return the connection that should run a statement which reads these diagnostics.

        Warnings take priority, because they cannot be substituted into SQL.
        """
        if asked & Asked.WARNINGS:
            return self.warnings
        if self._facts.transaction.state.on_leader and self._connections.writer is not None:
            # Drivers skip the COMMIT if a response's status flags do not show the open transaction.
            return self._connections.writer
        return self.row_count if asked & Asked.ROW_COUNT else self.found_rows

    async def gather(self, statement: Statement) -> None:
        """Fetch the diagnostics that a statement reads and that the connection which will run it lacks."""
        asked = statement.asks
        if not asked:
            return
        home = self.who_knows(asked) if statement.kind is Kind.DIAGNOSTICS else self._connections.writer
        if home is not None and self._is_gone(home):
            home = None
        for kind, knows in (
            (Asked.FOUND_ROWS, self.found_rows),
            (Asked.ROW_COUNT, self.row_count),
            (Asked.WARNINGS, self.warnings),
        ):
            if asked & kind and knows is not home:
                await self._learn(knows)
        becomes_set = statement.kind is Kind.DIAGNOSTICS and self.counts is not None
        if becomes_set and asked & Asked.WARNINGS and asked & Asked.ROW_COUNT and not self.warnings.leader:
            await self._learn(self.warnings)

    async def keep_numbers(self) -> None:
        """Save FOUND_ROWS() and ROW_COUNT() before their connections are queried or closed."""
        for connection in {self.found_rows, self.row_count}:
            await self.keep_numbers_of(connection)

    async def keep_numbers_of(self, connection: BackendConnection) -> None:
        """Save those of FOUND_ROWS() and ROW_COUNT() that one connection has."""
        self.counts, self.substituted = self.substituted or self.counts, None
        if connection in (self.found_rows, self.row_count):
            await self._learn(connection)

    def is_whole_on(self, writer: BackendConnection) -> bool:
        """Return whether a connection has the session's FOUND_ROWS() and ROW_COUNT()."""
        return self.found_rows is self.row_count is writer and not (self.counts or self.substituted)

    def misplaced(self, writer: BackendConnection) -> Asked:
        """Return the counts that a statement's SQL has not been given, and that its connection lacks.

        There are some if the leader changes while the statement waits.
        """
        given, asked = self.substituted or StatementCounts(), Asked.NOTHING
        is_saved = self.counts is not None and self.counts.row_count is not None
        if given.row_count is None and (is_saved or self.row_count is not writer):
            asked |= Asked.ROW_COUNT
        if (
            given.found_rows is None
            and not given.found_rows_lost
            and (is_saved or self.found_rows is not writer)
        ):
            asked |= Asked.FOUND_ROWS
        return asked

    async def restore_on(self, writer: BackendConnection, *, found_rows: bool) -> None:
        """Give a connection the saved ROW_COUNT(), and perhaps FOUND_ROWS(), for a stored program to read.

        Raises:
            FoundRowsLost: that value is needed and lost.
            ServerError, ConnectionLost: as `BackendConnection.run`.
        """
        counts = self.counts or StatementCounts()
        if found_rows and counts.found_rows is None:
            raise FoundRowsLost
        sql = restoring(counts.row_count or 0, counts.found_rows if found_rows else None)
        status = writer.tracker.status
        await writer.run_scoped(sql)
        writer.tracker.status = status

    async def _learn(self, connection: BackendConnection) -> None:
        """Fetch all diagnostic counts from a connection at once, since the query overwrites them."""
        found_rows: int | None = None
        warnings: int | None = None
        errors: int | None = None
        response = connection.tracker
        row_count = -1 if response.columns or response.error is not None else response.affected_rows
        row_count = 0 if connection.deferred else row_count
        if not self._is_gone(connection):
            with contextlib.suppress(ConnectionLost, RemoteProtocolError, ServerError):
                numbers = await connection.ask(_ASK)
                found_rows, row_count, warnings, errors = (int(number or 0) for number in numbers)
        counts = self.counts or StatementCounts()
        if self.found_rows is connection and counts.found_rows is None:
            counts = replace(counts, found_rows=found_rows, found_rows_lost=found_rows is None)
        if self.row_count is connection and counts.row_count is None:
            counts = replace(counts, row_count=row_count)
        if self.warnings is connection:
            counts = replace(counts, warnings=warnings, errors=errors)
        self.counts = counts

    def _is_gone(self, connection: BackendConnection) -> bool:
        connections = self._connections
        if connection.closed or connection not in connections.held:
            return True
        if not connection.leader:
            return False
        return connection.term != connections.backends.views.current.term or not connection.is_alive()

    def note_counts(self, found_rows: bytes | None, row_count: bytes | None) -> None:
        """Save FOUND_ROWS() and ROW_COUNT() as they were before one of the proxy's queries overwrote them.

        Only the proxy's first query after a client's command sees the values that the client expects.
        """
        if found_rows is None or row_count is None:
            raise RemoteProtocolError("FOUND_ROWS() or ROW_COUNT() is NULL")
        counts = self.counts or StatementCounts()
        if counts.row_count is not None:
            return
        if counts.found_rows is None and self.found_rows is self.row_count:
            counts = replace(counts, found_rows=int(found_rows))
        self.counts = replace(counts, row_count=int(row_count))
