"""One task owns the node's MariaDB, and takes the steps that `members.steps` decides on.

Each role has one way in and one way out. Every server boots through recovery as a replica, and `promotion`
makes the leader's server primary. A primary whose term has ended is killed and recovered; a primary that is
asked in time is drained instead. The tasks of a role run in a nursery that ends with the role.
"""

from collections.abc import Awaitable, Callable

import trio

from wolfscale.common import logs
from wolfscale.common.orders.throttled_sessions import ThrottledSessions
from wolfscale.common.tasks.changes import Changes
from wolfscale.common.tasks.side_tasks import SideTasks
from wolfscale.errors import InvariantError, WolfScaleError
from wolfscale.replication.alters.open_alters import OpenAlters
from wolfscale.replication.alters.schema_changes import SchemaChanges
from wolfscale.replication.binlog_server.barriers import BinlogServerBarriers
from wolfscale.replication.binlog_server.binlog_server import BinlogServer
from wolfscale.replication.comparison.arbiter import Arbiter
from wolfscale.replication.comparison.findings import Findings
from wolfscale.replication.comparison.panel import Panels
from wolfscale.replication.comparison.remote import serve_reader
from wolfscale.replication.comparison.verifier import Verifier
from wolfscale.replication.lifecycle.clone_need import Cloning
from wolfscale.replication.lifecycle.clone_step import CloneStep
from wolfscale.replication.lifecycle.condition import DEPOSED, Condition
from wolfscale.replication.lifecycle.context import DatabaseContext
from wolfscale.replication.lifecycle.event_keeper import EventKeeper
from wolfscale.replication.lifecycle.failures import FailureHandler
from wolfscale.replication.lifecycle.fencing import fence
from wolfscale.replication.lifecycle.first_database import Application
from wolfscale.replication.lifecycle.global_settings import GlobalSettings
from wolfscale.replication.lifecycle.last_resort_step import LastResortStep
from wolfscale.replication.lifecycle.leader_choice import LeaderChoice
from wolfscale.replication.lifecycle.leadership_transfer import LeadershipTransfer
from wolfscale.replication.lifecycle.log_need import LogNeed
from wolfscale.replication.lifecycle.long_work import LongWork
from wolfscale.replication.lifecycle.primary_step import PrimaryStep
from wolfscale.replication.lifecycle.promotion import no_uploads
from wolfscale.replication.lifecycle.recovery_step import RecoveryStep
from wolfscale.replication.lifecycle.repair_step import RepairStep
from wolfscale.replication.lifecycle.replica import Replica
from wolfscale.replication.lifecycle.settings_keeper import SettingsKeeper
from wolfscale.replication.lifecycle.statistics import LifecycleStatistics
from wolfscale.replication.lifecycle.tuning import Tuning
from wolfscale.replication.lifecycle.version_rules import VersionRules
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.held_up import HeldUp
from wolfscale.replication.mariadb.replica.replica_errors import Retries
from wolfscale.replication.mariadb.server.process import Account
from wolfscale.replication.members.cluster import Cluster
from wolfscale.replication.members.notice import MemberNotice, Soundness
from wolfscale.replication.members.steps import DatabaseState, Situation, Step, next_step
from wolfscale.replication.recovery.boot import stop_in_order
from wolfscale.replication.recovery.decision import Position
from wolfscale.replication.recovery.durable_ddl_marker import DurableDdlMarker
from wolfscale.replication.recovery.marked_sessions import MarkedSessions
from wolfscale.replication.recovery.node_record import RecordStore
from wolfscale.replication.repair.concerns import Concerns
from wolfscale.replication.repair.corruption import CorruptionChecks
from wolfscale.replication.repair.lost_rows import EmptiedTables

log = logs.logger("wolfscale.replication.lifecycle")

RETRY_SECONDS = 1.0


