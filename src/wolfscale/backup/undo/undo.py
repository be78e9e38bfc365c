"""An undo takes transactions back on the leader, in pieces that are each a transaction."""

import sqlite3
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Final, NamedTuple

import trio

from wolfscale.backup.times import shown_time
from wolfscale.backup.undo import records
from wolfscale.backup.undo.display import shown_rows, statements
from wolfscale.backup.undo.errors import Conflicts, NotInLog, UndoFailed
from wolfscale.backup.undo.history import History
from wolfscale.backup.undo.log import LogReader
from wolfscale.backup.undo.plan import Plan
from wolfscale.backup.undo.planner import Planner
from wolfscale.backup.undo.selection import Selection
from wolfscale.backup.undo.tables import describe, of_other_engines
from wolfscale.backup.undo.workplace import Workplace
from wolfscale.cluster.client.target import RETRY_SECONDS, Target, is_transient
from wolfscale.mysql.binlog.format import BinlogFormat, build_format_description
from wolfscale.mysql.binlog.gtid import Gtid, parse_gtid
from wolfscale.mysql.binlog.header import EventType
from wolfscale.mysql.binlog.row_changes import binlog_statement
from wolfscale.mysql.catalog import Catalog
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.client import Connection
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.names import lower_case
from wolfscale.replication.mariadb.settings import SNAPSHOT_ISOLATION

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


@dataclass(frozen=True, slots=True, kw_only=True)
class Task:
    """An operator asks for this.

    Attributes:
        selection: the transactions.
        kept: the columns that keep a later value, each with or without its table.
        is_corrected: whether only the rows' present values decide about conflicts.
    """

    selection: Selection
    kept: Sequence[str] = ()
    is_corrected: bool = False


class Work(NamedTuple):
    """An undo will insert, update or delete this many rows of a table."""

    table: TableName
    type: EventType
    rows: int
    samples: list[str]


