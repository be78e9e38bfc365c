"""A replica in doubt applies the log strictly, and whatever a group that fails would change joins the doubt.

Failed row changes are applied again in idempotent mode, which keeps all of them that can be kept. That mode
hides errors, so it is used only for groups whose tables have been put in doubt. After many failures, each
covers twice as many groups as the one before, or the replica might never catch up.

A failure that the doubt does not explain shows nothing against this server, and is left to `Conflicts`.
"""

import math
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack, ExitStack

from wolfscale import logs
from wolfscale.replication.comparison.reader import quoted
from wolfscale.replication.errors import BeyondRepair
from wolfscale.replication.log.group_tables import GroupTables, visit_groups
from wolfscale.replication.mariadb.replica.local_changes import query_locally
from wolfscale.replication.mariadb.replica.replica_errors import ReplicaBroken
from wolfscale.replication.mariadb.replica.replica_threads import ReplicaStatus, failure
from wolfscale.replication.recovery.boot import move
from wolfscale.replication.repair.conflicts import Conflicts
from wolfscale.replication.repair.context import RepairContext
from wolfscale.replication.repair.doubt_keeper import DoubtKeeper

log = logs.logger("wolfscale.replication.repair")

SINGLE_FAILURES = 100
"""This many failures put only the tables of their own group in doubt."""
MAX_SKIPPED = 1000
"""A replica that cannot apply more groups than this is cloned; each one costs a sync of the disk."""
_CRASHED = frozenset({126, 127, 134, 144, 145, 1034, 1194, 1195})
"""A MyISAM or Aria table that a crash has torn gives one of these errors until REPAIR TABLE."""


class DoubtfulApply:
    """This object drives the replica threads during one repair; they must have been started."""

    def __init__(self, context: RepairContext, doubt: DoubtKeeper) -> None:
        self._context = context
        self._database = context.database
        self._applier = context.database.applier
        self._doubt = doubt
        self._retries = context.retries
        self._conflicts = Conflicts(context.for_conflicts())
        self._failures = 0
        self._skipped = 0

    async def position(self) -> int:
        """Return the GTID sequence number that the replica has applied."""
        return await self._database.replica.applied_sequence()

    async def until(self, target: int, seconds: float = math.inf) -> bool:
        """Apply the log up to a GTID sequence number; return False if that takes longer than `seconds`.

        Raises:
            BeyondRepair: too many groups, or an XA transaction, cannot be applied.
            ServerError, ConnectionLost: the server refused a step, or is gone.
            OSError: the node record cannot be written.
        """
        is_joining = True

        async def get_past(stop: ReplicaBroken, position: int, group: GroupTables) -> None:
            nonlocal is_joining
            await self._doubt.follow(position)
            if is_joining and not group.is_statement:
                # The group that fails may be any of those that were joined with this one.
                stack.enter_context(self._context.feed.one_by_one())
                is_joining = False
                await self._applier.restart()
            elif not (stop.is_own_fault or self._doubt.explains(group)):
                await self._conflicts.get_past(stop)
            elif group.is_statement:
                await self._skip(stop, position, group)
            else:
                self._failures += 1
                span = 1 << min(max(self._failures - SINGLE_FAILURES, 0), 32)
                await self._apply_leniently(position, min(position + span, target), stop)

        with ExitStack() as stack:
            await self._apply(target, get_past, seconds)
        position = await self.position()
        await self._doubt.follow(position)
        return position >= target

    async def _apply(
        self,
        target: int,
        get_past: Callable[[ReplicaBroken, int, GroupTables], Awaitable[None]],
        seconds: float = math.inf,
    ) -> None:
        """Retry transient errors; `get_past` gets any other, with the position and the group after it."""

        async def on_error(status: ReplicaStatus, position: int) -> bool:
            if not await self._retries.retry(status, position):
                errno, message = failure(status)
                if not (status.sql_errno or status.sql_error):
                    raise BeyondRepair(message)
                [group] = await self._groups(position, position + 1)
                await get_past(ReplicaBroken(errno, message), position, group)
            return True

        await self._applier.apply_until(target, on_error, seconds=seconds, demand=self._context.feed.demand)

    async def _apply_leniently(self, position: int, end: int, stop: ReplicaBroken) -> None:
        if self._failures == 1:
            log.info("a transaction does not fit the rows here", after=position, errno=stop.errno)
        async with AsyncExitStack() as stack:
            async with self._applier.stopped():
                groups = await self._groups(position, end)
                await self._doubt.add_failed(groups, difference=str(stop))
                if stop.errno in _CRASHED:
                    for table in groups[0].tables or ():
                        await query_locally(self._database, table, f"REPAIR TABLE {quoted(table)}")
                stack.enter_context(self._context.feed.gate.holds.hold()).move(end)
                await stack.enter_async_context(self._applier.lenient())
            await self._apply(end, self._skip)

    async def _skip(self, stop: ReplicaBroken, _position: int, group: GroupTables) -> None:
        self._skipped += 1
        if self._skipped > MAX_SKIPPED:
            raise BeyondRepair(f"more than {MAX_SKIPPED} transactions cannot be applied")
        log.info("a transaction is left out, and its tables are compared", gtid=group.gtid, errno=stop.errno)
        async with self._applier.stopped():
            await self._doubt.add_failed([group], difference=str(stop))
            await move(self._database, self._context.records, group.gtid)

    async def _groups(self, after: int, until: int) -> list[GroupTables]:
        """Return the groups between two positions; those that repeat an earlier one's tables are left out."""
        groups: dict[object, GroupTables] = {}

        def visit(group: GroupTables) -> None:
            if group.is_xa:
                raise BeyondRepair(f"the XA transaction {group.gtid} cannot be applied")
            groups.setdefault((group.tables, group.is_statement), group)

        await visit_groups(self._context.cluster.log, after, until, visit, plain=True)
        if not groups:
            raise BeyondRepair(f"the log has no transaction after sequence {after}")
        return list(groups.values())
