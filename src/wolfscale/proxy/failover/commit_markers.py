"""The proxy sends a commit marker before a COMMIT, if the server would not log the connection id otherwise.

`lost_responses` finds the transaction in the log by its marker; see `mysql.binlog.commit_marker`.

Only a transaction that is known to have changed a row gets one. In any other, such as one begun WITH
CONSISTENT SNAPSHOT, MariaDB may log the savepoint as a non-transactional group of its own. A missing marker
can leave an outcome unknown, but cannot make it wrong.
"""

from wolfscale.mysql.binlog.commit_marker import SET_MARKER
from wolfscale.mysql.constants import Command
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.execution.steps import Run, Steps, take_steps
from wolfscale.proxy.rules.statement import Statement
from wolfscale.proxy.state.transaction.machine import Transaction
from wolfscale.proxy.state.transaction.states import Open

MARKER_COMMAND = bytes((Command.QUERY,)) + SET_MARKER
HARMLESS_ERRORS = frozenset(
    {
        Errno.CHECK_NOT_IMPLEMENTED,  # The transaction has used an engine without savepoints, such as Aria.
        Errno.QUERY_INTERRUPTED,
        Errno.STATEMENT_TIMEOUT,
        Errno.USER_LIMIT_REACHED,
        Errno.XAER_RMFAIL,
    }
)
"""A marker that fails with one of these errors leaves its transaction as it was."""


def begin_commit(writer: BackendConnection, transaction: Transaction) -> bool:
    """Record that a COMMIT is about to be sent, and return whether `MARKER_COMMAND` must precede it."""
    state = transaction.state
    # SHOW PROFILES would list the marker.
    is_due = (
        isinstance(state, Open) and state.has_changed_rows and writer.needs_markers and not writer.profiles
    )
    if is_due:
        transaction.on_marker(confirmed=False)
    return is_due


def marking(writer: BackendConnection, transaction: Transaction) -> Steps[None]:
    """Set the marker, or give the connection up if its transaction may have been rolled back.

    The COMMIT must wait for the response. If both responses were lost, the marker might have failed, and any
    other session's group without a connection id could be this one's.
    """
    try:
        yield Run(writer, (MARKER_COMMAND,))
    except ServerError as error:
        writer.closed |= error.errno not in HARMLESS_ERRORS
    except ConnectionLost, RemoteProtocolError:
        writer.closed = True
    else:
        transaction.on_marker(confirmed=True)


async def mark_commit(writer: BackendConnection, statement: Statement, transaction: Transaction) -> None:
    """Set the marker if the statement is a COMMIT that needs one.

    Raises:
        ConnectionLost: the connection broke, or was closed because its transaction may have been rolled back.
    """
    if statement.commit and begin_commit(writer, transaction):
        await take_steps(marking(writer, transaction))
        if writer.closed:
            await writer.abort()
            raise ConnectionLost("the savepoint before a COMMIT failed")
