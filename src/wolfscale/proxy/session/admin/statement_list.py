"""SHOW WOLFSCALE STATEMENTS lists the statistics by digest that the client may see."""

import time

from wolfscale.common.reports.statements import StatementOrder, StatementReport, StatementRow
from wolfscale.mysql.constants import ColumnType
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.results import Column
from wolfscale.proxy.errors import ControlLost, ProxyError
from wolfscale.proxy.execution.context import SessionContext
from wolfscale.proxy.session.admin.kill import account_user, may_see_others
from wolfscale.proxy.session.admin.process_lists import number_column

STATEMENT_COLUMNS = (
    Column(name=b"Digest", length=48),
    Column(name=b"Db", length=192),
    Column(name=b"Statement", length=65535),
    number_column("Calls", ColumnType.LONGLONG, 20),
    number_column("Total_seconds", ColumnType.DOUBLE, 20, 6),
    number_column("P95_seconds", ColumnType.DOUBLE, 20, 6),
    number_column("Max_seconds", ColumnType.DOUBLE, 20, 6),
    number_column("Rows", ColumnType.LONGLONG, 20),
    number_column("Errors", ColumnType.LONGLONG, 20),
    number_column("Load", ColumnType.DOUBLE, 20, 3),
    number_column("Calls_per_second", ColumnType.DOUBLE, 20, 3),
    Column(name=b"Last_seen", length=60),
    Column(name=b"Ran_on", length=65535),
    Column(name=b"Because", length=65535),
    number_column("Running", ColumnType.LONGLONG, 20),
    number_column("Running_seconds", ColumnType.DOUBLE, 20, 6),
)


async def visible_statements(context: SessionContext, order: StatementOrder, limit: int) -> StatementReport:
    """Return the statements of the client's user, or of all users if the client has PROCESS.

    Raises:
        ProxyError: the node cannot list the statements.
    """
    # The client of an anonymous account may have logged in with anybody's name.
    user = None if await may_see_others(context) else await account_user(context)
    try:
        return await context.connections.backends.node.statements(order, limit, user)
    except ControlLost as error:
        message = f"The node cannot list the statements: {error}. Try again, or ask another node"
        raise ProxyError(Errno.UNKNOWN_ERROR, "HY000", message) from error


def statement_values(row: StatementRow) -> list[bytes | None]:
    """Return a row's values for `STATEMENT_COLUMNS`."""
    values = (
        *(row.digest, row.schema or None, row.text, row.calls),
        *map(_seconds, (row.total_seconds, row.p95_seconds if row.calls else None, row.max_seconds)),
        *(row.rows, row.errors, f"{row.load:.3f}", f"{row.calls_per_second:.3f}"),
        time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(row.last_seen)) if row.calls else None,
        *(row.listed(row.ran_on), row.listed(row.because), row.running, _seconds(row.running_seconds)),
    )
    return [None if value is None else str(value).encode() for value in values]


def _seconds(seconds: float | None) -> str | None:
    return None if seconds is None else f"{seconds:.6f}"
