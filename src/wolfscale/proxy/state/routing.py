"""Where a statement runs: a pure function of what it is and what its session has open."""

from dataclasses import dataclass
from enum import Enum, auto

import msgspec

from wolfscale.proxy.rules.statement import Effect, Kind, Statement


class Target(Enum):
    """Which of a session's two connections takes a statement."""

    LOCAL = auto()
    """The node's own MariaDB, once it has applied what the session must see."""
    LEADER = auto()
    PREVIOUS = auto()
    """Whichever ran the statement before."""
    EITHER = auto()
    """The leader's if it is open, else the local one: session settings, which the other one learns later."""


REPEATABLE_READ, SERIALIZABLE = b"REPEATABLE-READ", b"SERIALIZABLE"


class Snapshot(Enum):
    """When a transaction that only reads decides which commits its reads see."""

    EACH_READ = auto()
    """Each read sees what is committed then (READ COMMITTED)."""
    NEXT_READ = auto()
    """The first read decides for all, and has not come yet."""
    TAKEN = auto()


class Route(msgspec.Struct, frozen=True):
    """A target and why."""

    target: Target
    reason: str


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
        log_in: why the log-in holds on the leader only, or "".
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
        """The session has lost all that it had, but for its log-in."""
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


_PINNED = int(Effect.TEMPORARY_TABLES | Effect.PERHAPS_TEMPORARY_TABLES | Effect.TABLE_LOCKS)
_LEADER = Route(Target.LEADER, "only plain reads leave the leader")
_LOCAL = Route(Target.LOCAL, "a plain read outside a transaction")
_OWN = Route(Target.LOCAL, "a read-only transaction is open on this node")
_NEXT = Route(Target.LEADER, "the next transaction's properties are set, on the leader")
# Rows that are locked on a follower could not be changed by the log.
_LOCKS = Route(Target.LEADER, "its reads lock rows, since the session is SERIALIZABLE")
_PREVIOUS = Route(Target.PREVIOUS, "asks about the session's previous statement")
_EITHER = Route(Target.EITHER, "session settings hold on both connections")
# Pools send one when they take a connection back. A session that only reads needs no leader for it.
_ENDS_NOTHING = Route(Target.EITHER, "no transaction is open that it could end")


def route(statement: Statement, facts: RoutingFacts) -> Route:
    """Decide where a statement runs."""
    kind = statement.kind
    if kind is Kind.READ and facts.local_transaction:
        return _OWN
    if kind is Kind.READ or statement.read_only_start:
        if facts.next_transaction:
            return _NEXT
        if statement.read_only_start and facts.isolation == SERIALIZABLE:
            return _LOCKS
        # Without autocommit a read begins a transaction that may go on to write. This one may not.
        if not facts.in_transaction and (facts.autocommit or statement.read_only_start):
            if not (
                int(facts.effects) & _PINNED
                or facts.system_schema
                or facts.foreign_syntax
                or facts.log_in
                or facts.profiles
            ):
                return _LOCAL
            return Route(Target.LEADER, _why_pinned(facts))
        return Route(Target.LEADER, "a transaction is open" if facts.in_transaction else "autocommit is off")
    if kind is Kind.DIAGNOSTICS:
        return _PREVIOUS
    if kind is Kind.SETTINGS:
        return _EITHER
    ends = statement.commit or statement.rollback
    if ends and facts.autocommit and not (facts.in_transaction or facts.next_transaction):
        return _ENDS_NOTHING
    return _LEADER


def _why_pinned(facts: RoutingFacts) -> str:
    if facts.effects & (Effect.TEMPORARY_TABLES | Effect.PERHAPS_TEMPORARY_TABLES):
        return "the session has, or may have, a temporary table"
    if facts.effects & Effect.TABLE_LOCKS:
        return "the session has locked tables"
    if facts.system_schema:
        return "the default schema is a system schema"
    return facts.foreign_syntax or facts.log_in or "the session profiles its statements"