class StepChoice:
    """The lifecycle collects the current state here, so that `next_step` can choose its next step."""

    def __init__(
        self,
        cluster: Cluster,
        condition: Condition,
        versions: VersionRules,
        transfer: LeadershipTransfer,
        repair: RepairStep,
    ) -> None:
        self._cluster = cluster
        self._condition = condition
        self._versions = versions
        self._transfer = transfer
        self._repair = repair

    def next(self) -> Step:
        """Return the lifecycle's step for the current state."""
        return next_step(self._situation())

    async def wait_for_another(self) -> None:
        """Wait until the state calls for a different lifecycle step."""
        current = self.next()
        async with trio.open_nursery() as nursery:
            for changes in (self._cluster.changes, self._condition.changes):
                nursery.start_soon(self._cancel_at_another, current, changes, nursery.cancel_scope)

    async def pause(self, seconds: float) -> None:
        """Wait for a number of seconds, or until another lifecycle step is due."""
        with trio.move_on_after(seconds):
            await self.wait_for_another()

    async def _cancel_at_another(self, current: Step, changes: Changes, scope: trio.CancelScope) -> None:
        await changes.wait_until(lambda: self.next() is not current)
        scope.cancel()

    def _situation(self) -> Situation:
        cluster, condition = self._cluster, self._condition
        return Situation(
            state=condition.state,
            is_leader=cluster.is_leader,
            term=cluster.term,
            term_start_committed=cluster.term_start_committed,
            primary_term=condition.primary_term,
            stepping_down=self._transfer.planned,
            outdated=condition.state is DatabaseState.REPLICA and self._versions.outdated,
            repair_due=self._repair.is_due,
            repairable=condition.doubt is not None and self._versions.donor() is not None,
        )


