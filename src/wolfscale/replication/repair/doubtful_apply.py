"""A replica in doubt applies the log strictly, and whatever a group that fails would change joins the doubt.

Failed row changes are applied again in idempotent mode, which keeps all of them that can be kept. That mode
hides errors, so it is used only for groups whose tables have been put in doubt. After many failures, each
covers twice as many groups as the one before, or the replica might never catch up.

A group that fails even so is skipped. If that keeps happening to the same tables, as when one has another
definition, the binlog server leaves out the further groups that change all of them.

A failure that the doubt does not explain shows nothing against this server, and is left to `Conflicts`.
"""

import math
from collections import Counter
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack, ExitStack
from functools import partial

from wolfscale.common import logs
from wolfscale.mysql.changed_tables import TableName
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
SINGLE_SKIPS = 2
"""This many groups with the same tables are skipped alone, since only their rows may be the reason."""
AHEAD_GROUPS = 50_000
"""The groups to leave out with a skipped one are looked for among this many."""
MAX_SKIPPED = 1000
"""A replica that stops for more skips than this is cloned; each one costs a sync of the disk."""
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
        self._skipped: Counter[frozenset[TableName] | None] = Counter()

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
                stack.enter_context(self._context.binlog_server.one_by_one())
                is_joining = False
                await self._applier.restart()
            elif not (stop.is_own_fault or self._doubt.explains(group)):
                await self._conflicts.get_past(stop)
            elif group.is_statement:
                await self._skip(target, stop, position, group)
            else:
                await self._apply_leniently(target, stop, position)

        with ExitStack() as stack:
            stack.callback(self._context.binlog_server.gate.left_out.clear)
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

        await self._applier.apply_until(
            target, on_error, seconds=seconds, demand=self._context.binlog_server.demand
        )

    async def _apply_leniently(self, target: int, stop: ReplicaBroken, position: int) -> None:
        self._failures += 1
        span = 1 << min(max(self._failures - SINGLE_FAILURES, 0), 32)
        end = min(position + span, target)
        if self._failures == 1:
            log.info(
                "a transaction conflicts with this member's rows during a repair",
                after=position,
                errno=stop.errno,
            )
        async with AsyncExitStack() as stack:
            async with self._applier.stopped():
                groups = await self._groups(position, end)
                await self._doubt.add_failed(groups, difference=str(stop))
                if stop.errno in _CRASHED:
                    for table in groups[0].tables or ():
                        await query_locally(self._database, table, f"REPAIR TABLE {quoted(table)}")
                stack.enter_context(self._context.binlog_server.gate.holds.hold()).move(end)
                await stack.enter_async_context(self._applier.lenient())
            await self._apply(end, partial(self._skip, target))

    async def _skip(self, target: int, stop: ReplicaBroken, _position: int, group: GroupTables) -> None:
        self._skipped[group.tables] += 1
        if self._skipped.total() > MAX_SKIPPED:
            raise BeyondRepair(f"more than {MAX_SKIPPED} transactions cannot be applied")
        log.info(
            "the repair skips a transaction that cannot be applied, and will compare its tables",
            gtid=group.gtid,
            errno=stop.errno,
        )
        async with self._applier.stopped():
            await self._doubt.add_failed([group], difference=str(stop))
            if group.tables and not group.is_statement and self._skipped[group.tables] > SINGLE_SKIPS:
                await self._leave_out(group.tables, group.gtid.sequence, target, stop)
            await move(self._database, self._context.records, group.gtid)

    async def _leave_out(
        self, tables: frozenset[TableName], after: int, target: int, stop: ReplicaBroken
    ) -> None:
        """Have the binlog server leave out the groups that change all of some tables.

        None lies beyond the target, where the tables may be repaired, or beyond DDL, which may rename them.
        """
        sequences: list[int] = []
        kinds: dict[frozenset[TableName], GroupTables] = {}
        follows_ddl = False

        def visit(group: GroupTables) -> None:
            nonlocal follows_ddl
            follows_ddl |= group.is_statement
            if not (follows_ddl or group.is_xa) and group.tables and group.tables >= tables:
                sequences.append(group.gtid.sequence)
                kinds[group.tables] = group

        until = min(after + AHEAD_GROUPS, target)
        await visit_groups(self._context.cluster.log, after, until, visit, transactional=True)
        if sequences:
            log.info("the repair also skips later transactions on the same tables", count=len(sequences))
            await self._doubt.add_failed(kinds.values(), difference=str(stop))
            self._context.binlog_server.gate.left_out.update(sequences)

    async def _groups(self, after: int, until: int) -> list[GroupTables]:
        """Return the groups between two positions; those that repeat an earlier one's tables are left out."""
        groups: dict[object, GroupTables] = {}

        def visit(group: GroupTables) -> None:
            if group.is_xa:
                raise BeyondRepair(f"the XA transaction {group.gtid} cannot be applied")
            groups.setdefault((group.tables, group.is_statement), group)

        await visit_groups(self._context.cluster.log, after, until, visit, transactional=True)
        if not groups:
            raise BeyondRepair(f"the log has no transaction after sequence {after}")
        return list(groups.values())
