"""`consequences` decides what a complete response means for its session.

The relay and the session's task both call it before the client gets the end of a response. It changes
nothing. The relay finishes the response if at most a commit is awaited, and leaves all else to the task.
"""

from enum import Enum, auto

import msgspec

from wolfscale.mysql.constants import Status
from wolfscale.mysql.error_numbers import Errno, is_corruption
from wolfscale.mysql.errors import ServerError
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.cluster.consistency import sequence_of
from wolfscale.proxy.cluster.progress import Progress
from wolfscale.proxy.cluster.view import View, Views
from wolfscale.proxy.errors import is_interruption, is_of_demoted
from wolfscale.proxy.rules.statement import Kind, Statement
from wolfscale.proxy.state.tracking import SettingsTracker
from wolfscale.proxy.state.transaction.machine import Transaction
from wolfscale.proxy.state.transaction.response import MAY_ROLL_BACK
from wolfscale.proxy.state.transaction.states import Split

_READ_ONLY = frozenset(
    {Errno.OPTION_PREVENTS_STATEMENT, Errno.CANT_EXECUTE_IN_READ_ONLY_TRANSACTION, Errno.READ_ONLY_MODE}
)
_OF_REPLICA = frozenset(
    {
        Errno.TABLE_DEF_CHANGED,
        Errno.LOCK_WAIT_TIMEOUT,
        Errno.LOCK_DEADLOCK,
        Errno.SERVER_SHUTDOWN,
        Errno.CONNECTION_KILLED,
    }
)
"""The node causes these errors when it stops its replica, or adds an index there to apply rows."""
_INTERRUPTIONS = (Errno.QUERY_INTERRUPTED, Errno.STATEMENT_TIMEOUT)
_STATE_CHANGED = int(Status.SESSION_STATE_CHANGED)
_NO_BACKSLASH_ESCAPES = int(Status.NO_BACKSLASH_ESCAPES)
_OF_SPLIT_QUERIES = frozenset({b"lock_wait_timeout", b"sql_big_selects"})
"""`split.leader_locks` sets these for one statement, and the next commit reports their restored values."""


class Decline(Enum):
    """A server declines a statement for one of these reasons, and another server can run it."""

    DEMOTED = auto()
    """The server is stepping down as leader."""
    EXPIRED_PASSWORD = auto()
    """The expired password can be changed on the leader only, so the local connection is not used again."""
    MISJUDGED = auto()
    """The statement writes, although it was classified as read-only."""
    MISSING_SCHEMA = auto()
    """The local server lacks the schema, which a client of another node may just have created."""
    MISSING_TABLE = auto()
    """A temporary table that a function or trigger created exists on the leader only."""
    LOCAL_SNAPSHOT = auto()
    """The local part of a split transaction has failed, or its first read may have taken no snapshot."""
    WRITE_LOCKS = auto()
    """Tables were locked for writing after the read was routed, so it may have seen half-done work."""
    CORRUPT_TABLE = auto()
    """The local server's files of a table are corrupt."""


class Consequences(msgspec.Struct, frozen=True):
    """The consequences list what must be done before the client gets the end of a response.

    Attributes:
        decline: why another server should run the statement instead; None if the response stands.
        changes_session: the statement has changed a setting, or left state on its connection.
        asks_transaction: the server must be asked whether a transaction is open, since an error does not say.
        asks_gtid: the server must be asked for the GTID, since a result set cannot carry it.
        awaits_commit: the response carries a GTID that the log is not known to have committed.
        asks_characteristics: the server must be asked whether SET TRANSACTION still holds.
        reports_corruption: the server's node must be told of the error.
        awaits_followers: flow control may delay the response to this commit.
    """

    decline: Decline | None = None
    changes_session: bool = False
    asks_transaction: bool = False
    asks_gtid: bool = False
    awaits_commit: bool = False
    asks_characteristics: bool = False
    reports_corruption: bool = False
    awaits_followers: bool = False


NOTHING_DUE = Consequences()


