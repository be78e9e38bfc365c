"""The primary step makes the leader's server primary for as long as its term lasts."""

import math
from collections.abc import Awaitable, Callable

import trio

from wolfscale.common import logs
from wolfscale.replication.lifecycle.condition import Condition
from wolfscale.replication.lifecycle.context import DatabaseContext
from wolfscale.replication.lifecycle.fencing import fence
from wolfscale.replication.lifecycle.leadership_transfer import LeadershipTransfer
from wolfscale.replication.lifecycle.obstacles import ending_obstacles
from wolfscale.replication.lifecycle.primary import PrimaryRole
from wolfscale.replication.lifecycle.promotion import end_transactions
from wolfscale.replication.lifecycle.replica import Replica
from wolfscale.replication.lifecycle.replica_health import watch_process, watch_responses
from wolfscale.replication.lifecycle.settings_keeper import SettingsKeeper
from wolfscale.replication.lifecycle.version_rules import VersionRules
from wolfscale.replication.log.positions import newest_group
from wolfscale.replication.mariadb.replica.applied import AppliedTracker
from wolfscale.replication.members.ranking import best_successor
from wolfscale.replication.members.steps import DatabaseState
from wolfscale.replication.recovery.decision import Position

log = logs.logger("wolfscale.replication.lifecycle")

DRAIN_SECONDS = 15.0
"""A primary is fenced if it is not drained this long after the wait for its open transactions."""
BARRIER_SECONDS = 2.0
"""Other writes wait no longer than this for the replays, whose proxy may hang."""
SLOW_TRANSACTIONS_SECONDS, SLOW_DRAIN_SECONDS = 1.0, 5.0
"""A slow member waits only this long for transactions, and is fenced if the whole drain takes this long."""


