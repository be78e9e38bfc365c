"""The local part of a split transaction knows its tables, and where its two snapshots lie."""

from collections.abc import Set
from dataclasses import dataclass, field

from wolfscale.mysql.changed_tables import TableName
from wolfscale.proxy.backend.connection import BackendConnection

NO_TABLES: frozenset[TableName] = frozenset()


@dataclass(slots=True, kw_only=True)
class LocalPart:
    """A local part belongs to a transaction that has run only plain reads of InnoDB tables.

    Its tables are named as in its statements, since a change of the default schema ends the split.

    Attributes:
        reader: the connection for the local transaction.
        writer: the connection that has the leader's transaction.
        schema: the default schema.
        is_repeatable: whether the isolation level is REPEATABLE READ, and not READ COMMITTED.
        floor: a GTID sequence that both snapshots include, or will.
        ceiling: a GTID sequence after which the snapshots include nothing; 0 until both are taken.
        demand: `LockDemand.number` before the leader told that sequence.
        has_snapshot: whether the leader is known to have taken its snapshot.
        is_open: whether the local transaction has begun, and has not ended.
        same: the tables that are the same in both snapshots; none in READ COMMITTED.
        locked: the tables whose metadata locks the leader's transaction holds.
        owed: the tables that were read locally without such a lock.
        fresh: those of them that only the current read names.
        owed_since: a GTID sequence up to which no DDL has changed the owed tables.
        is_overtaken: whether a statement may have used a table whose lock was owed.
    """

    reader: BackendConnection
    writer: BackendConnection
    schema: str
    is_repeatable: bool
    floor: int
    ceiling: int = 0
    demand: int = 0
    has_snapshot: bool = False
    is_open: bool = False
    same: set[TableName] = field(default_factory=set)
    locked: set[TableName] = field(default_factory=set)
    owed: set[TableName] = field(default_factory=set)
    fresh: Set[TableName] = NO_TABLES
    owed_since: int = 0
    is_overtaken: bool = False

    def qualified(self, table: TableName) -> TableName:
        """Return a table's name with its schema."""
        return table if table.schema else TableName(self.schema, table.name)

    def on_owed(self, tables: Set[TableName]) -> None:
        """Note that a local read is about to use tables without their locks on the leader."""
        if not self.owed:
            self.owed_since = self.ceiling
        self.owed |= tables
        self.fresh = tables

    def on_unread(self) -> None:
        """Forget the debts of a read whose response the client has not got."""
        if self.fresh:
            self.owed -= self.fresh
            self.same -= self.fresh
            self.fresh = NO_TABLES

    def on_paid(self, tables: Set[TableName], *, is_overtaken: bool) -> None:
        """Note that owed locks are taken, or never will be."""
        self.owed -= tables
        self.locked |= tables
        self.is_overtaken |= is_overtaken

    def on_closed(self) -> None:
        """Note that the local transaction has ended."""
        self.is_open = False
        self.same.clear()
