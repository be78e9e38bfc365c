"""These exceptions report failures of replication between a MariaDB server and the Raft log."""

from pathlib import Path

from wolfscale.errors import WolfScaleError
from wolfscale.mysql.binlog.gtid import Gtid


class ReplicationError(WolfScaleError):
    """Every error of replication between MariaDB and the Raft log derives from this class."""


class Diverged(ReplicationError):
    """A server has a transaction that the log does not have, and never will.

    Attributes:
        gtid: the transaction's GTID.
    """

    def __init__(self, gtid: Gtid, why: str) -> None:
        super().__init__(
            f"MariaDB has transaction {gtid}, which is not the cluster's: {why}. Its data must be replaced "
            "by a clone of a peer's"
        )
        self.gtid = gtid


class BinlogGap(ReplicationError):
    """The primary's binlog does not continue where the log ends.

    Attributes:
        after: the last transaction that the log has.
    """

    def __init__(self, after: Gtid | None, why: str) -> None:
        place = f"after {after}" if after is not None else "from its beginning"
        super().__init__(
            f"the primary's binlog does not continue {place} ({why}): the node must recover its MariaDB "
            "before it can lead"
        )
        self.after = after


class LeadershipLost(ReplicationError):
    """The leader's term is over, so the log accepts nothing more from this node's MariaDB.

    Attributes:
        term: the term in which the MariaDB was primary.
    """

    def __init__(self, term: int, why: str) -> None:
        super().__init__(
            f"this node is no longer the leader of term {term} ({why}): its MariaDB may hold unacknowledged "
            "commits, so the node kills and recovers it"
        )
        self.term = term


class DatabaseUnavailable(ReplicationError):
    """The node's MariaDB is down, hangs, or is in the wrong state for the request.

    Attributes:
        state: a description of what the server is doing instead.
    """

    def __init__(self, state: str) -> None:
        super().__init__(f"MariaDB is not available: {state}")
        self.state = state


class FragmentDamaged(ReplicationError):
    """A log entry is not a valid fragment of an event group; all nodes must run compatible versions."""


class Superseded(ReplicationError):
    """While this member was down, the cluster chose another member's data as a last resort."""

    def __init__(self) -> None:
        super().__init__(
            "while this member was away, the data of all members was in doubt, and the cluster continued "
            "with another member's: this member's data is made equal to that"
        )


class BeyondRepair(ReplicationError):
    """Comparing tables cannot make a server's data equal the cluster's, so it needs a clone."""


class WritebackLost(ReplicationError):
    """The disk lost writes to MariaDB's data directory, so none of the data can be trusted.

    The kernel reports the error once and drops the lost pages; later syncs succeed as if nothing had
    happened.

    Attributes:
        directory: MariaDB's data directory.
    """

    def __init__(self, directory: Path, why: str) -> None:
        super().__init__(
            f"the disk under {directory} failed to take MariaDB's writes ({why}), so its data will be "
            "replaced by a clone of a peer's: check the disk"
        )
        self.directory = directory