class Lifecycle:
    """The lifecycle runs one member's database for as long as the node runs.

    One task calls `run`; everything else may be read or called from any task of the same event loop.
    """

    def __init__(
        self,
        *,
        cluster: Cluster,
        database: Database,
        records: RecordStore,
        binlog_server: BinlogServer,
        binlog_server_login: Account,
        ddl_marker: DurableDdlMarker,
        application: Application,
        probe_seconds: float,
        side_tasks: SideTasks,
        bootstraps: Callable[[], bool],
        tuning: Callable[[], Tuning] = Tuning,
        is_full: Callable[[], bool] = lambda: False,
    ) -> None:
        self.statistics = LifecycleStatistics()
        """The statistics count recoveries, promotions and clones since the node started."""
        self.marked_sessions = MarkedSessions(database, ddl_marker)
        """The marked sessions track the non-transactional statements that are running on this primary."""
        self.non_transactional_captured = Changes()
        """This notifier fires for each non-transactional group of the primary, before it is acknowledged."""
        self.settings = GlobalSettings(database, self.marked_sessions)
        """The settings are the global variables that clients have set for the cluster."""
        self.binlog_server_barriers = BinlogServerBarriers(database.data_directory)
        """The binlog server waits at these barriers before it sends certain groups."""
        self.count_uploads: Callable[[], Awaitable[int]] = no_uploads
        """The callback counts the long commands that proxies are forwarding; a drain lets them finish."""
        self.before_writable: Callable[[], Awaitable[None]] = trio.lowlevel.checkpoint
        """A new primary awaits this callback when it has all data, and before it announces itself."""
        self.wait_for_replays: Callable[[], Awaitable[None]] = trio.lowlevel.checkpoint
        """A new primary awaits this callback when it has announced itself, and then opens its barrier."""
        self.record_file = records.path
        """A clone reads the node record from this file."""
        self.binlog_server = binlog_server
        """The node tells the binlog server how soon its readers need each commit."""
        self.findings = findings = Findings(cluster, records.directory)
        """The findings hold the verdicts on the objects that differ between members."""
        self.concerns = Concerns(cluster, records, findings)
        """The concerns are what this member has seen against its own data."""
        panels = Panels(
            cluster=cluster,
            database=database,
            binlog_server=binlog_server,
            findings=findings,
            is_primary=lambda: self.writable,
        )
        self._arbiter = Arbiter(cluster, findings, panels)
        self.verifier = Verifier(panels, lambda: tuning().background)
        """The verifier compares the members' data while this server is the primary."""
        self._cluster = cluster
        self._database = database
        self._context = context = DatabaseContext(
            cluster=cluster,
            database=database,
            records=records,
            binlog_server=binlog_server,
            binlog_server_login=binlog_server_login,
            barriers=self.binlog_server_barriers,
            ddl_marker=ddl_marker,
            marked_sessions=self.marked_sessions,
            open_alters=OpenAlters(),
            non_transactional_captured=self.non_transactional_captured,
            emptied_tables=EmptiedTables(database, self.marked_sessions),
            settings=self.settings,
            application=application,
            side_tasks=side_tasks,
            statistics=self.statistics,
            held_up=HeldUp(),
            schema_changes=SchemaChanges(database.query, self._may_change_schema),
            retries=Retries(database),
            findings=findings,
            concerns=self.concerns,
            probe_seconds=probe_seconds,
            tuning=tuning,
            is_full=is_full,
        )
        self._versions = versions = VersionRules(cluster, database, binlog_server)
        clone_need = Cloning(context)
        self._condition = condition = Condition(context, versions, clone_need)
        self.changes = condition.changes
        """The notifier fires when the state, writability or applied position changes."""
        self._settings_keeper = settings = SettingsKeeper(self.settings, versions, condition)
        self.corruption = CorruptionChecks(context, lambda: self.applied_sequence if self.serving else None)
        """The checks take the errors by which this server has called a table corrupt."""
        self.log_need = LogNeed(context, condition)
        """The purge of the log asks here whether this server can do without entries."""
        self._transfer = condition.transfer
        self.long_work = LongWork(context, condition)
        """A switchover finds and ends the primary's long work through this object."""
        self._leader_choice = LeaderChoice(context, condition, versions, self._transfer)
        self._failures = FailureHandler(context, condition, versions)
        self._replica = Replica(context, condition, settings)
        self.applied_changes = self._replica.applied_changes
        """The notifier fires when this MariaDB has applied more groups."""
        self.repair = RepairStep(context, condition, self._replica, settings)
        """The repair step takes requests to make tables equal to the leader's."""
        self._choice = StepChoice(cluster, condition, versions, self._transfer, self.repair)
        self._recovery = RecoveryStep(context, condition, self._replica, bootstraps)
        self._clone = CloneStep(
            context,
            condition,
            need=clone_need,
            versions=versions,
            last_resort=LastResortStep(context, condition, self._replica, settings),
            pause=self._choice.pause,
        )
        self._primary = PrimaryStep(
            context,
            condition,
            versions=versions,
            replica=self._replica,
            settings=settings,
            transfer=self._transfer,
            wait_chosen=self._leader_choice.wait_chosen,
            count_uploads=self._count_uploads,
            before_writable=self._before_writable,
            wait_for_replays=self._wait_for_replays,
        )

    # State that other components read

    @property
    def state(self) -> DatabaseState:
        """Return the database's state as it is reported to peers."""
        return self._condition.reported_state

    @property
    def writable(self) -> bool:
        """Return whether this MariaDB is the primary of the current term and accepts writes."""
        return self._condition.writable

    @property
    def replayed_term(self) -> int | None:
        """Return the term whose transactions may take their locks again; None once the barrier is open."""
        return self._condition.replayed_term

    @property
    def server_versions(self) -> list[str]:
        """Return the known versions of the members' MariaDB servers."""
        return self._versions.known()[0]

    @property
    def ending(self) -> bool:
        """Return whether this primary accepts no new transactions, while it still runs statements."""
        return self._condition.ending

    @property
    def throttled(self) -> ThrottledSessions:
        """Return which sessions this primary makes wait for the followers."""
        return self._condition.throttled

    async def takes_statements_of(self, connection_id: int) -> bool:
        """Return whether a session may run any statement; during a drain, only an open transaction may."""
        if self.writable:
            return True
        demoting = self._condition.state is DatabaseState.DEMOTING
        return demoting and await self._database.sessions.is_in_transaction(connection_id)

    @property
    def serving(self) -> bool:
        """Return whether clients may use this MariaDB, if only for reads."""
        return self._condition.serving

    @property
    def is_trusted(self) -> bool:
        """Return whether clients' statements may be routed here: the data is sound, or the primary's."""
        return self.serving and (self.primary_term is not None or self.concerns.soundness is Soundness.SOUND)

    @property
    def is_contradicted(self) -> bool:
        """Return whether this member's changes do not fit a majority, which then cannot keep up with it."""
        return any(each.contradicted == self._cluster.name for each in self.findings.current.differing)

    @property
    def is_attended(self) -> bool:
        """Return whether an operator compares the data through this leader, or has named it to lead."""
        return self.verifier.is_attended or self._transfer.is_named

    def is_in_doubt(self) -> bool:
        """Return whether the data awaits a repair or a clone, although its server may be running."""
        if self.serving and not self.is_trusted:
            return True
        return self.state is DatabaseState.CLONE_NEEDED or self._context.records.current.taken

    @property
    def committed_sequence(self) -> int:
        """Return the GTID sequence number of the newest group that this node knows to be committed."""
        return self._condition.committed.value

    @property
    def applied_sequence(self) -> int:
        """Return the applied GTID sequence number, which on a primary is the committed one."""
        return self._condition.applied_sequence

    @property
    def server_version(self) -> str:
        """Return MariaDB's version, or an empty string if it is unknown."""
        return self._database.version

    @property
    def primary_term(self) -> int | None:
        """Return the term in which this MariaDB is primary, or None if it is not primary."""
        return self._condition.primary_term

    @property
    def events(self) -> EventKeeper | None:
        """Return the keeper of the scheduled events, or None if this MariaDB is not primary."""
        return self._condition.events

    @property
    def stepping_down(self) -> bool:
        """Return whether a planned leadership transfer has begun and has neither succeeded nor failed."""
        return self._transfer.planned

    def notice(self) -> MemberNotice:
        """Build the database status that this member reports to its peers."""
        return self._condition.notice()

    def notify_peers(self) -> None:
        """Send this member's status to the peers now, instead of within the next second."""
        self._cluster.publish(self.notice())

    def report_checkpoint(self) -> None:
        """Notify the peers of a non-transactional group's checkpoint, if the leader's throttler needs it."""
        self._condition.report_checkpoint()

    # Requests from other components

    def retire(self) -> None:
        """Notify the peers that this member is about to stop, so that none transfers leadership to it."""
        self._condition.retiring = True
        self.notify_peers()

    def step_down(self, successor: str | None = None, *, reason: str = "") -> None:
        """Begin a switchover: drain the primary, make it a replica, and transfer leadership.

        If no member takes the leadership, this member's server becomes primary again.

        Args:
            successor: the id of the member that should lead; None for the best-placed member.
            reason: why, for the history of leaders.
        """
        self._transfer.plan(successor, reason)

    async def interrupt(self, connection_id: int, *, connection: bool) -> bool:
        """Interrupt a client's statement, or end its connection; see `ClientSessions.interrupt`."""
        return await self._database.sessions.interrupt(connection_id, connection=connection)

    async def threads(self) -> tuple[tuple[str, ...], list[list[str | None]]]:
        """Return the server's process list without the node's sessions; see `ClientSessions.threads`."""
        return await self._database.sessions.threads()

    async def is_applying_blocked(self) -> bool:
        """Return whether a session's lock blocks the applier; see `ReplicaThreads.is_blocked`."""
        return await self._database.replica.is_blocked()

    async def serve_reader(self, stream: trio.abc.Stream, header: bytes) -> None:
        """Read this server for a peer's comparison or repair, until the stream ends."""
        await serve_reader(
            stream,
            header,
            cluster=self._cluster,
            database=self._database,
            binlog_server=self._context.binlog_server,
            state=lambda: self.state,
        )

    def _may_change_schema(self) -> bool:
        """Return whether the server may be running a schema change, of a client or of the log."""
        return (
            self.marked_sessions.count > 0
            or self._context.binlog_server.gate.in_use
            or self._replica.alters.is_running
        )

    async def _count_uploads(self) -> int:
        # The callback is looked up late, because the proxies start after this object is created.
        return await self.count_uploads()

    async def _before_writable(self) -> None:
        await self.before_writable()

    async def _wait_for_replays(self) -> None:
        await self.wait_for_replays()

    # The loop

    async def run(self) -> None:
        """Run the database's lifecycle until cancelled; the server is then left as it is for `stop`.

        Raises:
            InvariantError: WolfScale has a bug; the node must stop.
        """
        async with self._database.applier.running(self._replica.alters.stop), trio.open_nursery() as nursery:
            nursery.start_soon(self._leader_choice.run)
            nursery.start_soon(self._settings_keeper.run)
            nursery.start_soon(self.findings.run)
            nursery.start_soon(self.concerns.run)
            nursery.start_soon(self._arbiter.watch_conflicts)
            nursery.start_soon(self._replica.alters.run)
            nursery.start_soon(self._publish_news)
            nursery.start_soon(self._versions.watch, self._condition.publish)
            self._start_side_tasks(nursery)
            while True:
                step = self._choice.next()
                self.log_need.on_step(step)
                try:
                    await self._take(step)
                except* InvariantError:
                    raise
                except* (WolfScaleError, OSError) as group:
                    is_repeated = await self._failures.handle(step, group)
                    # A switchover that stayed planned would keep this node from both leading and yielding.
                    await self._transfer.run_without_server()
                    if is_repeated:
                        await self._choice.pause(RETRY_SECONDS)

    def _start_side_tasks(self, nursery: trio.Nursery) -> None:
        start, changes = self._context.side_tasks.start, self._context.schema_changes
        start(nursery, "check of corrupt tables", self.corruption.run)
        start(nursery, "comparison of the data", self.verifier.run, after_failure=self.verifier.abandon)
        start(nursery, "comparison of disputed tables", self._arbiter.examine_due)
        start(
            nursery,
            "progress of schema changes",
            lambda: changes.run(lambda: self.state),
            after_failure=changes.forget,
        )

    async def _publish_news(self) -> None:
        publish = self._condition.publish
        with (
            self.concerns.changes.calling(publish),
            self._context.open_alters.changes.calling(publish),
            self.binlog_server.demand.began.calling(self.notify_peers),
        ):
            while True:
                await self.findings.changes.wait()
                publish()

    async def _take(self, step: Step) -> None:
        match step:
            case Step.RECOVER:
                await self._recovery.run()
            case Step.CLONE:
                await self._clone.run()
            case Step.REPAIR:
                await self.repair.run()
            case Step.REPAIR_RECOVERED:
                await self.repair.run_on_recovered()
            case Step.PROMOTE:
                await self._primary.run()
            case Step.FENCE:
                await fence(self._context, self._condition, DEPOSED)
            case Step.WAIT if self._condition.state is DatabaseState.REPLICA:
                async with self._replica.running():
                    await self._choice.wait_for_another()
            case Step.WAIT:
                await self._choice.wait_for_another()

    async def stop(self) -> None:
        """Shut the database down; `run` must already have been cancelled.

        A replica is shut down cleanly, so that its next start needs no recovery. Any other server is killed,
        because a shutdown would commit the transactions that wait for an acknowledgement.
        """
        database, condition = self._database, self._condition
        if condition.primary_term is None and condition.state is DatabaseState.REPLICA:
            async with database.applier.running(self._replica.alters.stop):
                try:
                    await database.applier.detach()
                    position = await database.position()
                    index = self._cluster.log.find_sequence(position.sequence) if position else None
                    if await stop_in_order(
                        database, self._context.records, Position(gtid=position, index=index or 0)
                    ):
                        return
                except (WolfScaleError, OSError) as error:
                    log.warning(
                        "MariaDB could not be shut down cleanly, so the node kills it", reason=str(error)
                    )
        await database.kill()
