"""What a session's next statement may ask about the ones before it: which connection knows it.

FOUND_ROWS(), ROW_COUNT() and the warnings may be those of three statements, which have run on two servers. A
question goes to the one that knows; what another knows is asked for first and put into the text
(`row_counts`), as is what a query of the proxy's own has changed, or what was lost with its server.
"""

import contextlib
from dataclasses import replace

from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.mysql.own_queries import select
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.execution.connections import Connections
from wolfscale.proxy.rewrites.row_counts import StatementCounts
from wolfscale.proxy.rules.diagnostics import Asked
from wolfscale.proxy.rules.statement import Kind, Statement
from wolfscale.proxy.state.facts import RoutingFacts

_NOT_BEGUN = "42"
"""How the states begin of errors that a statement gets before it is executed: FOUND_ROWS() stands."""
_ASK = select("FOUND_ROWS()", "ROW_COUNT()", "@@warning_count", "@@error_count")


class Diagnostics:
    """Those of one session.

    Attributes:
        found_rows: the connection that knows FOUND_ROWS().
        row_count: the one that knows ROW_COUNT().
        warnings: the one that has the warnings.
        only: the one that knows all three; None: they are not the same.
        counts: numbers that no server tells the next statement; None: there are none.
    """

    __slots__ = ("_connections", "_facts", "counts", "found_rows", "only", "row_count", "warnings")

    def __init__(self, first: BackendConnection, connections: Connections, facts: RoutingFacts) -> None:
        self.found_rows = self.row_count = self.warnings = first
        self.only: BackendConnection | None = first
        self.counts: StatementCounts | None = None
        self._connections = connections
        self._facts = facts

    def note(self, connection: BackendConnection, statement: Statement, *, prepares: bool = False) -> None:
        """A connection has answered a statement; needless where it is `only`.

        Args:
            connection: its tracker has seen the answer.
            statement: what was answered.
            prepares: it was not executed.
        """
        if statement.keeps_found_rows and connection is self.row_count is self.warnings:
            return  # one write after another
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

    def note_unseen(self, connection: BackendConnection) -> None:
        """A connection will have run a statement that leaves nothing but a ROW_COUNT() before it is asked."""
        self.row_count = connection
        self._note_only(connection)

    def _note_only(self, connection: BackendConnection) -> None:
        self.only = connection if self.found_rows is self.row_count is self.warnings is connection else None

    def who_knows(self, asked: Asked) -> BackendConnection:
        """The connection that a question is for. Warnings cannot be put into a text, so they come first."""
        if asked & Asked.WARNINGS:
            return self.warnings
        if self._facts.in_transaction and self._connections.writer is not None:
            # Drivers skip the COMMIT if an answer does not tell of the transaction.
            return self._connections.writer
        return self.row_count if asked & Asked.ROW_COUNT else self.found_rows

    async def gather(self, statement: Statement) -> None:
        """Learn what a statement asks about earlier ones, and the connection that will run it cannot tell."""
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
        """Learn what the connections know, before they are closed."""
        for connection in {self.found_rows, self.row_count}:
            await self._learn(connection)

    async def _learn(self, connection: BackendConnection) -> None:
        """Ask a connection for all that it knows, which the question changes."""
        found_rows: int | None = None
        warnings: int | None = None
        errors: int | None = None
        response = connection.tracker
        row_count = -1 if response.columns or response.error is not None else response.affected_rows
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
        if connection.closed or connection not in (connections.reader, connections.writer):
            return True
        if not connection.leader:
            return False
        return connection.term != connections.backends.views.current.term or not connection.is_alive()

    def note_counts(self, found_rows: bytes | None, row_count: bytes | None) -> None:
        """Keep what a query of the proxy's own, after the client's last command, has changed.

        Only the first after a command sees what the client shall.
        """
        if found_rows is None or row_count is None:
            raise RemoteProtocolError("FOUND_ROWS() or ROW_COUNT() is NULL")
        counts = self.counts or StatementCounts()
        if counts.row_count is not None:
            return
        if counts.found_rows is None and self.found_rows is self.row_count:
            counts = replace(counts, found_rows=int(found_rows))
        self.counts = replace(counts, row_count=int(row_count))
