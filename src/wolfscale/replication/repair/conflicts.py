"""A replica that cannot apply a group keeps its data, reports a concern, and goes on with the log.

The failure shows that two servers differ, but not which is right: the leader's comparison decides that. Rows
are applied by a `RowApplier`. A statement that fails is left out.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager
from functools import cached_property, partial
from itertools import takewhile

import trio

from wolfscale.common import logs
from wolfscale.mysql.binlog.events import query_text
from wolfscale.mysql.binlog.format import build_format_description
from wolfscale.mysql.binlog.header import CHECKSUM_BYTES, EventType
from wolfscale.mysql.binlog.row_changes import RowChange, binlog_statement
from wolfscale.mysql.binlog.rows import ROWS_EVENTS, TABLE_ID
from wolfscale.mysql.binlog.selection import whole_events
from wolfscale.mysql.catalog import ForeignKey
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.client import Connection
from wolfscale.mysql.errors import ServerError
from wolfscale.replication.comparison.definitions import reached_by_cascades
from wolfscale.replication.comparison.reader import ROW_SESSION, LocalReader, Reader, catalog_of
from wolfscale.replication.errors import DatabaseUnavailable
from wolfscale.replication.log.group_reader import GroupReader, LoggedGroup
from wolfscale.replication.log.group_tables import group_tables
from wolfscale.replication.mariadb.replica.applier_limits import lift_limits
from wolfscale.replication.mariadb.replica.replica_errors import (
    RETRY_SECONDS,
    TRANSIENT_ERRNOS,
    ReplicaBroken,
)
from wolfscale.replication.members.damage import DEFINITIONS
from wolfscale.replication.members.notice import Cause
from wolfscale.replication.recovery.boot import move
from wolfscale.replication.repair.context import ConflictContext
from wolfscale.replication.repair.displaced_rows import DisplacedRows
from wolfscale.replication.repair.row_applier import RowApplier
from wolfscale.replication.repair.saved_rows import SavedRows

log = logs.logger("wolfscale.replication.repair")

COMMIT_SECONDS = 60.0
"""The position must follow a commit, so a change of role waits this long for both."""
_XA_END = b"XA END "
_WITHOUT_CHANGES = frozenset({EventType.GTID, EventType.XID, EventType.XA_PREPARE, EventType.ANNOTATE_ROWS})


class Conflicts:
    """This object takes a replica past the groups at which its SQL thread stops."""

    def __init__(self, context: ConflictContext) -> None:
        self._context = context
        self._repetition = logs.Repetition()

    @cached_property
    def _saved(self) -> SavedRows:
        return SavedRows.beside(self._context.records.directory)

    async def get_past(self, stop: ReplicaBroken) -> None:
        """Apply what can be applied of the group that has failed, and start the replica threads after it.

        Raises:
            ReplicaBroken: only a repair or a clone gets past the group.
            WolfScaleError, OSError: the server or its disk failed.
        """
        context = self._context
        applier = context.database.applier
        async with applier.stopped():
            reader, groups = await self._next_groups()
            if not groups:
                raise stop
            report = partial(self._report, stop, groups[0].gtid.sequence)
            try:
                await _Batch(context, reader, groups, self._saved, report).run()
            except ServerError as error:
                if error.errno not in TRANSIENT_ERRNOS or not applier.is_attached:
                    raise
                if times := self._repetition.times(error.errno):
                    log.warning("replica stopped, trying again", errno=error.errno, times=times)
                await trio.sleep(RETRY_SECONDS)

    async def _report(
        self, stop: ReplicaBroken, sequence: int, cause: Cause, tables: Collection[TableName] | None
    ) -> None:
        names = ", ".join(sorted(str(table) for table in tables or () if table.name)[:10])
        if times := self._repetition.times((cause, names)):
            log.warning(
                "this replica's rows conflict with a replicated change, and are repaired from the log"
                if cause is Cause.CONFLICT
                else "this replica skipped a change that it cannot apply, so its data may differ: "
                "see `wolfscale status`",
                tables=names,
                errno=stop.errno,
                reason=stop.message,
                times=times,
            )
        await self._context.report(cause, tables, sequence)

    async def _next_groups(self) -> tuple[GroupReader, Sequence[LoggedGroup]]:
        """Return the next group, with the transactions after it; the binlog server may have joined them."""
        context = self._context
        position = await context.database.position()
        index = context.log.find_sequence(position.sequence) if position else 0
        reader = GroupReader(context.log, (index or 0) + 1)
        groups: list[LoggedGroup] = []
        while reader.has_more and not groups:
            groups = reader.read()
            await trio.lowlevel.checkpoint()
        alike = list(
            takewhile(lambda group: group.transactional and group.format == groups[0].format, groups)
        )
        return reader, alike[: context.binlog_server.gate.holds.admit(alike)] or groups[:1]


class _Batch:
    """A batch of groups is applied in one transaction, together with its position."""

    def __init__(
        self,
        context: ConflictContext,
        reader: GroupReader,
        groups: Sequence[LoggedGroup],
        saved: SavedRows,
        report: Callable[[Cause, Collection[TableName] | None], Awaitable[None]],
    ) -> None:
        self._on_concern = report
        self._reported: set[tuple[Cause, TableName | None]] = set()
        self._context = context
        self._reader = reader
        self._groups = groups
        self._saved = saved
        self._cascades: set[ForeignKey] | None = None

    async def run(self) -> None:
        context, first, last = self._context, self._groups[0], self._groups[-1].gtid
        named = None if first.transactional else group_tables(first.gtid, self._reader.bodies(first))
        if named is not None and named.is_statement:
            is_unknown = named.tables is None or named.is_xa
            await self._report(Cause.OMISSION, None if is_unknown else [*(named.tables or ()), DEFINITIONS])
            with _undivided():
                await move(context.database, context.records, last)
            return
        xid = self._xid(first) if named is not None and named.is_xa else b""
        async with self._session() as session:
            # Generated columns need the zone (MARIADB.md, 40.3), and the names of savepoints the mode.
            await session.query("SET time_zone=DEFAULT, sql_mode=CONCAT(@@sql_mode, ',ANSI_QUOTES')")
            await session.query(b"XA START " + xid if xid else b"BEGIN")
            await self._apply(session)
            await trio.to_thread.run_sync(self._saved.sync)
            if not xid:
                await session.query(
                    "INSERT INTO mysql.gtid_slave_pos SELECT 0, IFNULL(MAX(sub_id), 0) + 1, "
                    f"{last.server_id}, {last.sequence} FROM mysql.gtid_slave_pos"
                )
            with _undivided(), context.database.applier.moving():
                for statement in (_XA_END + xid, b"XA PREPARE " + xid) if xid else (b"COMMIT",):
                    await session.query(statement)
                await session.aclose()  # this hands a prepared transaction over to the server
                await move(context.database, context.records, last)

    async def _apply(self, session: Connection) -> None:
        context = self._context
        async with self._session() as scratch:
            local = LocalReader(scratch, context.database, context.log, context.binlog_server, yields=False)
            displaced = DisplacedRows(scratch, local, self._saved)
            rows = RowApplier(
                context.database,
                session,
                displaced,
                report=self._report,
                children=lambda table: self._children(local, table),
            )
            for group in self._groups:
                await self._apply_group(group, session, rows)
            await displaced.close()

    async def _apply_group(self, group: LoggedGroup, session: Connection, rows: RowApplier) -> None:
        if group.alter is not None:
            return  # its phase changes nothing
        table_maps = {}
        for event in whole_events(self._reader.bodies(group)):
            kind, sql = event[4], _sql(event)
            if kind == EventType.TABLE_MAP:
                table_maps[event[TABLE_ID]] = event
            elif kind in ROWS_EVENTS:
                if (table_map := table_maps.get(event[TABLE_ID])) is not None:  # or it only ends a statement
                    await rows.apply(
                        RowChange(table_map=table_map, event=event), again=not group.transactional
                    )
            elif sql.startswith((b"SAVEPOINT ", b"ROLLBACK TO ")):
                await session.query(sql)
            elif not (kind in _WITHOUT_CHANGES or sql == b"COMMIT" or sql.startswith(_XA_END)):
                await self._report(
                    Cause.OMISSION, group_tables(group.gtid, self._reader.bodies(group)).tables
                )

    def _xid(self, group: LoggedGroup) -> bytes:
        statements = map(_sql, whole_events(self._reader.bodies(group)))
        return next((sql.removeprefix(_XA_END) for sql in statements if sql.startswith(_XA_END)), b"")

    @asynccontextmanager
    async def _session(self) -> AsyncIterator[Connection]:
        async with await self._context.database.connect() as connection:
            for statement in (
                ROW_SESSION,
                lift_limits(),
                "SET SESSION sql_log_bin=0, sql_quote_show_create=1",
                "SET SESSION TRANSACTION ISOLATION LEVEL READ UNCOMMITTED",
            ):
                await connection.query(statement)
            description = build_format_description(self._groups[0].format, server_id=1)
            await connection.query(binlog_statement(description))
            yield connection

    async def _report(self, cause: Cause, tables: Collection[TableName] | None) -> None:
        concerns = {(cause, table) for table in ([None] if tables is None else tables)}
        if not concerns <= self._reported:
            self._reported |= concerns
            await self._on_concern(cause, tables)

    async def _children(self, local: Reader, table: TableName) -> set[TableName]:
        if self._cascades is None:
            self._cascades = await catalog_of(local).cascades()
        return reached_by_cascades({table}, self._cascades)


@contextmanager
def _undivided() -> Iterator[None]:
    """Let no change of role interrupt the block; if the server hangs, its recovery finds the position."""
    with trio.move_on_after(COMMIT_SECONDS, shield=True) as limit:
        yield
    if limit.cancelled_caught:
        raise DatabaseUnavailable(f"it has not committed and set its position within {COMMIT_SECONDS:g} s")


def _sql(event: bytes) -> bytes:
    return query_text(event, len(event) - CHECKSUM_BYTES) if event[4] == EventType.QUERY else b""