def consequences(
    connection: BackendConnection,
    statement: Statement,
    settings: SettingsTracker,
    views: Views,
    *,
    has_writer: bool,
) -> Consequences:
    """Decide what a complete response means for its session.

    Args:
        connection: the connection whose tracker has seen the whole response.
        statement: the classification of the statement that was sent.
        settings: the session's settings before the statement.
        views: the current leader and the commit position.
        has_writer: the session has a connection to the leader.
    """
    tracker, facts = connection.tracker, settings.facts
    state = facts.transaction.state
    error, changes, status = tracker.error, tracker.changes, tracker.status
    if error is None and changes is None and statement.relayable and not status & _STATE_CHANGED:
        # Most responses tell nothing new.
        if connection.leader:
            is_same_mode = (not status & _NO_BACKSLASH_ESCAPES) == settings.mode.backslash_escapes
            if is_same_mode and not connection.tracks_characteristics:
                return NOTHING_DUE
        elif tracker.rows and not facts.met_write_locks:
            return NOTHING_DUE
    decline = (
        None
        if error is None
        else decline_of(
            connection, error, views.current, has_writer=has_writer, may_alter=statement.needs_marker
        )
    )
    is_corrupt = error is not None and is_corruption(error.errno, error.message)
    if not connection.leader:
        if is_corrupt:
            return Consequences(Decline.CORRUPT_TABLE, reports_corruption=True)
        if facts.met_write_locks and (error is None or error.errno not in _INTERRUPTIONS):
            return Consequences(Decline.WRITE_LOCKS)
        if isinstance(state, Split) and _ends_split(state, connection):
            return Consequences(Decline.LOCAL_SNAPSHOT)
        return Consequences(decline, error is None and statement.kind is Kind.SETTINGS)
    changes_session = (
        not statement.relayable
        or (changes is not None and (changes.schema is not None or _has_news(changes.variables, connection)))
        or (error is None and bool(status & _NO_BACKSLASH_ESCAPES) == settings.mode.backslash_escapes)
    )
    # Statements before the error, in a procedure or a multi-statement query, may have begun a transaction.
    asks_transaction = error is not None and (
        not statement.one_result
        or (
            (statement.may_commit or error.errno in MAY_ROLL_BACK) if state.in_trans else not facts.autocommit
        )
    )
    gtid = None if changes is None else changes.gtid
    asks_gtid = gtid is None and error is None and statement.may_write and bool(status & _STATE_CHANGED)
    awaits_commit = gtid is not None and not is_committed(connection, gtid, views.progress)
    asks_characteristics = (
        connection.tracks_characteristics
        and (not connection.in_transaction if error is None else asks_transaction or not state.in_trans)
        and _lacks_characteristics(connection, statement, facts.transaction)
    )
    return Consequences(
        decline,
        changes_session,
        asks_transaction,
        asks_gtid,
        awaits_commit,
        asks_characteristics,
        is_corrupt,
        gtid is not None and is_response_delayed(gtid, views.current),
    )


def _has_news(reported: dict[bytes, bytes], writer: BackendConnection) -> bool:
    """Return whether a report of variables tells more than that a split's queries have restored theirs."""
    return bool(reported) and not (
        reported.keys() <= _OF_SPLIT_QUERIES and reported.items() <= writer.variables.items()
    )


def _ends_split(split: Split, reader: BackendConnection) -> bool:
    """Return whether the leader must run a read of a split transaction after all."""
    error, is_first = reader.tracker.error, split.before is not None
    if error is not None:
        # Only the leader knows which locks a failed read leaves.
        is_in_doubt = is_first or bool(split.local.fresh)
        return error.errno in _OF_REPLICA or (is_in_doubt and error.errno not in _INTERRUPTIONS)
    return is_first and split.local.is_repeatable and not reader.tracker.rows


def _lacks_characteristics(writer: BackendConnection, statement: Statement, transaction: Transaction) -> bool:
    """Return whether the next transaction may have other characteristics than the server has reported."""
    tracker = writer.tracker
    reported = None if tracker.changes is None else tracker.changes.transaction_characteristics
    if tracker.error is not None:
        return bool(transaction.characteristics) or statement.may_set_characteristics
    # A result set that uses them up cannot say so.
    return bool(transaction.characteristics if reported is None else reported and not statement.one_result)


def is_committed(writer: BackendConnection, gtid: str, progress: Progress) -> bool:
    """Return whether a majority is known to hold the leader's write. No client gets an OK before that."""
    sequence = sequence_of(gtid)
    return (
        gtid == writer.last_gtid
        or progress.is_committed(sequence, writer.term)
        or writer.committed_sequence >= sequence
    )


def is_response_delayed(gtid: str, view: View) -> bool:
    """Return whether flow control delays the response to a commit."""
    return bool(view.pacing.responses) and view.writable and sequence_of(gtid) in view.pacing.responses


def decline_of(
    connection: BackendConnection,
    error: ServerError,
    view: View,
    *,
    has_writer: bool,
    may_alter: bool = False,
) -> Decline | None:
    """Return why another server should run a failed statement, or None if the client gets the error."""
    if connection.leader:
        # A leader that steps down is read-only, or its node has interrupted a statement that took too long.
        interrupted_by_node = (
            is_interruption(error)
            and connection.interrupted < connection.used
            and (not (view.writable and view.term == connection.term) or (may_alter and view.alters_wait))
        )
        return Decline.DEMOTED if is_of_demoted(error) or interrupted_by_node else None
    if error.errno == Errno.MUST_CHANGE_PASSWORD:
        return Decline.EXPIRED_PASSWORD
    if error.errno in _READ_ONLY:
        return Decline.MISJUDGED
    if error.errno == Errno.BAD_DB_ERROR and view.writable:
        return Decline.MISSING_SCHEMA
    return Decline.MISSING_TABLE if error.errno == Errno.NO_SUCH_TABLE and has_writer else None
