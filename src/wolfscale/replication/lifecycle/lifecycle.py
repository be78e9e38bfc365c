"""The one task that owns the MariaDB beside a node: it takes the steps that `members.steps` decides on.

One way in, one way out: every server boots through recovery as a replica; a leader's becomes primary by
`promotion`; a primary whose term ended is killed and recovered, or, when asked in time, drained. Tasks
that belong to a role live in a nursery that ends with the role.
"""

import math
from collections.abc import Awaitable, Callable

import trio

from wolfscale import logs
from wolfscale.changes import Changes
from wolfscale.errors import InvariantError, WolfScaleError
from wolfscale.replication.feed.barriers import FeedBarriers
from wolfscale.replication.feed.feed import Feed
from wolfscale.replication.lifecycle.clone_need import Cloning
from wolfscale.replication.lifecycle.clone_step import CloneStep
from wolfscale.replication.lifecycle.condition import Condition
from wolfscale.replication.lifecycle.context import DatabaseContext
from wolfscale.replication.lifecycle.ddl_throttle import DdlThrottle
from wolfscale.replication.lifecycle.failures import FailureHandler
from wolfscale.replication.lifecycle.fencing import fence
from wolfscale.replication.lifecycle.first_database import Application
from wolfscale.replication.lifecycle.global_settings import GlobalSettings
from wolfscale.replication.lifecycle.leader_choice import LeaderChoice
from wolfscale.replication.lifecycle.leadership_transfer import LeadershipTransfer
from wolfscale.replication.lifecycle.lost_rows import EmptiedTables
from wolfscale.replication.lifecycle.primary_step import PrimaryStep
from wolfscale.replication.lifecycle.promotion import no_uploads
from wolfscale.replication.lifecycle.recovery_step import RecoveryStep
from wolfscale.replication.lifecycle.replica import Replica
from wolfscale.replication.lifecycle.settings_keeper import SettingsKeeper
from wolfscale.replication.lifecycle.statistics import LifecycleStatistics
from wolfscale.replication.lifecycle.version_rules import VersionRules
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.held_up import HeldUp
from wolfscale.replication.mariadb.process import Account
from wolfscale.replication.members.cluster import Cluster
from wolfscale.replication.members.notice import MemberNotice
from wolfscale.replication.members.steps import DatabaseState, Situation, Step, next_step
from wolfscale.replication.recovery.boot import stop_in_order
from wolfscale.replication.recovery.decision import Position
from wolfscale.replication.recovery.durable_intent_mark import DurableIntentMark
from wolfscale.replication.recovery.node_record import RecordStore
from wolfscale.replication.recovery.open_intents import OpenIntents

log = logs.logger("wolfscale.replication.lifecycle")

RETRY_SECONDS = 1.0


class StepChoice:
    """Gathers the situation for `next_step`."""

    def __init__(
        self, cluster: Cluster, condition: Condition, versions: VersionRules, hand_over: LeadershipTransfer
    ) -> None:
        self._cluster = cluster
        self._condition = condition
        self._versions = versions
        self._hand_over = hand_over

    def next(self) -> Step:
        """The step for the present situation."""
        return next_step(self._situation())

    async def wait_for_another(self) -> None:
        """Wait while the situation asks for the same step as now."""
        current = self.next()
        async with trio.open_nursery() as nursery:
            for changes in (self._cluster.changes, self._condition.changes):
                nursery.start_soon(self._cancel_at_another, current, changes, nursery.cancel_scope)

    async def pause(self, seconds: float) -> None:
        """Wait a while, or until another step is due."""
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
            tenure=condition.tenure,
            stepping_down=self._hand_over.planned,
            outdated=condition.state is DatabaseState.REPLICA and self._versions.outdated,
        )


