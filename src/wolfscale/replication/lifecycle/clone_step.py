"""The step that replaces data that is of no use, or goes on with it where nobody has better."""

import functools
from collections.abc import Awaitable, Callable

import trio

from wolfscale import logs
from wolfscale.replication.errors import DatabaseUnavailable
from wolfscale.replication.lifecycle.clone_need import Cloning
from wolfscale.replication.lifecycle.condition import Condition
from wolfscale.replication.lifecycle.context import DatabaseContext
from wolfscale.replication.lifecycle.last_resort import LastResort, best_placed, replay_tolerantly, standpoint
from wolfscale.replication.lifecycle.replica import Replica
from wolfscale.replication.lifecycle.settings_keeper import SettingsKeeper
from wolfscale.replication.lifecycle.version_rules import VersionRules
from wolfscale.replication.members.steps import DatabaseState
from wolfscale.replication.recovery.boot import move, recover, settle_recovery
from wolfscale.replication.recovery.decision import CloneNeeded, latest
from wolfscale.replication.recovery.system_tables import upgrade_tables

log = logs.logger("wolfscale.replication.lifecycle")

RETRY_SECONDS = 1.0


class CloneStep:
    """Copies a peer's data; see `last_resort` for what happens when nobody can give it."""

    def __init__(
        self,
        context: DatabaseContext,
        condition: Condition,
        *,
        need: Cloning,
        versions: VersionRules,
        replica: Replica,
        settings: SettingsKeeper,
        pause: Callable[[float], Awaitable[None]],
    ) -> None:
        """Prepare; nothing runs yet.

        Args:
            context: the database's.
            condition: likewise.
            need: why a copy is needed.
            versions: knows whose data this server can open.
            replica: has the server apply what its own data lacks.
            settings: the server's global variables.
            pause: waits for so many seconds, or until another step is due.
        """
        self._context = context
        self._condition = condition
        self._need = need
        self._versions = versions
        self._replica = replica
        self._settings = settings
        self._pause = pause

    async def run(self) -> None:
        """Replace the data by a peer's; wait while nobody can give it.

        Raises:
            WolfScaleError, OSError: the copy failed, or the server refuses, or is gone.
        """
        condition, need = self._condition, self._need
        donor = self._versions.donor()
        if donor is None:
            await self._do_without_donor()
            return
        condition.become(DatabaseState.CLONING, str(need.needed or ""))
        try:
            await need.copy(donor)
        finally:
            if condition.state is DatabaseState.CLONING:
                condition.become(DatabaseState.CLONE_NEEDED, condition.reason)
        need.end()
        condition.become(DatabaseState.STOPPED)

    async def _do_without_donor(self) -> None:
        """Wait for somebody to clone from, or find that nobody's data is any better."""
        condition, need, cluster = self._condition, self._need, self._context.cluster
        needed = need.needed
        match need.last_resort():
            case LastResort.WAIT:
                await self._pause(RETRY_SECONDS)
                if need.may_start_again:
                    need.end()
                    condition.become(DatabaseState.STOPPED, condition.reported_reason)
            case LastResort.YIELD:
                best = best_placed(cluster.peers())
                cluster.transfer_leadership(best.id if best else None)
                await self._pause(RETRY_SECONDS)
            case LastResort.REPLAY if needed is not None:
                await self._replay_unless_needless(needed)

    async def _replay_unless_needless(self, needed: CloneNeeded) -> None:
        """Replay doubtful data, and give that up if a member that was away is elected with good data."""
        cluster, condition = self._context.cluster, self._condition

        async def end_at_another_primary() -> None:
            await cluster.changes.wait_until(
                lambda: not cluster.is_leader and any(peer.notice.writable for peer in cluster.peers())
            )
            raise DatabaseUnavailable("another member leads with good data; the node copies that instead")

        condition.replaying = True
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(end_at_another_primary)
                await self._replay_doubtful(needed)
                nursery.cancel_scope.cancel()
        finally:
            condition.replaying = False

    async def _replay_doubtful(self, needed: CloneNeeded) -> None:
        """Go on with this member's data, whatever is wrong with it, and give it all that was acknowledged."""
        context, condition = self._context, self._condition
        cluster, database, records = context.cluster, context.database, context.records
        log.warning(
            "nobody's data is beyond doubt: replaying here", position=needed.position, reason=str(needed)
        )
        condition.become(
            DatabaseState.RECOVERING,
            f"replaying what may have been half done, since nobody has better: {needed}",
        )
        term, until = cluster.term, condition.committed.value
        recovery = await recover(database, records, number=cluster.number)
        context.settings.on_start()
        context.emptied_tables.on_start()
        # Killed from here on, it is in doubt again.
        await records.update(taken=True)
        start = standpoint(latest(needed.position, recovery.replicated), cluster.log)
        await settle_recovery(database, records, start)
        await upgrade_tables(database)
        with context.feed.one_by_one():
            await self._replica.start()
            async with self._replica.running(watch=False):
                await replay_tolerantly(
                    database,
                    cluster.log,
                    until,
                    place=functools.partial(move, database, records),
                    force=needed.conflicts,
                )
        await records.update(taken=False, differs="", lineage=term)
        await self._settings.apply()
        self._need.end()
        condition.become(DatabaseState.REPLICA)
        log.warning("the cluster goes on with this member's data", position=await database.position())
