"""A transaction is in one of these states, and each state holds its own data.

Idle -> Begun -> Split -> Open -> Committing -> Idle    all between may be skipped; ROLLBACK leads to Idle
Idle -> Unreported -> Open                              a savepoint comes first
Idle -> ReadOnly -> ReadOnlyOnBoth -> Idle
Idle -> XaActive -> XaPrepared or XaRollbackOnly -> Idle
Split, Unreported, Open, Committing, XaActive -> Lost   the leader's connection is gone
Lost -> Replaying -> Open, or Lost again                without a record, Lost -> Idle gives error 1213
"""

from enum import Enum, auto
from typing import ClassVar

import msgspec

from wolfscale.proxy.state.transaction.local_part import LocalPart


class State(msgspec.Struct, frozen=True):
    """Each state says what it means for routing and for a failover.

    Attributes:
        in_trans: the client's responses have the status flag IN_TRANS.
        on_leader: the transaction belongs on the leader's connection.
        on_replica: the transaction, or a part of it, is open on the local connection.
        is_pinned: the transaction has run statements, and so cannot simply begin on another leader.
        dies_with_connection: the loss of the leader's connection rolls back work of the client.
    """

    in_trans: ClassVar[bool] = True
    on_leader: ClassVar[bool] = True
    on_replica: ClassVar[bool] = False
    is_pinned: ClassVar[bool] = True
    dies_with_connection: ClassVar[bool] = True


class Idle(State, frozen=True, kw_only=True):
    """No transaction is open.

    Attributes:
        may_hold_locks: without autocommit, a statement may have left metadata locks on the leader.
        is_in_doubt: the next transaction may inherit a savepoint or an isolation level that is not known.
    """

    in_trans = on_leader = is_pinned = dies_with_connection = False
    may_hold_locks: bool = False
    is_in_doubt: bool = False


class Begun(State, frozen=True, kw_only=True):
    """A transaction has begun and has run nothing, so it can begin again on any leader.

    Attributes:
        command: the command that begins it.
        is_default: see `Open`.
    """

    is_pinned = dies_with_connection = False
    command: bytes
    is_default: bool = True


class Open(State, frozen=True, kw_only=True):
    """A transaction has run statements on the leader.

    Attributes:
        is_default: its characteristics, which a chained transaction inherits, are known to be the session's.
        has_changed_rows: it is known to have changed a row; kept only for servers that need commit markers.
    """

    is_default: bool = True
    has_changed_rows: bool = False


class Unreported(Open, frozen=True):
    """A transaction has a savepoint, but MariaDB reports none before it has used a transactional table."""

    in_trans = False


class Committing(Open, frozen=True, kw_only=True):
    """The marker before a COMMIT has been sent; see `failover.commit_markers`.

    Attributes:
        is_marked: the server has confirmed the marker; otherwise the transaction may be logged without it.
    """

    is_marked: bool


class Split(Open, frozen=True, kw_only=True):
    """A transaction of the leader has only read, and may read from a second one on the local MariaDB.

    Attributes:
        local: the second transaction.
        before: the state to return to if the first read is not local after all; None after that read.
    """

    on_replica = True
    local: LocalPart
    before: State | None


class Snapshot(Enum):
    """These values say when a read-only transaction takes its snapshot."""

    EACH_READ = auto()
    """Each read sees what is committed when it starts (READ COMMITTED)."""
    NEXT_READ = auto()
    """The transaction has done nothing yet, and its first read takes the snapshot for all later reads."""
    UNKNOWN = auto()
    """The transaction must stay on its server, but no response has shown that it has a snapshot."""
    TAKEN = auto()
    ON_LEADER = auto()
    """The leader has taken an equal snapshot, and runs all further reads."""


class ReadOnly(State, frozen=True, kw_only=True):
    """START TRANSACTION READ ONLY has run on the local MariaDB.

    Attributes:
        snapshot: when it takes its snapshot.
        logs_savepoints: it began WITH CONSISTENT SNAPSHOT, after which MariaDB logs a savepoint like a write.
    """

    on_replica = True
    on_leader = is_pinned = dies_with_connection = False
    snapshot: Snapshot
    logs_savepoints: bool = False


class ReadOnlyOnBoth(ReadOnly, frozen=True):
    """A second read-only transaction on the leader runs the statements that a replica cannot run."""

    on_leader = is_pinned = dies_with_connection = True


class XaActive(State, frozen=True):
    """An XA transaction has begun, and is not prepared."""


class XaRollbackOnly(XaActive, frozen=True):
    """After a deadlock MariaDB reports no XA transaction, but rejects statements until the client ends it."""

    in_trans = False


class XaPrepared(State, frozen=True):
    """A prepared XA transaction outlives the leader's connection, and any other connection can end it."""

    dies_with_connection = False


class Lost(State, frozen=True, kw_only=True):
    """A transaction has ended with its connection, and the client does not know that yet.

    Attributes:
        was: the state that a replay restores.
    """

    was: Open


class Replaying(State, frozen=True, kw_only=True):
    """A lost transaction is being replayed; `was` is that of `Lost`."""

    is_pinned = False
    was: Open


IDLE = Idle()
"""This state has nothing on any server. It is compared by identity."""
