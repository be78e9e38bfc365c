"""`RoutingFacts` holds the session state that decides where statements run."""

from dataclasses import dataclass
from enum import Enum, auto

from wolfscale.proxy.rules.statement import Effect, Kind, Statement
from wolfscale.proxy.state.split import Split

READ_COMMITTED, REPEATABLE_READ, SERIALIZABLE = b"READ-COMMITTED", b"REPEATABLE-READ", b"SERIALIZABLE"


class Snapshot(Enum):
    """These states say when a read-only transaction takes its snapshot."""

    EACH_READ = auto()
    """Each read sees what is committed when it starts (READ COMMITTED)."""
    NEXT_READ = auto()
    """The transaction has not read yet, and its first read takes the snapshot for all later reads."""
    TAKEN = auto()


@dataclass(slots=True, kw_only=True)
class RoutingFacts:
    """These facts about a session may keep its reads on the leader.

    Attributes:
        autocommit: whether each statement is its own transaction.
        in_transaction: whether a transaction is open on the leader.
        unused_begin: the commands that began the open transaction, as long as nothing else has run in it, so
            that it can be restarted on another leader; otherwise empty.
        transaction_number: a number that grows whenever `in_transaction` becomes true for a new transaction.
        opening: the SET TRANSACTION and BEGIN commands of the newest transaction, as far as they are known.
        prepared: whether the open transaction is a prepared XA transaction, which outlives the leader
            connection and can be ended from any other connection.
        local_transaction: whether a read-only transaction is open on the local connection. A transaction that
            is open on the leader at the same time is part of it.
        snapshot: the snapshot state of the local transaction.
        split: the local part of the leader's transaction, which serves its reads until the first write.
        splits: the value of `wolfscale_local_transaction_reads`; None until the session sets it.
        node: the value of `wolfscale_node`; "" if the session has chosen no node.
        node_hint: the node that the current statement's hint chooses, or "".
        may_have_snapshot: whether the leader has run a statement since its last known status, which may
            have begun a transaction: one that failed, or one of the proxy's own.
        next_transaction: the SET TRANSACTION commands that are pending on the leader.
        effects: the state that earlier statements have left on the leader.
        isolation: the session's isolation level, as MariaDB spells it.
        system_schema: whether the default schema is a system schema, so that unqualified names may refer to
            system tables.
        profiles: whether the session has turned on profiling, which is done by the server that runs the
            statements.
        log_in: the reason why the login is valid only on the leader, or "".
        foreign_syntax: the reason why the session's SQL cannot be classified as usual (Oracle mode, a
            character set, sql_auto_is_null), or "".
    """

    autocommit: bool = True
    in_transaction: bool = False
    unused_begin: tuple[bytes, ...] = ()
    transaction_number: int = 1
    opening: tuple[bytes, ...] = ()
    prepared: bool = False
    local_transaction: bool = False
    snapshot: Snapshot = Snapshot.TAKEN
    split: Split | None = None
    splits: bool | None = None
    node: str = ""
    node_hint: str = ""
    may_have_snapshot: bool = False
    next_transaction: tuple[bytes, ...] = ()
    effects: Effect = Effect.NONE
    isolation: bytes = REPEATABLE_READ
    system_schema: bool = False
    profiles: bool = False
    log_in: str = ""
    foreign_syntax: str = ""

    def note_transaction(self, is_open: bool, begins: bytes | None) -> None:
        """Record the transaction state after the leader has responded to a statement.

        Args:
            is_open: whether a transaction is open now.
            begins: the statement's command, if it may begin a transaction.
        """
        if begins is None or not is_open or self.in_transaction:
            self.unused_begin = ()
        else:
            self.unused_begin = (*self.next_transaction, begins)
        if is_open and not self.in_transaction:
            self.transaction_number += 1
            self.opening = self.unused_begin or self.next_transaction
        self.prepared = self.prepared and is_open and self.in_transaction
        self.in_transaction = is_open
        self.may_have_snapshot = False

    def lose_transaction(self) -> bool:
        """Record the loss of the leader connection, and return whether it rolled back a transaction."""
        rolled_back = self.in_transaction and not self.prepared
        self.in_transaction = False
        return rolled_back

    def begin_anew(self) -> None:
        """Reset the facts after the session has lost all state except its login."""
        self.effects = Effect.NONE
        self.note_transaction(False, None)
        self.local_transaction = False
        self.split = self.splits = None
        self.next_transaction = ()
        self.profiles = False

    @property
    def chosen_node(self) -> str:
        """Return the node that must run the current statement, or "" if the client has chosen none."""
        return self.node_hint or self.node

    @property
    def is_pinned_by_transaction(self) -> bool:
        """Return whether an open transaction has run statements, and so cannot move to another connection."""
        return self.in_transaction and not self.unused_begin

    @property
    def awaits_first_read(self) -> bool:
        """Return whether a read would be the first statement of a transaction at the session's isolation."""
        is_new = len(self.unused_begin) == 1 if self.in_transaction else not self.autocommit
        return is_new and not (self.may_have_snapshot or self.next_transaction or self.local_transaction)

    @property
    def dies_with_connection(self) -> bool:
        """Return whether a transaction is open whose work is rolled back if its connection is lost."""
        return self.is_pinned_by_transaction and not self.prepared

    @property
    def begin_to_repeat(self) -> tuple[bytes, ...]:
        """Return the commands that restart the open transaction; empty if there is none or it has run SQL."""
        return self.unused_begin if self.in_transaction else ()


def beginning(statement: Statement, payload: bytes) -> bytes | None:
    """Return the command if it may begin a transaction that could equally begin later, otherwise None.

    WITH CONSISTENT SNAPSHOT does not qualify, since the snapshot depends on when it is taken.
    """
    if statement.kind is not Kind.TRANSACTION or not statement.one_result or b"SNAPSHOT" in payload.upper():
        return None
    return payload
