"""The HTTP API reaches the MariaDB servers through these interfaces, which its node implements."""

from collections.abc import Sequence
from contextlib import AbstractAsyncContextManager
from typing import Protocol

from wolfscale.api.errors import ApiError
from wolfscale.common.reports.deadly_statements import DeadlyStatement
from wolfscale.mysql.client import Connection


class NoLeaderError(ApiError):
    """No node takes writes now, or none could be reached in time; nothing was done."""


class NoReplicaError(ApiError):
    """This node's MariaDB cannot take queries now; the leader's MariaDB can."""


class OutcomeUnknown(ApiError):
    """A commit may or may not have been executed; the message gives the reason."""


class LeaderSession(Protocol):
    """A leader session is one logged-in connection to the leader's MariaDB, used for one request."""

    @property
    def connection(self) -> Connection:
        """Return the connection to the leader's MariaDB, which breaks as soon as another term begins."""
        ...

    @property
    def term(self) -> int:
        """Return the leader's term."""
        ...

    async def wait_committed(self, gtid: str) -> bool:
        """Wait until the log has committed this session's write, and return False on a timeout.

        The result is also False if the leader changed first; the write's outcome is then unknown.
        """
        ...

    def check_open(self, database: str | None, ddl: str = "") -> None:
        """Check that no import closes a database to writes, nor any that DDL names.

        Raises:
            Problem: 403, one of them is closed.
        """
        ...

    async def check_zone(self, sql: str, database: str | None) -> None:
        """Check that replicas compute the same generated columns for a statement, which runs in UTC.

        Raises:
            Problem: 403, they would not.
            ConnectionLost: the leader cannot tell now; the session is closed.
        """
        ...

    def marked_ddl(self) -> AbstractAsyncContextManager[None]:
        """Return a context for running DDL, during which the DDL marker is on the leader's disk.

        Raises:
            NoLeaderError: the mark cannot be set; the statement must not be sent.
        """
        ...


class NamedPlace(Protocol):
    """A named place locates a `:name` parameter in a statement, in bytes of UTF-8."""

    @property
    def name(self) -> str:
        """Return the parameter's name, without the colon."""
        ...

    @property
    def start(self) -> int:
        """Return the byte offset of the parameter's colon."""
        ...

    @property
    def end(self) -> int:
        """Return the byte offset just after the parameter's name."""
        ...


class StatementSummary(Protocol):
    """A statement summary holds what is known about SQL without running it."""

    @property
    def statements(self) -> int:
        """Return the number of statements in the SQL."""
        ...

    @property
    def complete(self) -> bool:
        """Return whether every quote and comment in the SQL is closed."""
        ...

    @property
    def verb(self) -> str:
        """Return the statement's first word, in upper case."""
        ...

    @property
    def is_query(self) -> bool:
        """Return whether the statement is a query that returns rows."""
        ...

    @property
    def is_schema_ddl(self) -> bool:
        """Return whether the statement is DDL on something other than accounts."""
        ...

    @property
    def is_temporary(self) -> bool:
        """Return whether the statement defines a temporary table."""
        ...

    @property
    def schemas(self) -> frozenset[str]:
        """Return the lower-case names of the databases that the statement may refer to."""
        ...

    @property
    def refusal(self) -> str | None:
        """Return the reason why the cluster refuses the statement, or None if it is allowed."""
        ...

    @property
    def parameters(self) -> Sequence[NamedPlace]:
        """Return the statement's named parameters, in order."""
        ...


class SqlGateway(Protocol):
    """An SQL gateway runs statements on the leader's MariaDB from any node, and on this node's MariaDB."""

    @property
    def default_database(self) -> str | None:
        """Return the database of tables that a request names without a database."""
        ...

    @property
    def write_wait_seconds(self) -> float:
        """Return how long a request waits for a leader."""
        ...

    @property
    def read_wait_seconds(self) -> float:
        """Return how long a read waits for this node's MariaDB before it goes to the leader."""
        ...

    def without_values(self, sql: str) -> str:
        """Return a statement's digest text, which has neither literals nor comments."""
        ...

    def summarize(self, sql: str) -> StatementSummary:
        """Analyse SQL without running it, and return its summary."""
        ...

    def report_deadly(self, sql: str) -> DeadlyStatement:
        """Name a statement that has lost too many servers in the log and in status, and return its record."""
        ...

    async def checked_ddl(self, connection: Connection, ddl: str) -> str:
        """Check DDL against the leader's tables as the MySQL port does, and return the SQL to send.

        Raises:
            Problem: the servers would get different results from the statement.
        """
        ...

    def leader(
        self,
        *,
        until: float,
        database: str | None = None,
        read_only_seconds: float | None = None,
        sql: str = "",
    ) -> AbstractAsyncContextManager[LeaderSession]:
        """Open a clean session on the leader's MariaDB.

        Args:
            until: the deadline for waiting for a leader, on trio's clock.
            database: the default database.
            read_only_seconds: if given, the session is read-only and has this statement timeout.
            sql: the statement whose tables are compared if its failure may have changed only the leader.

        Raises:
            NoLeaderError: no leader was available in time.
            ServerError: the server does not know the database.
        """
        ...

    def replica(
        self, *, until: float, database: str | None = None, read_only_seconds: float, heeds_locks: bool = True
    ) -> AbstractAsyncContextManager[Connection]:
        """Open a clean, read-only session on this node's MariaDB.

        Args:
            until: the deadline for waiting for a free connection, on trio's clock.
            database: the default database.
            read_only_seconds: the session's statement timeout.
            heeds_locks: the session must show no half-done work of `LOCK TABLES ... WRITE`.

        Raises:
            NoReplicaError: the server accepts no sessions now, or the block may have read such work.
            ServerError: the server does not know the database.
        """
        ...

    async def wait_applied(self, sequence: int, seconds: float) -> bool:
        """Wait until this node's MariaDB has applied a GTID sequence, and return False on a timeout."""
        ...

    async def confirmed_sequence(self) -> int:
        """Return the GTID sequence of the newest write that may have been acknowledged before this call.

        Raises:
            NoLeaderError: no leader could confirm its leadership with a majority.
        """
        ...
