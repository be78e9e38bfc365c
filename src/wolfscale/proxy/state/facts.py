"""`RoutingFacts` holds what a session has open, as far as it decides where statements run."""

from dataclasses import dataclass
from enum import Enum, auto

from wolfscale.proxy.rules.statement import Effect, Kind, Statement

REPEATABLE_READ, SERIALIZABLE = b"REPEATABLE-READ", b"SERIALIZABLE"


class Snapshot(Enum):
    """When a transaction that only reads decides which commits its reads see."""

    EACH_READ = auto()
    """Each read sees what is committed then (READ COMMITTED)."""
    NEXT_READ = auto()
    """The first read decides for all, and has not come yet."""
    TAKEN = auto()


@dataclass(slots=True, kw_only=True)
class RoutingFacts:
    """The facts about a session that may keep its reads on the leader.

    Attributes:
        autocommit: whether each statement is its own transaction.
        in_transaction: whether one is open.
        unused_begin: the commands that have begun the open transaction while nothing else has run in it, so
            that it can be begun again elsewhere; empty: nothing or more has run in it.
        prepared: whether that one is an XA transaction that is prepared: it outlives the leader's connection,
            and any other can end it.
        local_transaction: whether one that only reads is open on the local connection. One that is open on
            the leader's then belongs to it.
        snapshot: that transaction's.
        next_transaction: the commands by which the session has said what the next transaction shall be like,
            on the leader.
        effects: what earlier statements left on the leader.
        isolation: the level that its transactions have, as MariaDB spells it.
        system_schema: whether the default schema is a system schema, whose tables need no qualifying then.
        profiles: whether the session has its statements profiled, by the server that runs them.
        log_in: why the login holds on the leader only, or "".
        foreign_syntax: why the session's text is not read as usual (Oracle mode, a character set,
            sql_auto_is_null), or "".
    """

    autocommit: bool = True
    in_transaction: bool = False
    unused_begin: tuple[bytes, ...] = ()
    prepared: bool = False
    local_transaction: bool = False
    snapshot: Snapshot = Snapshot.TAKEN
    next_transaction: tuple[bytes, ...] = ()
    effects: Effect = Effect.NONE
    isolation: bytes = REPEATABLE_READ
    system_schema: bool = False
    profiles: bool = False
    log_in: str = ""
    foreign_syntax: str = ""

    def note_transaction(self, is_open: bool, begins: bytes | None) -> None:
        """The leader has answered a statement.

        Args:
            is_open: a transaction is open now.
            begins: the statement's command if it may begin one.
        """
        if begins is None or not is_open or self.in_transaction:
            self.unused_begin = ()
        else:
            self.unused_begin = (*self.next_transaction, begins)
        self.prepared = self.prepared and is_open and self.in_transaction
        self.in_transaction = is_open

    def lose_transaction(self) -> bool:
        """The leader's connection is lost; whether an open transaction is rolled back with it."""
        rolled_back = self.in_transaction and not self.prepared
        self.in_transaction = False
        return rolled_back

    def begin_anew(self) -> None:
        """The session has lost all that it had, but for its login."""
        self.effects = Effect.NONE
        self.note_transaction(False, None)
        self.local_transaction = False
        self.next_transaction = ()
        self.profiles = False

    @property
    def is_pinned_by_transaction(self) -> bool:
        """Whether a transaction is open that only the connection can end on which it has run."""
        return self.in_transaction and not self.unused_begin

    @property
    def dies_with_connection(self) -> bool:
        """Whether a transaction is open that is rolled back with the connection on which it has run."""
        return self.is_pinned_by_transaction and not self.prepared

    @property
    def begin_to_repeat(self) -> tuple[bytes, ...]:
        """The commands that begin the open transaction again; empty where there is none, or too late."""
        return self.unused_begin if self.in_transaction else ()


def beginning(statement: Statement, payload: bytes) -> bytes | None:
    """The command, if it may begin a transaction that can as well begin later.

    A consistent snapshot is one of its moment.
    """
    if statement.kind is not Kind.TRANSACTION or not statement.one_result or b"SNAPSHOT" in payload.upper():
        return None
    return payload
