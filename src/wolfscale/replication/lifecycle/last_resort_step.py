"""The last resort applies the log to this member's doubtful data, since no member has better data."""

from collections.abc import Collection
from dataclasses import replace

import trio

from wolfscale.common import logs
from wolfscale.mysql.changed_tables import TableName
from wolfscale.replication.errors import DatabaseUnavailable
from wolfscale.replication.lifecycle.condition import Condition
from wolfscale.replication.lifecycle.context import DatabaseContext
from wolfscale.replication.lifecycle.replica import Replica
from wolfscale.replication.lifecycle.settings_keeper import SettingsKeeper
from wolfscale.replication.mariadb.replica.replica_errors import ReplicaBroken
from wolfscale.replication.mariadb.replica.replica_threads import ReplicaStatus, failure
from wolfscale.replication.members.damage import DEFINITIONS
from wolfscale.replication.members.notice import Cause, Doubt
from wolfscale.replication.members.steps import DatabaseState
from wolfscale.replication.recovery.boot import make_durable, recover
from wolfscale.replication.recovery.decision import (
    CloneNeeded,
    CloneReason,
    Position,
    Recovery,
    decide,
    latest,
)
from wolfscale.replication.recovery.log_evidence import CommittedLog
from wolfscale.replication.recovery.node_record import Resumption
from wolfscale.replication.recovery.resumption import resume, start_position
from wolfscale.replication.recovery.system_tables import upgrade_tables
from wolfscale.replication.recovery.torn_tables import is_torn
from wolfscale.replication.repair.conflicts import Conflicts
from wolfscale.replication.repair.last_resort import DataRank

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
        """Apply the log to doubtful data, but abort if a returning member with good data is elected."""
        cluster, condition = self._context.cluster, self._condition

        async def end_at_another_primary() -> None:
            await cluster.changes.wait_until(
                lambda: not cluster.is_leader and any(peer.notice.writable for peer in cluster.peers())
            )
            raise DatabaseUnavailable(
                "another member with good data is the leader; the node clones that data instead"
            )

        condition.applies_doubtful = True
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(end_at_another_primary)
                await self._apply_doubtful(needed)
                nursery.cancel_scope.cancel()
        finally:
            condition.applies_doubtful = False

    async def _apply_doubtful(self, needed: CloneNeeded) -> None:
        """Continue with this member's doubtful data, and apply every acknowledged group to it."""
        context, condition = self._context, self._condition
        cluster, database, records = context.cluster, context.database, context.records
        log.warning(
            "this member starts a forced recovery, because no member's data is known to be good",
            position=needed.position,
            reason=str(needed),
        )
        condition.become(
            DatabaseState.RECOVERING,
            f"reapplying changes that may be half done, since no member has better data: {needed}",
        )
        term, until = cluster.term, condition.committed.value
        owes_incident = (
            records.current.owes_incident or DataRank.of(needed, records.current).doubt is not Doubt.NAMED
        )
        recovery = await recover(database, records, number=cluster.number)
        context.settings.on_start()
        context.emptied_tables.on_start()
        start = await self._find_position(needed, recovery)
        resumption = await resume(database, records, cluster.log, start, None)
        await self._report(resumption.uncertain, resumption.through)
        await upgrade_tables(database)
        await self._apply(until, resumption)
        torn = [table for table in sorted(resumption.redefined) if await is_torn(database, table)]
        await self._report(torn, resumption.through)
        await make_durable(database)
        await records.update(
            taken=False, resumption=Resumption(), differs="", lineage=term, owes_incident=owes_incident
        )
        await self._settings.apply()
        condition.become(DatabaseState.REPLICA)
        log.warning(
            "the forced recovery has ended, and the cluster continues with this member's data",
            position=await database.position(),
        )

    async def _find_position(self, needed: CloneNeeded, recovery: Recovery) -> Position:
        """Return the data's position by the whole log, and report what was wrong with it before."""
        context, record = self._context, self._context.records.current
        decided = decide(recovery, record, CommittedLog(context.cluster.log, complete=True))
        needed = decided if isinstance(decided, CloneNeeded) else needed
        start = start_position(latest(needed.position, recovery.replicated), context.cluster.log)
        sequence = start.gtid.sequence if start.gtid else 0
        is_known = needed.exact or record.taken or recovery.tail.own_change
        if needed.reason is CloneReason.UNSETTLED and not is_known:
            await self._report(None, sequence)
        elif record.differs and record.repair is not None:
            # A repair has left changes out, and has not fetched their tables.
            scope, tables = record.repair.scope, await context.database.tables("TRUE")
            named = [table for table in tables if scope.covers(table)] + [DEFINITIONS] * scope.definitions
            await self._report(None if scope.everything else named, sequence)
        return start

    async def _apply(self, until: int, resumption: Resumption) -> None:
        """Apply the log up to a GTID sequence number, and of a group that fails as much as can be applied."""
        context = self._context

        async def report(cause: Cause, tables: Collection[TableName] | None, sequence: int) -> None:
            # Rows that are applied again meet themselves, and end up as the log has them.
            if not (cause is Cause.CONFLICT and sequence in resumption.again):
                emptied = await context.emptied_tables.current()
                await self._report(None if tables is None else set(tables) - set(emptied), sequence)

        conflicts = Conflicts(replace(context.for_conflicts(), report=report))

        async def get_past(status: ReplicaStatus, position: int) -> bool:
            if not await context.retries.retry(status, position):
                await conflicts.get_past(ReplicaBroken(*failure(status)))
            return True

        with context.binlog_server.one_by_one():
            await self._replica.start()
            async with self._replica.running(watch=False, parallel=False):
                await context.database.applier.apply_until(
                    until, get_past, demand=context.binlog_server.demand
                )

    async def _report(self, tables: Collection[TableName] | None, sequence: int) -> None:
        """Record for the operator that tables, or any, may not be what the log has made of them."""
        if tables is None or tables:
            names = ", ".join(sorted(str(table) or "definitions" for table in tables or ())) or "all"
            log.error(
                "the forced recovery may have skipped changes of some tables: check them, "
                "and see `wolfscale status`",
                tables=names,
                sequence=sequence,
            )
            await self._context.concerns.add(Cause.SKIPPED, tables, sequence)
