"""An undo takes transactions back on the leader, in pieces that are each a transaction."""

import sqlite3
from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import groupby
from operator import attrgetter
from typing import Final, NamedTuple, TypeVar

from wolfscale.importing.target import Target, on_leader
from wolfscale.mysql.binlog.format import BinlogFormat, build_format_description
from wolfscale.mysql.binlog.gtid import Gtid, parse_gtid
from wolfscale.mysql.binlog.header import EventType
from wolfscale.mysql.binlog.row_changes import binlog_statement
from wolfscale.mysql.catalog import Catalog
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.client import Connection
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.names import lower_case
from wolfscale.replication.comparison.reader import quoted
from wolfscale.reports.wording import counted
from wolfscale.undo import records
from wolfscale.undo.display import shown_rows
from wolfscale.undo.errors import Conflicts, NotInLog, UndoFailed
from wolfscale.undo.history import History
from wolfscale.undo.inverse import take_steps
from wolfscale.undo.keys import Keys, cascade_rules
from wolfscale.undo.later_changes import LaterChanges
from wolfscale.undo.log import LogReader
from wolfscale.undo.plan import Plan, Step
from wolfscale.undo.preview import find_conflicts
from wolfscale.undo.records import Record
from wolfscale.undo.tables import describe

_Result = TypeVar("_Result")

# A piece that waits for a lock holds others, so it soon gives way and begins again.
_SESSION: Final = (
    "SET SESSION sql_mode='ALLOW_INVALID_DATES', innodb_strict_mode=0, binlog_annotate_row_events=OFF, "
    "innodb_lock_wait_timeout=1, tx_isolation='REPEATABLE-READ', optimizer_switch='subquery_cache=off'"
)
_LOCK, _LOCK_SECONDS = "'wolfscale undo'", 30


@dataclass(frozen=True, slots=True, kw_only=True)
class Cluster:
    """An undo works on the cluster through this object.

    Attributes:
        target: gives sessions of the node's account, which may write only under the DDL marker.
        log: reads the log.
        closed: returns the databases that an import closes to other writers.
        pace: waits while the leader holds back the writer of any of these GTID sequence numbers.
    """

    target: Target
    log: LogReader
    closed: Callable[[], Collection[str]]
    pace: Callable[[Collection[int]], Awaitable[None]]


class Work(NamedTuple):
    """An undo will insert, update or delete this many rows of a table."""

    table: TableName
    type: EventType
    rows: int
    samples: list[str]