class Lifecycle:
    """Runs the database of one member for as long as the node runs.

    One task calls `run`; everything else may be read or called from any task of the same event loop.
    """

    def __init__(
        self,
        *,
        cluster: Cluster,
        database: Database,
        records: RecordStore,
        feed: Feed,
        feed_login: Account,
        intent_mark: DurableIntentMark,
        application: Application,
        probe_seconds: float,
        founds: Callable[[], bool],
        max_lag_seconds: float = math.inf,
    ) -> None:
        self.statistics = LifecycleStatistics()
        """What happened since the node's start."""
        self.open_intents = OpenIntents(database, intent_mark)
        """What runs on this primary and is no plain transaction."""
        self.definitions = DdlThrottle(cluster.peers)
        """Has them wait for the followers."""
        self.settings = GlobalSettings(database, self.open_intents)
        """Global variables that clients have set for the cluster."""
        self.feed_barriers = FeedBarriers(database.data_directory)
        """What the feed has to wait for."""
        self.count_uploads: Callable[[], Awaitable[int]] = no_uploads
        """How many long commands proxies are passing on to this primary; a planned demotion lets them end."""
        self.feed_demand = feed.demand
        """To be renewed while somebody may notice how far this MariaDB is."""
        self.applied_demand = feed.applied_demand
        """To be renewed by who waits until it has applied something: only then is it asked at once."""
        self._cluster = cluster
        self._database = database
        self._context = context = DatabaseContext(
            cluster=cluster,
            database=database,
            records=records,
            feed=feed,
            feed_login=feed_login,
            barriers=self.feed_barriers,
            intent_mark=intent_mark,
            intents=self.open_intents,
            definitions=self.definitions,
            emptied_tables=EmptiedTables(database, self.open_intents),
            settings=self.settings,
            application=application,
            statistics=self.statistics,
            applied_demand=self.applied_demand,
            held_up=HeldUp(),
            probe_seconds=probe_seconds,
            max_lag_seconds=max_lag_seconds,
        )
        self._versions = versions = VersionRules(cluster, database, feed)
        clone_need = Cloning(context)
        self._condition = condition = Condition(context, versions, clone_need)
        self.changes = condition.changes
        """Notified when the state, writability or what is applied moves."""
        self._settings_keeper = settings = SettingsKeeper(self.settings, versions, condition)
        self._hand_over = LeadershipTransfer(cluster, condition.changes)
        self._choice = StepChoice(cluster, condition, versions, self._hand_over)
        self._leader_choice = LeaderChoice(context, condition, versions, self._hand_over)
        self._failures = FailureHandler(context, condition, versions)
        self._replica = Replica(context, condition, settings)
        self.applied_changes = self._replica.applied_changes
        """Notified when this MariaDB has applied more."""
        self._recovery = RecoveryStep(context, condition, self._replica, founds)
        self._clone = CloneStep(
            context,
            condition,
            need=clone_need,
            versions=versions,
            replica=self._replica,
            settings=settings,
            pause=self._choice.pause,
        )
        self._primary = PrimaryStep(
            context,
            condition,
            versions=versions,
            replica=self._replica,
            settings=settings,
            hand_over=self._hand_over,
            wait_chosen=self._leader_choice.wait_chosen,
            count_uploads=self._count_uploads,
        )

    # What others see

    @property
    def state(self) -> DatabaseState:
        """What the database is doing."""
        return self._condition.reported_state

    @property
    def writable(self) -> bool:
        """Whether this MariaDB takes writes: caught up, capturing, and primary of the current term."""
        return self._condition.writable

    @property
    def ending(self) -> bool:
        """Whether no transaction shall begin on this primary, which takes statements for a moment yet."""
        return self._condition.ending

    async def takes_statements_of(self, connection_id: int) -> bool:
        """Whether a session may begin any statement: a primary that hands over lets open transactions end."""
        if self.writable:
            return True
        demoting = self._condition.state is DatabaseState.DEMOTING
        return demoting and await self._database.sessions.is_in_transaction(connection_id)

    @property
    def serving(self) -> bool:
        """Whether clients may use this MariaDB, if only for reads."""
        return self._condition.serving

    @property
    def committed_sequence(self) -> int:
        """GTID sequence of the newest group that this node knows to be committed."""
        return self._condition.committed.value

    @property
    def applied_sequence(self) -> int:
        """GTID sequence that this MariaDB has applied; a primary has what was committed."""
        return self._condition.applied_sequence

    @property
    def server_version(self) -> str:
        """MariaDB's version; empty when unknown."""
        return self._database.version

    @property
    def tenure(self) -> int | None:
        """The term of which this MariaDB is the primary; None: it is none."""
        return self._condition.tenure

    @property
    def stepping_down(self) -> bool:
        """Whether a planned hand-over is under way; false again when it has failed, too."""
        return self._hand_over.planned

    async def wait_visible(self, index: int) -> None:
        """Wait until reads on a primary see the log up to a committed index; other servers do not wait."""
        await self._primary.wait_visible(index)

    def notice(self) -> MemberNotice:
        """What this member reports of its database to its peers."""
        return self._condition.notice()

    def notify_peers(self) -> None:
        """Report it now, not within the next second."""
        self._cluster.publish(self.notice())

    # What others ask for

    def retire(self) -> None:
        """Tell the peers that this member is about to stop, so that nobody hands it the leadership."""
        self._condition.retiring = True
        self.notify_peers()

    def step_down(self, heir: str | None = None) -> None:
        """Begin a planned hand-over: drain the primary, become a replica, give leadership away.

        When nobody takes it, this member becomes primary again.

        Args:
            heir: the id of the member that is to lead; None: the one that is placed best.
        """
        self._hand_over.plan(heir)

    async def interrupt(self, connection_id: int, *, connection: bool) -> bool:
        """Interrupt a client's statement, or end its connection; see `ClientSessions.interrupt`."""
        return await self._database.sessions.interrupt(connection_id, connection=connection)

    async def threads(self) -> tuple[tuple[str, ...], list[list[str | None]]]:
        """What runs on the server beside what is the node's own; see `ClientSessions.threads`."""
        return await self._database.sessions.threads()

    async def is_applying_blocked(self) -> bool:
        """Whether a session's lock keeps the server from applying; see `ReplicaThreads.is_blocked`."""
        return await self._database.replica.is_blocked()

    async def _count_uploads(self) -> int:
        # Proxies come up after this object was made.
        return await self.count_uploads()

    # The loop

    async def run(self) -> None:
        """Own the database until cancelled; then it is left as it is, for `stop`.

        Raises:
            InvariantError: a bug of ours; the node must stop.
        """
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._leader_choice.run)
            nursery.start_soon(self._settings_keeper.run)
            nursery.start_soon(self._versions.watch, self._condition.publish)
            while True:
                step = self._choice.next()
                try:
                    await self._take(step)
                except* InvariantError:
                    raise
                except* (WolfScaleError, OSError) as group:
                    if await self._failures.handle(step, group):
                        await self._choice.pause(RETRY_SECONDS)

    async def _take(self, step: Step) -> None:
        match step:
            case Step.RECOVER:
                await self._recovery.run()
            case Step.CLONE:
                await self._clone.run()
            case Step.PROMOTE:
                await self._primary.run()
            case Step.FENCE:
                await fence(self._context, self._condition, "its term is over")
            case Step.WAIT if self._condition.state is DatabaseState.REPLICA:
                async with self._replica.running():
                    await self._choice.wait_for_another()
            case Step.WAIT:
                await self._choice.wait_for_another()

    async def stop(self) -> None:
        """End the database in good order; `run` must have been cancelled before.

        A replica is stopped so that its next start needs no recovery. Anything else is killed, since a
        shutdown commits what waits for its acknowledgement.
        """
        database, condition = self._database, self._condition
        if condition.tenure is None and condition.state is DatabaseState.REPLICA:
            try:
                await database.replica.stop()
                position = await database.position()
                index = self._cluster.log.find_sequence(position.sequence) if position else None
                await database.replica.reset()
                if await stop_in_order(
                    database, self._context.records, Position(gtid=position, index=index or 0)
                ):
                    return
            except (WolfScaleError, OSError) as error:
                log.warning("MariaDB could not be stopped in good order", reason=str(error))
        await database.kill()
