"""A split transaction is open on the leader, and reads from a second transaction on the local MariaDB."""

from dataclasses import dataclass, field

from wolfscale.mysql.changed_tables import TableName
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.cluster.snapshot_calls import SnapshotPair
from wolfscale.proxy.rules.statement import Statement
from wolfscale.proxy.rules.transaction_profile import TransactionProfile

SOON_SECONDS = 1.0
"""A table that a transaction reads later than this is not locked in advance for the next transaction."""


@dataclass(slots=True, kw_only=True)
class Split:
    """This record holds the state of a split transaction. Tables are named as in its statements.

    Attributes:
        reader: the connection that has the local transaction.
        writer: the connection that has the leader's transaction.
        profile: the profile of the first read's digest.
        began: when the first read arrived, by the monotonic clock.
        snapshots: the bounds of the two snapshots; None in READ COMMITTED.
        locked: the base tables whose metadata locks the leader's transaction holds.
        same: those of the locked tables that are the same in both snapshots.
        read_soon: the tables that the client read within `SOON_SECONDS`.
        gain: the statements that the leader was spared, less the cost of the split.
    """

    reader: BackendConnection
    writer: BackendConnection
    profile: TransactionProfile
    began: float
    snapshots: SnapshotPair | None = None
    locked: set[TableName] = field(default_factory=set)
    same: set[TableName] = field(default_factory=set)
    read_soon: set[TableName] = field(default_factory=set)
    gain: int = 0

    def note_read(self, read: Statement, connection: BackendConnection) -> None:
        """Record that a connection has been sent one of the client's reads."""
        self.gain += not connection.leader
        if read.reads and connection.used - self.began < SOON_SECONDS:
            self.read_soon |= read.reads
