"""The steps and roles of a database's lifecycle share one context, of which a follower needs a part."""

from collections.abc import Callable
from dataclasses import dataclass

from wolfscale.common.tasks.changes import Changes
from wolfscale.common.tasks.side_tasks import SideTasks
from wolfscale.replication.alters.open_alters import OpenAlters
from wolfscale.replication.alters.schema_changes import SchemaChanges
from wolfscale.replication.binlog_server.barriers import BinlogServerBarriers
from wolfscale.replication.lifecycle.first_database import Application
from wolfscale.replication.lifecycle.global_settings import GlobalSettings
from wolfscale.replication.lifecycle.statistics import LifecycleStatistics
from wolfscale.replication.lifecycle.tuning import Tuning
from wolfscale.replication.mariadb.held_up import HeldUp
from wolfscale.replication.mariadb.replica.replica_errors import Retries
from wolfscale.replication.mariadb.server.process import Account
from wolfscale.replication.recovery.durable_ddl_marker import DurableDdlMarker
from wolfscale.replication.recovery.marked_sessions import MarkedSessions
from wolfscale.replication.repair.context import ConflictContext, RepairContext
from wolfscale.replication.repair.lost_rows import EmptiedTables


@dataclass(frozen=True, slots=True, kw_only=True)
class FollowerContext(ConflictContext):
    """A follower works with these components, which `DatabaseContext` and its base describe."""

    binlog_server_login: Account
    barriers: BinlogServerBarriers
    settings: GlobalSettings
    retries: Retries


@dataclass(frozen=True, slots=True, kw_only=True)
class DatabaseContext(RepairContext):
    """The context holds one member's database and the components that work with it.

    Attributes:
        binlog_server_login: the account with which MariaDB logs in to the binlog server.
        barriers: the conditions that the binlog server waits for before it sends certain groups.
        ddl_marker: the DDL-in-progress marker on disk.
        marked_sessions: the sessions for which that marker is set.
        open_alters: the long ALTER statements that the primary is running.
        non_transactional_captured: the notifier for each non-transactional group, before it is acknowledged.
        emptied_tables: the MEMORY tables whose rows were lost when the server started.
        settings: global variables that clients have set for the cluster.
        application: the database and account that the primary creates if they do not exist.
        side_tasks: runs the tasks whose failure must not end the node.
        statistics: the lifecycle's counters.
        held_up: the session whose lock keeps the server from writing.
        schema_changes: the schema changes that the server is running.
        probe_seconds: the idle time after which a primary must show progress, and the timeout for doing so.
        tuning: returns the limits on the member's work.
        is_full: returns whether the member's machine is full.
    """

    binlog_server_login: Account
    barriers: BinlogServerBarriers
    ddl_marker: DurableDdlMarker
    marked_sessions: MarkedSessions
    open_alters: OpenAlters
    non_transactional_captured: Changes
    emptied_tables: EmptiedTables
    settings: GlobalSettings
    application: Application
    side_tasks: SideTasks
    statistics: LifecycleStatistics
    held_up: HeldUp
    schema_changes: SchemaChanges
    probe_seconds: float
    tuning: Callable[[], Tuning]
    is_full: Callable[[], bool]

    def for_follower(self) -> FollowerContext:
        """Return the components with which this member's server applies the node's log."""
        return FollowerContext(
            database=self.database,
            log=self.cluster.log,
            records=self.records,
            binlog_server=self.binlog_server,
            binlog_server_login=self.binlog_server_login,
            barriers=self.barriers,
            settings=self.settings,
            retries=self.retries,
            report=self.concerns.add,
        )