class Undo:
    """An undo outlasts changes of leader. Its methods may raise the errors of this package.

    Args:
        cluster: the cluster.
        gtids: the transactions.
        spool: an empty database of `open_spool`.
        progress: receives a line about the work in hand, however often.

    Attributes:
        history: what the log has shown so far.
    """

    def __init__(
        self,
        cluster: Cluster,
        gtids: Collection[Gtid],
        spool: sqlite3.Connection,
        progress: Callable[[str], None],
    ) -> None:
        self.history = History([str(gtid) for gtid in gtids], spool)
        self._cluster = cluster
        self._gtids = sorted(gtids, key=attrgetter("sequence"))
        self._spool = spool
        self._progress = progress
        self._plan = Plan(spool, ())
        self._written: list[Gtid] = []
        self._below = 0
        """The plan's steps from this number on are taken or left."""
        self._basis: tuple[set[Record], int] | None = None
        """The plan is right while the history has these records, and this number of redefinitions."""

    @property
    def conflicts(self) -> int:
        """Return the number of rows that are known to be in conflict."""
        return self._plan.count_conflicts()

    @property
    def pieces(self) -> list[str]:
        """Return the GTIDs of the pieces that have undone something, also in earlier runs."""
        return list(dict.fromkeys([*self.history.undone.values(), *map(str, self._written)]))

    async def preview(self) -> list[Work]:
        """Find what remains to be undone and its conflicts, and change nothing."""

        async def work(session: Connection) -> list[Work]:
            plan = await self._planned(session)
            shown = await shown_rows(
                session, plan.tables, [step for each in plan.samples.values() for step in each]
            )
            return [
                Work(name, kind, rows, [shown[step.number] for step in plan.samples[place, kind]])
                for (place, kind), rows in plan.counts.items()
                if (name := plan.tables[place].name) != records.TABLE
            ]

        return await self._on_leader(work)

    async def list_conflicts(self, report: Callable[[TableName, str, str], None], limit: int) -> None:
        """Report the table, the values and the reason of the first rows in conflict."""
        plan, row = self._plan, -1
        while conflicts := plan.conflicts(row)[:limit]:
            steps = [step for step, _ in conflicts]
            shown = await self._on_leader(partial(shown_rows, tables=plan.tables, steps=steps))
            for step, reason in conflicts:
                report(plan.tables[step.table].name, shown[step.number], reason)
            row, limit = steps[-1].row, limit - len(steps)

    async def run(self, *, leaves_conflicts: bool) -> None:
        """Take the transactions back, the newest change first."""

        async def work(session: Connection) -> None:
            # This also waits for the last commit of a run that was killed.
            if await session.value(f"SELECT GET_LOCK({_LOCK}, {_LOCK_SECONDS})") != "1":
                holder = await session.value(f"SELECT IS_USED_LOCK({_LOCK})")
                raise UndoFailed(
                    f"another undo is running, in the leader's session {holder}: try again later"
                )
            plan = await self._planned(session)
            await self._prepare_writes(session)
            while leaves_conflicts or not self.conflicts:
                if not (steps := plan.piece(self._below)):
                    await self._check_basis(session)
                    return
                await self._cluster.pace({gtid.sequence for gtid in self._written})
                async with self._cluster.target.marked_ddl(session, [records.TABLE]):
                    await self._write(session, steps)
                self._progress(f"undone {plan.size - self._below} of {counted(plan.size, 'change')}")
            raise Conflicts

        await self._on_leader(work)

    async def _prepare_writes(self, session: Connection) -> None:
        if await session.value("SELECT @@slave_run_triggers_for_rbr = 'NO'") != "1":
            raise UndoFailed("triggers could fire again: set slave_run_triggers_for_rbr = NO on the leader")
        if not await Catalog(session.query).tables([records.TABLE]):
            async with self._cluster.target.marked_ddl(session, [records.TABLE]):
                await session.query(records.CREATE_TABLE)
        binlog_format = BinlogFormat(server_version=session.server_version)
        await session.query(binlog_statement(build_format_description(binlog_format, server_id=0)))

    async def _write(self, session: Connection, steps: Sequence[Step]) -> None:
        """Commit a piece, or else add its conflicts to the plan."""
        tables = self._plan.tables
        newest = {step.row: step for step in reversed(steps)}
        later = LaterChanges(session, tables, newest.values())
        await later.prepare()
        children = Keys(session, tables, cascade_rules(tables, steps))
        await children.create()
        await children.add(steps)
        await session.query("BEGIN")
        # From here on the metadata locks keep DDL away, and the log shows all earlier DDL.
        for place in {step.table for step in steps}:
            await session.query(f"SELECT 1 FROM {quoted(tables[place].name)} LIMIT 0 FOR UPDATE")
        await self._check_basis(session)
        conflicts, updated = await later.find(locks=True)
        conflicts = conflicts or await children.violations(steps, locks=True)
        if conflicts := conflicts or await take_steps(session, tables, steps, updated):
            await session.query("ROLLBACK")
            self._plan.leave(conflicts)
            return
        transactions = groupby(steps, attrgetter("gtid"))
        done = [Record.of(gtid, [step.change for step in own]) for gtid, own in transactions]
        await session.query(records.storing(done))
        # A new foreign key needs no lock on its parent, and may have cascaded.
        undone = await self._check_basis(session)
        await session.query("COMMIT")
        undone.update(done)
        self._below = steps[-1].number
        self._written.append(parse_gtid(await session.value("SELECT @@last_gtid") or ""))

    async def _planned(self, session: Connection) -> Plan:
        """Return the plan, which is made anew if anything but this object's commits has outdated it."""
        await self._read_log(session)
        self._written.clear()  # the history now has those that have outlasted their leader
        history = self.history
        if missing := [str(gtid) for gtid in self._gtids if str(gtid) not in history.times]:
            raise NotInLog(f"the log has no transaction {', '.join(missing)}")
        if closed := {table.schema for table in history.table_maps}.intersection(self._cluster.closed()):
            raise UndoFailed(f"an import is writing to {min(closed)}: correct the mistake on its source")
        if self._basis != (basis := (set(history.undone), history.redefinitions)):
            self._basis = None
            self._plan = plan = Plan(self._spool, await describe(Catalog(session.query), history.table_maps))
            ends = (
                end for table in plan.tables for key in table.foreign_keys for end in (key.parent, key.child)
            )
            history.relatives = {lower_case(str(end.table)) for end in ends}
            await plan.fill(history, self._progress)
            await find_conflicts(session, plan, self._progress)
            self._basis, self._below = basis, plan.size
        return self._plan

    async def _check_basis(self, session: Connection) -> set[Record]:
        """Read the log to its end, and return the plan's records if it still holds."""
        await self._read_log(session)
        if self._basis is None or self._basis != (set(self.history.undone), self.history.redefinitions):
            raise ConnectionLost("the plan is outdated")  # a new session begins with a new one
        return self._basis[0]

    async def _read_log(self, session: Connection) -> None:
        last = parse_gtid(await session.value("SELECT @@gtid_binlog_pos") or "")
        await self._cluster.log.read(self._gtids[0], last, self.history.visit)

    async def _on_leader(self, work: Callable[[Connection], Awaitable[_Result]]) -> _Result:
        async def in_session(session: Connection) -> _Result:
            try:
                await session.query(_SESSION)
                return await work(session)
            except (ConnectionLost, ServerError) as error:
                self._progress(f"interrupted: {error}")
                raise

        return await on_leader(self._cluster.target, in_session)
