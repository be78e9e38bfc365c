"""An import, a restore of tables and an undo reach the leader through a `Target`."""

from collections.abc import Awaitable, Callable, Collection
from contextlib import AbstractAsyncContextManager
from typing import Protocol

import trio

from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.client import Connection
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, ServerError

RETRY_SECONDS = 0.2

SESSION = (
    "SET SESSION character_set_client=utf8mb4, character_set_results=utf8mb4, "
    "collation_connection=utf8mb4_general_ci, sql_mode='', time_zone='+00:00', autocommit=1, "
    "sql_select_limit=18446744073709551615, sql_big_selects=1, sql_quote_show_create=1, "
    "completion_type=0, wait_timeout=86400, net_write_timeout=86400"
)
"""Sessions on the source and on the cluster begin with these settings, so that both show values alike."""

_TRANSIENT = frozenset(
    {
        Errno.CONNECTION_KILLED,
        Errno.LOCK_DEADLOCK,
        Errno.LOCK_WAIT_TIMEOUT,
        Errno.QUERY_INTERRUPTED,
        Errno.SERVER_SHUTDOWN,
    }
)


class Target(Protocol):
    """A target gives sessions with all privileges on the leader's MariaDB, which end with its term."""

    async def connect(self) -> Connection:
        """Wait for a leader, and open a session there with `SESSION` and `BULK_CAPABILITIES`.

        Raises:
            ConnectionLost: the leader has just changed.
            WolfScaleError: no leader has appeared in time.
        """

    def marked_ddl(
        self, connection: Connection, tables: Collection[TableName] | None = None
    ) -> AbstractAsyncContextManager[None]:
        """Hold the leader's DDL marker, which each statement needs that is no InnoDB transaction.

        Args:
            connection: the session that runs the statements.
            tables: the tables whose rows they may change; None if these are not known.

        Raises:
            ConnectionLost: the leader has changed.
        """

    async def checked(self, connection: Connection, ddl: str) -> str:
        """Apply the proxy's refusals and rewrites to one DDL statement, and return what to send.

        Raises:
            ImportFailed: the cluster refuses the statement; the message says why.
        """

    async def has_defined(self, *, term: int, connection_id: int, after: int) -> bool | None:
        """Return whether a session of an earlier term has logged DDL after a GTID sequence, if known.

        Raises:
            ConnectionLost: no node can be asked now.
        """


def is_transient(error: BaseException) -> bool:
    """Return whether an error comes from a lock or a change of leader, so that another attempt may work."""
    return isinstance(error, ConnectionLost) or (isinstance(error, ServerError) and error.errno in _TRANSIENT)


async def on_leader[Result](target: Target, work: Callable[[Connection], Awaitable[Result]]) -> Result:
    """Run idempotent work in a new session on the leader, and again after each transient error."""
    while True:
        try:
            async with await target.connect() as connection:
                return await work(connection)
        except (ConnectionLost, ServerError) as error:
            if not is_transient(error):
                raise
        await trio.sleep(RETRY_SECONDS)
