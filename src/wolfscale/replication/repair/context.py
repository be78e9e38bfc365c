"""Conflicts and repairs work with these parts of the contexts in `lifecycle.context`."""

from collections.abc import Awaitable, Callable, Collection
from dataclasses import dataclass

from wolfscale.mysql.changed_tables import TableName
from wolfscale.replication.binlog_server.binlog_server import BinlogServer
from wolfscale.replication.comparison.findings import Findings
from wolfscale.replication.log.interface import ReplicatedLog
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.replica.replica_errors import Retries
from wolfscale.replication.members.cluster import Cluster
from wolfscale.replication.members.notice import Cause
from wolfscale.replication.recovery.node_record import RecordStore
from wolfscale.replication.repair.concerns import Concerns


@dataclass(frozen=True, slots=True, kw_only=True)
class ConflictContext:
    """These components take a server past a group that does not fit its data, with or without a cluster.

    Attributes:
        log: the log that the binlog server serves.
        report: records that a change with this GTID sequence number does not fit some tables, or any.
    """

    database: Database
    log: ReplicatedLog
    records: RecordStore
    binlog_server: BinlogServer
    report: Callable[[Cause, Collection[TableName] | None, int], Awaitable[None]]


@dataclass(frozen=True, slots=True, kw_only=True)
class RepairContext:
    """A member checks and repairs its data with these components.

    Attributes:
        cluster: the node and its peers.
        database: the MariaDB server.
        records: the node's durable record of the server's data.
        binlog_server: the node's binlog server, from which MariaDB replicates.
        retries: restarts the replica threads after transient errors.
        findings: what the comparisons of the members' data have found.
        concerns: what this member has seen against its own data.
    """

    cluster: Cluster
    database: Database
    records: RecordStore
    binlog_server: BinlogServer
    retries: Retries
    findings: Findings
    concerns: Concerns

    def for_conflicts(self) -> ConflictContext:
        """Return the components that take this member's server past a group of the node's log."""
        return ConflictContext(
            database=self.database,
            log=self.cluster.log,
            records=self.records,
            binlog_server=self.binlog_server,
            report=self.concerns.add,
        )
