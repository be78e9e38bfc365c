"""A replica in doubt applies the log strictly, and whatever a group that fails would change joins the doubt.

Failed row changes are applied again in idempotent mode, which keeps all of them that can be kept. That mode
hides errors, so it is used only for groups whose tables have been put in doubt. After many failures, each
covers twice as many groups as the one before, or the replica might never catch up.

A failure that the doubt does not explain shows nothing against this server, and is left to `Conflicts`.
"""

import math
from contextlib import ExitStack, suppress

import trio

from wolfscale import logs
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.replication.comparison.reader import quoted
from wolfscale.replication.errors import BeyondRepair
from wolfscale.replication.lifecycle.conflicts import Conflicts
from wolfscale.replication.lifecycle.context import DatabaseContext
from wolfscale.replication.lifecycle.doubt_keeper import DoubtKeeper
from wolfscale.replication.lifecycle.last_resort import ALREADY_DONE
from wolfscale.replication.lifecycle.replica_health import ReplicaBroken, failure
from wolfscale.replication.log.group_tables import GroupTables, visit_groups
from wolfscale.replication.mariadb.local_changes import query_locally
from wolfscale.replication.recovery.boot import move

log = logs.logger("wolfscale.replication.repair")

WAIT_SECONDS = 0.05
SINGLE_FAILURES = 100
"""This many failures put only the tables of their own group in doubt."""
MAX_SKIPPED = 1000
"""A replica that cannot apply more groups than this is cloned; each one costs a sync of the disk."""
_CRASHED = frozenset({126, 127, 134, 144, 145, 1034, 1194, 1195})
"""A MyISAM or Aria table that a crash has torn gives one of these errors until REPAIR TABLE."""


class DoubtfulApply:
    """This object drives the replica threads during one repair; they must have been started."""

    def __init__(self, context: DatabaseContext, doubt: DoubtKeeper) -> None:
        self._context = context
        self._database = context.database
        self._doubt = doubt
        self._retries = context.retries
        self._conflicts = Conflicts(context)
        self._failures = 0
        self._skipped = 0

    async def position(self) -> int:
        """Return the GTID sequence number that the replica has applied."""
        position = await self._database.position()
        return position.sequence if position is not None else 0

    async def until(self, target: int, seconds: float = math.inf) -> bool:
        """Apply the log up to a GTID sequence number; return False if that takes longer than `seconds`.

        Raises:
            BeyondRepair: too many groups, or an XA transaction, cannot be applied.
            ServerError, ConnectionLost: the server refused a step, or is gone.
            OSError: the node record cannot be written.
        """
        deadline = trio.current_time() + seconds
        with ExitStack() as stack:
            is_joining = True
            while (stop := await self._run(target, deadline)) is not None:
                position = await self.position()
                [group] = await self._groups(position, position + 1)
                await self._doubt.follow(position)
                if is_joining and not group.is_statement:
                    # The group that fails may be any of those that were joined with this one.
                    stack.enter_context(self._context.feed.one_by_one())
                    is_joining = False
                    await self._restart()
                elif not (stop.is_own_fault or self._doubt.explains(group)):
                    await self._conflicts.get_past(stop)
                elif group.is_statement:
                    await self._skip(group, stop)
                else:
                    self._failures += 1
                    span = 1 << min(max(self._failures - SINGLE_FAILURES, 0), 32)
                    await self._apply_leniently(position, min(position + span, target), stop)
        position = await self.position()
        await self._doubt.follow(position)
        return position >= target

    async def _run(self, target: int, deadline: float) -> ReplicaBroken | None:
        """Wait until the replica has reached a position or time is up, or return the error that stops it."""
        while (position := await self.position()) < target and trio.current_time() < deadline:
            self._context.feed.demand.renew()
            status = await self._database.replica.status()
            errno, message = failure(status)
            if not errno:
                await self._database.query(f"DO MASTER_GTID_WAIT('0-1-{target}', {WAIT_SECONDS})")
            elif position == await self.position() and not await self._retries.retry(status, position):
                if not (status.sql_errno or status.sql_error):
                    raise BeyondRepair(message)
                return ReplicaBroken(errno, message)
        return None

    async def _apply_leniently(self, position: int, end: int, stop: ReplicaBroken) -> None:
        if self._failures == 1:
            log.info("a transaction does not fit the rows here", after=position, errno=stop.errno)
        await self._database.replica.stop()
        groups = await self._groups(position, end)
        await self._doubt.add_failed(groups, difference=str(stop))
        if stop.errno in _CRASHED:
            for table in groups[0].tables or ():
                await query_locally(self._database, table, f"REPAIR TABLE {quoted(table)}")
        with self._context.feed.gate.holds.hold() as hold:
            hold.move(end)
            await self._database.query("SET GLOBAL slave_exec_mode='IDEMPOTENT'")
            try:
                await self._database.replica.restart()
                while (again := await self._run(end, math.inf)) is not None:
                    position = await self.position()
                    [group] = await self._groups(position, position + 1)
                    await self._skip(group, again)
            finally:
                with trio.CancelScope(shield=True), suppress(ServerError, ConnectionLost):
                    await self._database.query("SET GLOBAL slave_exec_mode='STRICT'")

    async def _skip(self, group: GroupTables, stop: ReplicaBroken) -> None:
        self._skipped += 1
        if self._skipped > MAX_SKIPPED:
            raise BeyondRepair(f"more than {MAX_SKIPPED} transactions cannot be applied")
        log.info("a transaction is left out, and its tables are compared", gtid=group.gtid, errno=stop.errno)
        await self._database.replica.stop()
        done = group.is_statement and stop.errno in ALREADY_DONE
        await self._doubt.add_failed([group], difference="" if done else str(stop))
        await move(self._database, self._context.records, group.gtid)
        await self._database.replica.restart()

    async def _restart(self) -> None:
        await self._database.replica.stop()
        await self._database.replica.restart()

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
