"""The data API runs its SQL as a client of the proxy, through these interfaces.

The proxy routes the statements, waits for a leader, checks and rewrites DDL, and survives a failover.
"""

from collections.abc import Callable, Hashable, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from typing import NamedTuple, Protocol

from wolfscale.api.errors import ApiError
from wolfscale.mysql.client import Result
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.prepared_client import NO_LIMITS, Bound, ResultLimits, TypedResult

UNORDERED_ROWS = "unordered_rows"


class NoLeaderError(ApiError):
    """No node could take the statement in time; it was not executed."""


class OutcomeUnknown(ApiError):
    """A commit may or may not have been executed; the message gives the reason."""


class TransactionLost(ConnectionLost):
    """The transaction was rolled back with its leader, and could not be replayed."""


class ServersLost(ApiError):
    """The statement was in flight on two servers that were lost, and must not be sent again."""

    def __init__(self, message: str, *, may_be_committed: bool) -> None:
        super().__init__(message)
        self.may_be_committed = may_be_committed


class Refused(ServerError):
    """The cluster does not allow the statement.

    Attributes:
        code: the `error` of the response.
    """

    code = "refused"


class Purpose(NamedTuple):
    """A session is set up for requests that agree in these fields.

    Attributes:
        database: the default database.
        consistency: the level of a session that only reads. Without one it writes, and has autocommit off.
        timeout_ms: the limit on the time of a query.
    """

    database: str | None = None
    consistency: str | None = None
    timeout_ms: int = 0


class SqlSession(Protocol):
    """A session of the proxy serves one request at a time.

    Its statements raise `ServerError`, `ConnectionLost` if the session or its transaction is lost, and this
    module's errors.

    Attributes:
        is_new: whether no other request has used the session.
        is_spent: whether it may hold state of this request, so that no other may use it.
    """

    is_new: bool
    is_spent: bool

    @property
    def source(self) -> str:
        """Return `replica` if this node's own MariaDB has run the last statement, and else `leader`."""
        ...

    @property
    def definitions(self) -> Hashable | None:
        """Return a value that changes with any definition on the leader, as of its last response, or None."""
        ...

    def require(self, sequence: int) -> None:
        """Let the session's queries see the write with this GTID sequence."""
        ...

    async def is_stateless(self, sql: str) -> bool:
        """Return whether a query is known to neither read nor leave any state of its session."""
        ...

    async def query(self, sql: str) -> Result:
        """Run a statement without parameters. A result has a GTID only when a majority holds the write."""
        ...

    async def execute(self, statement: Bound, limits: ResultLimits = NO_LIMITS) -> TypedResult:
        """Run a statement with bound values."""
        ...

    async def execute_each(self, statements: Sequence[Bound]) -> list[TypedResult | ServerError]:
        """Send statements together, and return their outcomes up to the first error."""
        ...


@dataclass(frozen=True, slots=True, kw_only=True)
class NamedParameter:
    """A named parameter is a `:name` in SQL; its offsets count UTF-8 bytes."""

    name: str
    start: int
    end: int


@dataclass(frozen=True, slots=True, kw_only=True)
class StatementSummary:
    """A summary says what kind of statement some SQL contains.

    Attributes:
        statements: the number of statements in the SQL.
        complete: false if a quote or comment is not closed.
        is_query: whether the first word is that of a query; a function in the query may still do anything.
        is_schema_ddl: whether the statement is DDL on something other than accounts.
        is_temporary: whether the DDL is on a temporary table.
        schemas: the names, in lower case, that appear where a database name may appear.
        parameters: the named parameters, in order.
    """

    statements: int
    complete: bool
    is_query: bool = False
    is_schema_ddl: bool = False
    is_temporary: bool = False
    schemas: frozenset[str] = frozenset()
    parameters: tuple[NamedParameter, ...] = ()


class SqlGateway(Protocol):
    """An SQL gateway lends out sessions of the proxy."""

    @property
    def default_database(self) -> str | None:
        """Return the database of tables that a request names without a database."""
        ...

    @property
    def write_wait_seconds(self) -> float:
        """Return how long a statement waits for a leader."""
        ...

    def without_values(self, sql: str) -> str:
        """Return a statement's digest text, which has neither literals nor comments."""
        ...

    async def summarize(self, sql: str) -> StatementSummary:
        """Analyse SQL without running it, and return its summary."""
        ...

    async def apart[T](self, text: bytes, work: Callable[[], T]) -> T:
        """Return the result of some work on a text, without delaying other sessions if it is long."""
        ...

    async def take_ids(self, count: int) -> list[int]:
        """Return new snowflake ids in ascending order.

        Raises:
            WolfScaleError: the node cannot issue ids now; the message says why and what to do.
        """
        ...

    def session(self, purpose: Purpose, *, new: bool) -> AbstractAsyncContextManager[SqlSession]:
        """Lend out a session, which ends with an exception, or if it is spent.

        Args:
            purpose: the session's settings.
            new: no other request may have used the session.

        Raises:
            NoLeaderError: no session could be opened in time.
            ServerError: the server does not know the database.
        """
        ...
