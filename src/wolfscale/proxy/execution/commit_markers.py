"""The proxy sends a commit marker before a COMMIT, if the server would not log the connection id otherwise.

`lost_responses` finds the transaction in the log by its marker; see `mysql.binlog.commit_marker`.

Only a transaction that is known to have changed a row gets one. In any other, such as one begun WITH
CONSISTENT SNAPSHOT, MariaDB may log the savepoint as a non-transactional group of its own. A missing marker
can leave an outcome unknown, but cannot make it wrong.
"""

import re

from wolfscale.mysql.binlog.commit_marker import SET_MARKER
from wolfscale.mysql.constants import Capability, Command
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.proxy.backend.connection import BackendConnection, Marker
from wolfscale.proxy.consequences import MAY_ROLL_BACK
from wolfscale.proxy.rules.statement import Effect, Kind, Statement
from wolfscale.proxy.state.facts import RoutingFacts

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

_SCANNED_BYTES = 4096
_verb = re.compile(rb"(?:\s|/\*.*?\*/|(?:#|--\s)[^\n]*+)*+(\w*+)", re.DOTALL).match
_reports_change = re.compile(rb"Changed: [1-9]").search
_FOUND_ROWS = int(Capability.FOUND_ROWS)
_TEMPORARY_TABLES = int(Effect.TEMPORARY_TABLES)
_WRITE, _TRANSACTION = Kind.WRITE, Kind.TRANSACTION


def note_response(
    writer: BackendConnection, statement: Statement, facts: RoutingFacts, sql: bytes, end: bytes | bytearray
) -> None:
    """Record whether the open transaction has changed a row, after a complete response.

    Args:
        writer: the connection whose tracker has seen the response.
        statement: the statement's classification.
        facts: the session's state.
        sql: the statement's SQL.
        end: the last bytes of the response.
    """
    if not writer.needs_markers:
        return
    tracker = writer.tracker
    writer.marker = Marker.NONE
    if tracker.error is not None:
        writer.has_changed_rows &= not (statement.may_commit or tracker.error.errno in MAY_ROLL_BACK)
    elif not writer.in_transaction or (statement.kind is _TRANSACTION and not statement.savepoint):
        writer.has_changed_rows = False
    elif statement.kind is _WRITE and not writer.has_changed_rows:
        # Rows of a temporary table are not logged, and those of a non-transactional table are logged at once.
        writer.has_changed_rows = (
            (tracker.affected_rows > 0 or tracker.rows > 0)
            and tracker.gtid is None
            and not int(facts.effects) & _TEMPORARY_TABLES
            and proves_change(
                sql, end, tracker.affected_rows, counts_matches=bool(writer.capabilities & _FOUND_ROWS)
            )
        )


def proves_change(sql: bytes, end: bytes | bytearray, affected_rows: int, *, counts_matches: bool) -> bool:
    """Return whether DML that has affected or returned rows has changed one, so that row events are logged.

    Args:
        sql: the statement's SQL.
        end: the last bytes of its response.
        affected_rows: the count in the response; 0 for a result set.
        counts_matches: whether the count includes rows that stayed the same (CLIENT_FOUND_ROWS).
    """
    found = _verb(sql, 0, _SCANNED_BYTES)
    match found[1].upper() if found else b"":
        case b"DELETE":
            return True
        case b"UPDATE":
            return not counts_matches or _reports_change(end) is not None
        case b"INSERT" if affected_rows and not counts_matches:
            return True
        case b"INSERT" if b"DUPLICATE" not in sql[-_SCANNED_BYTES:].upper():
            return True
        case b"INSERT" | b"REPLACE":
            # A single row counts twice if it was changed, and once if it is new or has stayed the same.
            return affected_rows == 2 and b"Records" not in end
    return False


def begin_commit(writer: BackendConnection) -> bool:
    """Record that a COMMIT is about to be sent, and return whether `MARKER_COMMAND` must precede it."""
    # SHOW PROFILES would list the marker.
    is_due = writer.has_changed_rows and writer.needs_markers and not writer.profiles
    writer.marker = Marker.SENT if is_due else Marker.NONE
    return is_due


async def mark_commit(writer: BackendConnection, statement: Statement) -> None:
    """Set the marker in a round trip of its own, if the statement is a COMMIT that needs one.

    Raises:
        ConnectionLost: the connection broke, or was closed because its transaction may have been rolled back.
    """
    if not (statement.commit and begin_commit(writer)):
        return
    try:
        await writer.run((MARKER_COMMAND,))
    except ServerError as error:
        if error.errno not in HARMLESS_ERRORS:
            await writer.abort()
            raise ConnectionLost(f"the savepoint before a COMMIT failed: {error}") from error
    else:
        writer.marker = Marker.SET
