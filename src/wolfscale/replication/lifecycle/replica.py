"""A replica is attached to the node's binlog server, and is watched by several tasks."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial

import trio

from wolfscale.common import logs
from wolfscale.common.tasks.changes import Changes
from wolfscale.common.tasks.timers import sleep_aligned
from wolfscale.errors import WolfScaleError
from wolfscale.replication.alters.follower_alters import FollowerAlters
from wolfscale.replication.errors import Superseded
from wolfscale.replication.lifecycle.condition import Condition
from wolfscale.replication.lifecycle.context import DatabaseContext
from wolfscale.replication.lifecycle.follower import Follower
from wolfscale.replication.lifecycle.replica_health import watch_responses
from wolfscale.replication.lifecycle.settings_keeper import SettingsKeeper
from wolfscale.replication.log.group_tables import statement_at
from wolfscale.replication.mariadb.lock_waits import lock_holders
from wolfscale.replication.mariadb.replica.applied import AppliedTracker
from wolfscale.replication.mariadb.settings import RESERVED_SERVER_ID
from wolfscale.replication.members.candidates import newest_lineage
from wolfscale.replication.members.notice import Soundness
from wolfscale.replication.members.steps import DatabaseState
from wolfscale.replication.recovery.checkpointer import Checkpointer, replica_position

log = logs.logger("wolfscale.replication.replica_role")

RETRY_SECONDS = 1.0
LOCKS_SECONDS = 2.0
"""A lagging replica that has applied nothing for this long is checked for lock waits."""


class Replica:
    """The lifecycle uses this object each time that it makes the server a replica."""

    def __init__(self, context: DatabaseContext, condition: Condition, settings: SettingsKeeper) -> None:
        self.applied_changes = Changes()
        """The notifier fires when the replica has applied more groups."""
        self._context = context
        self._condition = condition
        self._settings = settings
        self._follower = Follower(context.for_follower())
        self.alters = FollowerAlters(
            context.cluster,
            context.database,
            context.binlog_server,
            context.binlog_server_login,
            self._may_alter,
        )
        """The follower runs the leader's long ALTER statements through this object."""
        context.binlog_server.gate.alters = self.alters

    def _may_alter(self) -> bool:
        is_sound = self._context.concerns.soundness is Soundness.SOUND
        has_indexes = self._follower.row_searches.has_indexes
        return self._condition.state is DatabaseState.REPLICA and is_sound and not has_indexes

    async def drop_used_indexes(self) -> None:
        """Drop the indexes that only this server has, which a primary must not show to DDL.

        Raises:
            ServerError, ConnectionLost: the server refused a step, or is gone.
        """
        await self._follower.row_searches.drop_used_indexes()

    async def attach(self) -> None:
        """Start replication from the binlog server at MariaDB's own position, and let clients read.

        Raises:
            ServerError, ConnectionLost: the server refused a step, or is gone.
        """
        await self._settings.apply()
        await self.start()
        self._condition.become(DatabaseState.REPLICA)

    async def start(self) -> None:
        """Start the server's replica threads.

        Raises:
            ServerError, ConnectionLost: the server refused a step, or is gone.
        """
        context, record = self._context, self._context.records.current
        context.binlog_server.gate.resumption = record.resumption if record.taken else None
        # The ranking uses a replica's very first status, so its position must be known by then.
        self._condition.tracker = await self._follower.new_tracker()
        await context.database.set_server_id(RESERVED_SERVER_ID + context.cluster.number)
        await self._follower.attach()

    @asynccontextmanager
    async def running(self, *, watch: bool = True, parallel: bool = True) -> AsyncIterator[AppliedTracker]:
        """Keep a replica's tasks running inside the context; see `ReplicaRole.running`."""
        context, condition = self._context, self._condition
        assert condition.tracker is not None, "`start` comes first"
        role = ReplicaRole(context, condition, condition.tracker, self._follower)
        context.barriers.checkpoint_by(role.checkpointer)
        condition.changes.notify()
        try:
            async with role.running(self.applied_changes, self.alters, watch=watch, parallel=parallel):
                yield role.tracker
        finally:
            context.barriers.checkpoint_by(None)


