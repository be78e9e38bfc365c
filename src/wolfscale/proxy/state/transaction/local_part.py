"""The local part of a split transaction knows its tables, and where its two snapshots lie.

Only its events, the methods `on_...`, change it:

    UNOPENED --on_opening--> OPENING --on_ceiling--> OPEN --on_closed--> CLOSED
        ^------on_closed-------'

Before the client has got a response, `on_restart` leads from any phase back to UNOPENED.
"""

from collections.abc import Set
from dataclasses import dataclass, field
from enum import Enum, auto

from wolfscale.mysql.changed_tables import TableName
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.rules.transaction_profile import TransactionProfile

_NO_TABLES: frozenset[TableName] = frozenset()


class LocalPhase(Enum):
    """These values say how far the transaction on the local server has come."""

    UNOPENED = auto()
    """The local server has no transaction, and all reads so far have run on the leader."""
    OPENING = auto()
    """The local transaction is beginning. The ceiling is not known yet."""
    OPEN = auto()
    """The local server may serve the tables that have not changed between the floor and the ceiling."""
    CLOSED = auto()
    """The local transaction has ended, and no other takes its place. Locks may still be deferred."""


_IN_TRANSACTION = (LocalPhase.OPEN, LocalPhase.OPENING)


@dataclass(slots=True, kw_only=True)
class LocalPart:
    """A local part belongs to a transaction that has run only read-only queries of InnoDB tables.

    Its tables are named as in its statements, since a change of the default schema ends the split.

    Attributes:
        reader: the connection for the local transaction.
        writer: the connection that has the leader's transaction.
        schema: the default schema.
        profile: the profile of the transaction's first read.
        is_repeatable: whether the isolation level is REPEATABLE READ, and not READ COMMITTED.
        floor: what the local server had applied before either snapshot, so that both include it.
        ceiling: a GTID sequence after which the snapshots include nothing; 0 until both are taken.
        equal: slots that are known to be the same in both snapshots; None until these are compared.
        demand: `LockDemand.number` before the leader told that sequence.
        has_snapshot: whether the leader is known to have taken its snapshot.
        phase: how far the local transaction has come.
        reads: the number of reads, on either server, whose responses the client has got.
        same: the tables that are the same in both snapshots; none in READ COMMITTED.
        locked: the tables whose metadata locks the leader's transaction holds.
        deferred: the tables that were read locally without such a lock.
        fresh: those of them that only the current read names.
        deferred_since: a GTID sequence up to which no DDL has changed the tables in `deferred`.
        is_overtaken: whether a statement may have used a table whose lock was deferred.
    """

    reader: BackendConnection
    writer: BackendConnection
    schema: str
    profile: TransactionProfile
    is_repeatable: bool
    floor: int
    ceiling: int = 0
    equal: Set[int] | None = None
    demand: int = 0
    has_snapshot: bool = False
    phase: LocalPhase = LocalPhase.UNOPENED
    reads: int = 0
    same: set[TableName] = field(default_factory=set)
    locked: set[TableName] = field(default_factory=set)
    deferred: set[TableName] = field(default_factory=set)
    fresh: Set[TableName] = _NO_TABLES
    deferred_since: int = 0
    is_overtaken: bool = False

    @property
    def is_open(self) -> bool:
        """Return whether the local transaction has begun, and has not ended."""
        return self.phase in _IN_TRANSACTION

    def qualified(self, table: TableName) -> TableName:
        """Return a table's name with its schema."""
        return table if table.schema else TableName(self.schema, table.name)

    def on_restart(self, floor: int) -> None:
        """Note that whatever either server has done for the first read is undone before its next step."""
        assert not self.reads
        self.phase, self.floor, self.ceiling, self.equal = LocalPhase.UNOPENED, floor, 0, None
        self.has_snapshot = self.is_overtaken = False
        self.on_unread()
        self.locked.clear()
        self.same.clear()

    def on_opening(self) -> None:
        """Note that the local transaction is about to begin, on a server that has applied the floor."""
        assert self.phase is LocalPhase.UNOPENED
        self.phase = LocalPhase.OPENING

    def on_ceiling(self, ceiling: int, *, demand: int) -> None:
        """Note the ceiling, which each read in READ COMMITTED renews, and the demand from before it."""
        assert self.is_open
        self.phase, self.ceiling, self.demand = LocalPhase.OPEN, ceiling, demand

    def on_compared(self, equal: Set[int]) -> None:
        """Note slots that no commit between the floor and the ceiling has changed."""
        self.equal = equal

    def on_locked(self, tables: Set[TableName], *, proves_snapshot: bool = False) -> None:
        """Note that a query on the leader has locked these tables, and perhaps taken the snapshot."""
        self.locked |= tables
        self.has_snapshot |= proves_snapshot

    def on_admitted(self, tables: Set[TableName]) -> None:
        """Note that a read of these tables may be local, which in REPEATABLE READ holds for later ones."""
        assert self.phase is LocalPhase.OPEN
        if self.is_repeatable:
            self.same |= tables

    def on_deferred(self, tables: Set[TableName]) -> None:
        """Note that a local read is about to use tables without their locks on the leader."""
        if not self.deferred:
            self.deferred_since = self.ceiling
        self.deferred |= tables
        self.fresh = tables

    def on_read(self) -> None:
        """Note that the client gets a read's response, so the locks of a local one stay deferred."""
        self.reads += 1
        self.fresh = _NO_TABLES

    def on_unread(self) -> None:
        """Forget the deferred locks of a read whose response the client has not got."""
        if self.fresh:
            self.deferred -= self.fresh
            self.same -= self.fresh
            self.fresh = _NO_TABLES

    def on_paid(self, tables: Set[TableName], *, is_overtaken: bool) -> None:
        """Note that deferred locks are taken, or never will be."""
        self.deferred -= tables
        self.locked |= tables
        self.is_overtaken |= is_overtaken

    def on_deadlock(self) -> None:
        """Note that a query of the proxy has met a deadlock, which ends the transaction and its locks."""
        self.is_overtaken = True

    def on_closed(self) -> None:
        """Note that the local transaction has ended."""
        self.phase = LocalPhase.CLOSED if self.ceiling else LocalPhase.UNOPENED
        self.same.clear()
