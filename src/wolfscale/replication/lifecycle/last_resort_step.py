"""The last resort applies the log to this member's doubtful data, since no member has better data."""

import functools

import trio

from wolfscale import logs
from wolfscale.replication.errors import DatabaseUnavailable
from wolfscale.replication.lifecycle.condition import Condition
from wolfscale.replication.lifecycle.context import DatabaseContext
from wolfscale.replication.lifecycle.replica import Replica
from wolfscale.replication.lifecycle.settings_keeper import SettingsKeeper
from wolfscale.replication.members.notice import Doubt
from wolfscale.replication.members.steps import DatabaseState
from wolfscale.replication.recovery.boot import move, recover, settle_recovery
from wolfscale.replication.recovery.decision import CloneNeeded, latest
from wolfscale.replication.recovery.system_tables import upgrade_tables
from wolfscale.replication.repair.last_resort import (
    Worth,
    replay_tolerantly,
    standpoint,
)

log = logs.logger("wolfscale.replication.lifecycle")


class LastResortStep:
    """This step makes a replica of the data that `repair.last_resort` has chosen."""

    def __init__(
        self, context: DatabaseContext, condition: Condition, replica: Replica, settings: SettingsKeeper
    ) -> None:
        self._context = context
        self._condition = condition
        self._replica = replica
        self._settings = settings

    async def run(self, needed: CloneNeeded) -> None:
        """Replay the log on doubtful data, but abort if a returning member with good data is elected."""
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
        """Continue with this member's doubtful data, and apply every acknowledged group to it."""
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
        owes_incident = (
            records.current.owes_incident or Worth.of(needed, records.current).doubt is not Doubt.NAMED
        )
        recovery = await recover(database, records, number=cluster.number)
        context.settings.on_start()
        context.emptied_tables.on_start()
        # If the server is killed from here on, its data is in doubt again.
        await records.update(taken=True, repair=None)
        start = standpoint(latest(needed.position, recovery.replicated), cluster.log)
        await settle_recovery(database, records, start)
        await upgrade_tables(database)
        with context.feed.one_by_one():
            await self._replica.start()
            async with self._replica.running(watch=False, parallel=False):
                await replay_tolerantly(
                    database,
                    cluster.log,
                    until,
                    place=functools.partial(move, database, records),
                    force=needed.conflicts,
                )
        await records.update(taken=False, differs="", lineage=term, owes_incident=owes_incident)
        await self._settings.apply()
        condition.become(DatabaseState.REPLICA)
        log.warning("the cluster goes on with this member's data", position=await database.position())