class PrimaryStep:
    """The primary step promotes the server, and later drains it for a switchover or otherwise kills it."""

    def __init__(
        self,
        context: DatabaseContext,
        condition: Condition,
        *,
        versions: VersionRules,
        replica: Replica,
        settings: SettingsKeeper,
        transfer: LeadershipTransfer,
        wait_chosen: Callable[[], Awaitable[None]],
        count_uploads: Callable[[], Awaitable[int]],
        before_writable: Callable[[], Awaitable[None]],
        wait_for_replays: Callable[[], Awaitable[None]],
    ) -> None:
        """Set up the primary step without running it.

        Args:
            context: the database's shared context.
            condition: the database's current state.
            versions: knows whether the server is too old to apply the next group in the log.
            replica: makes the drained server a replica.
            settings: the keeper of the server's global variables.
            transfer: the planned leadership transfer, if any, and its target.
            wait_chosen: returns when no other member should lead in this member's place.
            count_uploads: returns the number of long commands that proxies are forwarding to the server.
            before_writable: is awaited near the end of a promotion, when the server has all data.
            wait_for_replays: returns when the proxies have replayed their open transactions.
        """
        self._context = context
        self._condition = condition
        self._versions = versions
        self._replica = replica
        self._settings = settings
        self._transfer = transfer
        self._wait_chosen = wait_chosen
        self._count_uploads = count_uploads
        self._before_writable = before_writable
        self._wait_for_replays = wait_for_replays

    async def run(self) -> None:
        """Run the server as primary until the term ends, an error occurs or a switchover is requested.

        Raises:
            WolfScaleError, OSError: the server refused a step or is gone; usually raised in an exception
                group.
        """
        context, condition = self._context, self._condition
        role = PrimaryRole(context, context.cluster.term, condition.note_throttled, condition.publish)
        condition.events, condition.primary_ended_at = role.events, math.inf
        stepped_down = trio.current_time()
        drained: Position | None = None
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._cancel_at_end_of_term, role.term, nursery.cancel_scope)
                nursery.start_soon(watch_process, context.database)
                nursery.start_soon(self._cancel_when_outdated, nursery.cancel_scope)
                await self._promote(role, nursery)
                await self._open_barrier()
                nursery.start_soon(role.events.start)
                await condition.changes.wait_until(lambda: self._transfer.planned)
                stepped_down = trio.current_time()
                if context.cluster.own.notice.slowness.cause and best_successor(context.cluster.peers()):
                    with trio.move_on_after(SLOW_DRAIN_SECONDS):
                        drained = await self._drain(role, SLOW_TRANSACTIONS_SECONDS)
                    # Each step takes a slow member long, so it becomes a replica only after the transfer.
                    self._transfer.begin_now()
                else:
                    drained = await self._drain(role, math.inf)
                nursery.cancel_scope.cancel()
        finally:
            condition.writable_term, condition.replayed_term, condition.ending = 0, None, False
            condition.events = None
            context.barriers.checkpoint_by(None)
            context.marked_sessions.forget_all()
            condition.changes.notify()
        if drained is not None:
            await self._become_replica(role, drained, stepped_down)
        elif condition.primary_term is not None:
            await fence(context, condition, "it no longer works as the primary")
            await self._transfer.run_without_server()

    async def _promote(self, role: PrimaryRole, nursery: trio.Nursery) -> None:
        context, condition = self._context, self._condition
        started = trio.current_time()
        caught_up = trio.Event()
        async with ending_obstacles(context.database, caught_up.is_set):
            async with self._replica.running() as tracker:
                former_term = await self._apply_everything(tracker)
                caught_up.set()
                await self._replica.drop_used_indexes()
                await self._wait_chosen()
                # From here on leadership is not transferred, since that would cost a recovery.
                condition.primary_term = role.term
                condition.become(DatabaseState.PROMOTING)
            async with trio.open_nursery() as watching:
                watching.start_soon(watch_responses, context.database)
                with context.database.waits.on(
                    "its first commit waits for a majority, or for a session's lock"
                ):
                    await context.database.applier.detach()
                    await role.promote(nursery)
                watching.cancel_scope.cancel()
        await self._settings.apply()
        await self._before_writable()
        context.barriers.checkpoint_by(role.checkpointer)
        # Health checks pass once the server is writable, and a client may then log in at once.
        with context.database.waits.on("the configured database and account are being created"):
            await role.create_missing()
        condition.writable_term, condition.replayed_term = role.term, former_term
        condition.become(DatabaseState.PRIMARY)
        seconds = round(trio.current_time() - started, 3)
        context.statistics.promotions += 1
        context.statistics.promotion_seconds += seconds
        log.info("MariaDB is primary", term=role.term, seconds=seconds)

    async def _open_barrier(self) -> None:
        """Let the proxies replay their open transactions, and then admit all writes."""
        condition, started = self._condition, trio.current_time()
        if condition.replayed_term is not None:
            with trio.move_on_after(BARRIER_SECONDS) as scope:
                await self._wait_for_replays()
            log.info(
                "stopped waiting for replays" if scope.cancelled_caught else "no replay is left to wait for",
                seconds=round(trio.current_time() - started, 3),
            )
            condition.replayed_term = None
            condition.publish()

    async def _apply_everything(self, tracker: AppliedTracker) -> int | None:
        """Wait until the replica has applied every committed group; no new one can arrive in this term.

        Returns:
            The last term that had a primary, since each commits a row before it takes writes; None if the log
            does not show one.
        """
        database, committed_log = self._context.database, self._context.cluster.log
        # A backup may have stopped the SQL thread (`mariadb-backup --safe-slave-backup`).
        await database.applier.start()
        newest = newest_group(committed_log, committed_log.commit_index)
        if newest is None:
            return None
        with database.waits.on("it is applying the committed log before it accepts writes"):
            await tracker.wait_applied(newest[0].sequence)
        return newest[0].server_id

    async def _drain(self, role: PrimaryRole, transaction_seconds: float) -> Position | None:
        """Stop the writes, and return the primary's final position, or None if that takes too long."""
        condition = self._condition
        role.end_flow_control()
        condition.ending = True
        condition.publish()
        overdue = await end_transactions(self._context.database, transaction_seconds)
        condition.writable_term, condition.ending = 0, False
        condition.become(DatabaseState.DEMOTING)
        with trio.move_on_after(DRAIN_SECONDS):
            return await role.drain(self._count_uploads, overdue)
        return None

    async def _become_replica(self, role: PrimaryRole, drained: Position, stepped_down: float) -> None:
        """Make a drained primary a replica again, and transfer leadership."""
        await role.end(drained)
        self._condition.primary_term = None
        await self._replica.attach()
        seconds = round(trio.current_time() - stepped_down, 3)
        self._context.statistics.demotions_planned += 1
        log.info(
            "MariaDB is no longer primary: it has stepped down as planned", term=role.term, seconds=seconds
        )
        async with self._replica.running():
            await self._transfer.wait_caught_up(self._condition.committed.value)
            await self._transfer.run()

    async def _cancel_at_end_of_term(self, term: int, scope: trio.CancelScope) -> None:
        cluster = self._context.cluster
        try:
            await cluster.changes.wait_until(lambda: not cluster.is_leader or cluster.term != term)
            scope.cancel()
        finally:
            # The failure of any task ends this one at once, while others may wait for a disk that hangs.
            self._condition.primary_ended_at = trio.current_time()

    async def _cancel_when_outdated(self, scope: trio.CancelScope) -> None:
        await self._context.binlog_server.changes.wait_until(lambda: self._versions.outdated)
        scope.cancel()
