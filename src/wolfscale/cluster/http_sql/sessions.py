"""An HTTP request is a client of its worker's proxy, over a pair of sockets (`api.data.gateway`)."""

from collections.abc import Hashable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace

from wolfscale.api.data import gateway
from wolfscale.api.data.gateway import Purpose
from wolfscale.common.reports.deadly_statements import LOST_TWICE
from wolfscale.mysql.client import Connection, Result
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.mysql.prepared_client import NO_LIMITS, Bound, KeptStatements, ResultLimits, TypedResult
from wolfscale.proxy import errors
from wolfscale.proxy.cluster.consistency import Level
from wolfscale.proxy.execution.leader_rows import Unfinished
from wolfscale.proxy.execution.table_checks import UNORDERED
from wolfscale.proxy.rules.statement import Kind
from wolfscale.proxy.session.session import Session


class ProxySession:
    """This `SqlSession` has both ends of a session, and so learns what the protocol does not tell a client.

    Attributes:
        connection: the client's end.
        served: the proxy's end.
        purpose: the session's settings.
        redefined: the newest DDL that was known when the session began.
    """

    def __init__(self, connection: Connection, served: Session, purpose: Purpose) -> None:
        self.connection, self.served, self.purpose = connection, served, purpose
        self.is_new, self.is_spent = True, False
        self._context = served.context
        self._statements = KeptStatements(connection)
        self.redefined = self._context.views.progress.redefined

    @property
    def is_usable(self) -> bool:
        """Return whether another request would find the session as it would a new one."""
        context = self._context
        return (
            not (self.is_spent or self.connection.closed or self.served.interruption.ended.is_set())
            and context.views.progress.redefined == self.redefined
        )

    @property
    def source(self) -> str:
        """Return `replica` if this node's own MariaDB has run the last statement, and else `leader`."""
        context = self._context
        is_elsewhere = context.last.leader and not context.views.current.is_leader
        return "leader" if is_elsewhere or context.consistency.level is Level.LEADER else "replica"

    @property
    def definitions(self) -> Hashable | None:
        """Return the leader's term and its version of the definitions, if that is known."""
        writer = self._context.last
        version = self._context.exchange.calls.version_of(writer) if writer.leader else 0
        return (writer.term, version) if version else None

    def require(self, sequence: int) -> None:
        """Let the next query see the write with this GTID sequence, and nothing that other requests saw."""
        consistency = self._context.consistency
        consistency.required, consistency.leader_was_read = sequence, False

    async def is_stateless(self, sql: str) -> bool:
        """Return whether a query is replica-safe, through all views, and asks for no earlier statement."""
        with self._translating():
            number = (await self._statements.prepare(sql)).statement_id
        prepared = self.served.prepared.relayable.get(number.to_bytes(4, "little"))
        return (
            prepared is not None
            and prepared.statement.kind is Kind.READ
            and prepared.statement.relayable
            and await self._context.name_checks.admit(prepared.statement)
        )

    async def query(self, sql: str) -> Result:
        """Run a statement without parameters."""
        outcomes = self._context.outcomes
        outcomes.found_gtid = None
        with self._translating():
            result = await self.connection.query(sql)
        return replace(result, gtid=outcomes.found_gtid) if outcomes.found_gtid else result

    async def execute(self, statement: Bound, limits: ResultLimits = NO_LIMITS) -> TypedResult:
        """Run a statement with bound values."""
        with self._translating():
            return await self._statements.execute(statement, limits)

    async def execute_each(self, statements: Sequence[Bound]) -> list[TypedResult | ServerError]:
        """Send statements together, and return their outcomes up to the first error."""
        with self._translating():
            outcomes = await self._statements.execute_each(statements)
        if isinstance(error := outcomes[-1], ServerError):
            if not isinstance(translated := self._translated(error), ServerError):
                raise translated from error
            outcomes[-1] = translated
        return outcomes

    @contextmanager
    def _translating(self) -> Iterator[None]:
        try:
            yield
        except RemoteProtocolError as error:
            raise ConnectionLost(str(error)) from error
        except ServerError as error:
            if (translated := self._translated(error)) is error:
                raise
            raise translated from error

    def _translated(self, error: ServerError) -> Exception:
        """Return what an error means for the request, if the proxy has made it and not MariaDB."""
        own, message = self.served.own_errors.get(error.errno), error.message
        if own is None or not message or not str(own).startswith(message):
            return error
        is_unknown = isinstance(own, errors.OutcomeUnknown | errors.ResponseLost | errors.CutInTwo)
        if LOST_TWICE in str(own):
            return gateway.ServersLost(str(own), may_be_committed=is_unknown)
        if is_unknown:
            return gateway.OutcomeUnknown("the leader was lost before it confirmed the commit")
        if isinstance(own, errors.RefusedStatement):
            refused = gateway.Refused(error.errno, error.sqlstate, str(own))
            if isinstance(own, errors.ClosedDatabase):
                refused.code = "read_only"
            elif UNORDERED in str(own):
                refused.code = gateway.UNORDERED_ROWS
            return refused
        if isinstance(own, errors.TransactionLost | Unfinished):
            return gateway.TransactionLost("the cluster's leader has changed")
        if own.errno == Errno.OPTION_PREVENTS_STATEMENT or isinstance(own, errors.BackendUnavailable):
            # The rest is advice for a client that speaks SQL.
            return gateway.NoLeaderError(str(own).partition(", so the statement")[0])
        return ConnectionLost(message) if isinstance(own, errors.SessionLost) else error