class Undo(trio.abc.AsyncResource):
    """An undo outlasts changes of leader. Its methods may raise the errors of this package.

    Args:
        cluster: the cluster.
        task: what is to be undone.
        spool: an empty database of `open_spool`.
        progress: receives a line about the work in hand, however often.

    Attributes:
        history: what the log has shown so far.
        kept_tables: the tables of other engines in which the transactions may have left rows.
    """

    def __init__(
        self, cluster: Cluster, task: Task, spool: sqlite3.Connection, progress: Callable[[str], None]
    ) -> None:
        self.history = History(task.selection, spool)
        self.kept_tables: list[TableName] = []
        self._cluster = cluster
        self._task = task
        self._start = task.selection.start
        self._spool = spool
        self._progress = progress
        self._plan = Plan(spool, ())
        self._planner = Planner(self._plan, self.history, is_corrected=task.is_corrected)
        self._revision: int | None = None
        """The plan is right while the history has this revision."""
        self._written: list[Gtid] = []
        self._session: Connection | None = None
        self._workplace: Workplace | None = None

    @property
    def conflicts(self) -> int:
        """Return the number of rows that are known to be in conflict."""
        return self._plan.count_conflicts()

    @property
    def pieces(self) -> list[str]:
        """Return the GTIDs of the pieces that have undone something, also in earlier runs."""
        history = self.history
        logged = (piece for record, piece in history.undone.items() if record.gtid in history.times)
        return list(dict.fromkeys([*logged, *map(str, self._written)]))

    async def aclose(self) -> None:
        """End the session on the leader."""
        session, self._session, self._workplace = self._session, None, None
        if session is not None:
            await session.aclose()

    async def preview(self) -> list[Work]:
        """Find what remains to be undone and its conflicts, and change nothing."""

        async def work(session: Connection) -> list[Work]:
            await self._planned(session)
            plan = self._plan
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

    async def left_out(self) -> AsyncIterator[list[str]]:
        """Yield the statements that would take the steps of the rows in conflict, in that order."""
        for steps in self._plan.batches(left=True):
            yield await self._on_leader(partial(statements, tables=self._plan.tables, steps=steps))

    async def run(self, *, leaves_conflicts: bool) -> None:
        """Take the transactions back, the newest change first."""

        async def work(session: Connection) -> None:
            # This also waits for the last commit of a run that was killed.
            if await session.value(f"SELECT GET_LOCK({_LOCK}, {_LOCK_SECONDS})") != "1":
                holder = await session.value(f"SELECT IS_USED_LOCK({_LOCK})")
                raise UndoFailed(
                    f"another undo is running, in the leader's session {holder}: try again later"
                )
            workplace = await self._planned(session)
            await self._prepare_writes(session)
            while True:
                await workplace.settle()
                if not leaves_conflicts and (self.conflicts or self.kept_tables):
                    raise Conflicts
                if (piece := workplace.next_piece()) is None:
                    return await self._catch_up(session)
                await self._cluster.pace({gtid.sequence for gtid in self._written})
                async with self._cluster.target.marked_ddl(session, [records.TABLE]):
                    if await workplace.write(piece):
                        self._written.append(parse_gtid(await session.value("SELECT @@last_gtid") or ""))
                        self.history.own_pieces.add(str(self._written[-1]))

        await self._on_leader(work)

    async def _prepare_writes(self, session: Connection) -> None:
        if await session.value("SELECT @@slave_run_triggers_for_rbr = 'NO'") != "1":
            raise UndoFailed("triggers could fire again: set slave_run_triggers_for_rbr = NO on the leader")
        if not await Catalog(session.query).tables([records.TABLE]):
            async with self._cluster.target.marked_ddl(session, [records.TABLE]):
                await session.query(records.CREATE_TABLE)
        binlog_format = BinlogFormat(server_version=session.server_version)
        await session.query(binlog_statement(build_format_description(binlog_format, server_id=0)))

    async def _planned(self, session: Connection) -> Workplace:
        """Return the session's workplace, with a new plan if anything but its own pieces has outdated it."""
        history, catalog = self.history, Catalog(session.query)
        await history.prepare(catalog)
        await self._read_log(session)
        # A piece that the log lacks was lost with its leader.
        if not set(history.undone.values()).issuperset(map(str, self._written)):
            self._revision = None
        self._written.clear()
        self._check_selection()
        if is_new := self._revision != (revision := history.revision):
            self._revision = self._workplace = None
            tables = await describe(catalog, history.table_maps, self._task.kept)
            self._plan = plan = Plan(self._spool, tables)
            self._planner = Planner(plan, history, is_corrected=self._task.is_corrected)
            keys = (key for table in plan.tables for key in table.foreign_keys)
            ends = [end for key in keys for end in (key.parent, key.child)]
            ends += [each.source for table in plan.tables for each in table.cascades]
            history.relatives = {lower_case(str(end.table)) for end in ends}
            self.kept_tables = await of_other_engines(catalog) if history.mixed and plan.tables else []
        await self._planner.catch_up(self._progress)
        if (workplace := self._workplace) is None:
            workplace = Workplace(session, self._plan, partial(self._catch_up, session), self._progress)
            await workplace.create()
            if is_new:
                await workplace.preview()
        self._revision, self._workplace = revision, workplace
        return workplace

    def _check_selection(self) -> None:
        history = self.history
        if missing := sorted(map(str, history.missing)):
            raise NotInLog(f"the log has no transaction {', '.join(missing)}")
        if not isinstance(self._start, Gtid) and (begin := history.begins_at or 0) > self._start:
            raise UndoFailed(
                f"the log begins at {shown_time(begin)}, so earlier transactions cannot be selected: "
                "give --since that time or a later one"
            )
        if closed := {table.schema for table in history.table_maps}.intersection(self._cluster.closed()):
            raise UndoFailed(f"an import is writing to {min(closed)}: correct the mistake on its source")

    async def _catch_up(self, session: Connection) -> None:
        """Read the log to its end into the plan, if that still holds."""
        await self._read_log(session)
        if self._revision != self.history.revision:
            raise ConnectionLost("the plan is outdated")  # a new session begins with a new one
        await self._planner.catch_up()

    async def _read_log(self, session: Connection) -> None:
        last = parse_gtid(await session.value("SELECT @@gtid_binlog_pos") or "")
        await self._cluster.log.read(self._start, last, self.history.visit)
        self.history.reach_end()

    async def _on_leader[Result](self, work: Callable[[Connection], Awaitable[Result]]) -> Result:
        """Run work again after each transient error; the session stays if it has only waited for a lock."""
        while True:
            try:
                session = self._session or await self._connect()
                try:
                    return await work(session)
                except ServerError as error:
                    if error.errno not in (Errno.LOCK_WAIT_TIMEOUT, Errno.LOCK_DEADLOCK):
                        raise
                    self._progress(f"interrupted: {error}")
                    await session.query("ROLLBACK")
            except (ConnectionLost, ServerError) as error:
                self._progress(f"interrupted: {error}")
                await self.aclose()
                if not is_transient(error):
                    raise
            await trio.sleep(RETRY_SECONDS)

    async def _connect(self) -> Connection:
        self._session = session = await self._cluster.target.connect()
        await session.query(_SESSION)
        # A piece decides by locking reads alone, and a newer version of a parent row is no error.
        if (await session.query(f"SHOW VARIABLES LIKE '{SNAPSHOT_ISOLATION}'")).rows:
            await session.query(f"SET SESSION {SNAPSHOT_ISOLATION} = OFF")
        return session