class ReplicaRole:
    """The replica role runs the tasks that accompany the server during one period as a replica.

    Attributes:
        tracker: follows the applied position.
        checkpointer: makes the applied groups durable.
    """

    def __init__(
        self,
        context: DatabaseContext,
        condition: Condition,
        tracker: AppliedTracker,
        follower: Follower,
    ) -> None:
        cluster, database = context.cluster, context.database
        self.tracker = tracker
        reader = replica_position(database, cluster.log.find_sequence)
        self.checkpointer = Checkpointer(
            database, context.records, context.ddl_marker, reader, partial(statement_at, cluster.log)
        )
        self._cluster = cluster
        self._records = context.records
        self._database = database
        self._committed = condition.committed
        self._lag = condition.lag
        self._held_up = context.held_up
        self._side_tasks = context.side_tasks
        self._follower = follower

    @asynccontextmanager
    async def running(
        self, applied: Changes, alters: FollowerAlters, *, watch: bool, parallel: bool
    ) -> AsyncIterator[None]:
        """Keep the replica's background tasks running inside the context.

        Args:
            applied: notified when the replica has applied more groups.
            alters: runs the leader's long ALTER statements, and may find that the server must be killed.
            watch: whether an error that stops the replica's threads ends the role.
            parallel: whether a backlog may be applied in parallel.

        Raises:
            ReplicaBroken, Superseded, DatabaseUnavailable, ServerError, ConnectionLost, OSError: a task
                failed; raised in an exception group.
        """
        async with (
            self._follower.running(self.tracker, watch=watch, parallel=parallel),
            trio.open_nursery() as nursery,
        ):
            nursery.start_soon(self.checkpointer.run)
            nursery.start_soon(self._forward, applied)
            self._side_tasks.start(
                nursery, "search for blocking locks", self._watch_locks, raises=(WolfScaleError, OSError)
            )
            self._side_tasks.start(
                nursery, "estimate of the backlog", self._lag.run, raises=(WolfScaleError, OSError)
            )
            nursery.start_soon(watch_responses, self._database)
            nursery.start_soon(alters.watch)
            if watch:
                nursery.start_soon(self._ask_for_vote)
                nursery.start_soon(self._watch_lineage)
            yield
            nursery.cancel_scope.cancel()

    async def _watch_locks(self) -> None:
        """Track which session's lock blocks the applier; usually it is a backup's, which is harmless."""
        try:
            while True:
                applied = self.tracker.applied_sequence
                await sleep_aligned(LOCKS_SECONDS)
                holders = None
                if self.tracker.applied_sequence == applied < self._committed.value:
                    applier = await self._database.replica.applier_connection_id()
                    backups = await self._database.binlog_server_lock.awaited_holders()
                    holders = backups or await lock_holders(self._database.query, applier)
                if holders is None:
                    self._held_up.end()
                else:
                    self._held_up.begin(holders, waited_seconds=LOCKS_SECONDS)
        finally:
            self._held_up.end()

    async def _forward(self, applied: Changes) -> None:
        with self.tracker.changes.calling(applied.notify):
            await trio.sleep_forever()

    async def _watch_lineage(self) -> None:
        while newest_lineage(self._cluster.peers()) <= self._records.current.lineage:
            await sleep_aligned(RETRY_SECONDS)
        raise Superseded

    async def _ask_for_vote(self) -> None:
        """Ask the leader to make this learner a voter once its data has caught up.

        While clients write, a replica is always some transactions behind. It therefore counts as caught up
        when it applies, within a second, everything that was committed when that second began.
        """
        refusals = logs.Repetition()
        with self._database.waits.on() as wait:
            while self._cluster.wants_vote and not self._cluster.is_voter:
                with trio.move_on_after(RETRY_SECONDS) as limit:
                    await self.tracker.wait_applied(self._committed.value)
                if limit.cancelled_caught:
                    continue
                try:
                    await self._cluster.report_ready()
                    return
                except WolfScaleError as error:
                    wait.say(f"the leader has not made it a voter: {error}")
                    if times := refusals.times(str(error)):
                        log.info("not a voter yet", reason=str(error), times=times)
                await trio.sleep(RETRY_SECONDS)
