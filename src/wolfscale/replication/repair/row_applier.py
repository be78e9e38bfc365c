"""A row applier makes the changes of rows events in a session of the node, also where they do not fit.

MariaDB's idempotent mode would drop an UPDATE of a missing row, overwrite rows without a trace, and delete
their children on the way. Here each row ends up as the log has it, and no other row is lost: a row that is in
the way is saved first. A change that cannot be made like that is left out, and reported.
"""

from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress
from dataclasses import dataclass

from wolfscale.mysql.binlog.errors import BinlogError
from wolfscale.mysql.binlog.row_changes import RowChange
from wolfscale.mysql.catalog import Catalog, is_table
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.client import Connection
from wolfscale.mysql.error_numbers import Errno, is_corruption
from wolfscale.mysql.errors import ServerError
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.replica.replica_errors import OF_THE_TABLE, TRANSIENT_ERRNOS, ReplicaBroken
from wolfscale.replication.members.notice import Cause
from wolfscale.replication.repair.displaced_rows import DisplacedRows

_DUPLICATES = frozenset({Errno.DUP_KEY, Errno.DUP_ENTRY, Errno.DUP_ENTRY_WITH_KEY_NAME})
CONFLICTS = _DUPLICATES | {
    Errno.KEY_NOT_FOUND,
    Errno.NO_REFERENCED_ROW,
    Errno.ROW_IS_REFERENCED,
    Errno.NO_REFERENCED_ROW_2,
    Errno.ROW_IS_REFERENCED_2,
}
"""A row change that does not fit the present rows gets one of these errors."""

Report = Callable[[Cause, Collection[TableName]], Awaitable[None]]
"""This function records a concern about tables, before they are changed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Traits:
    """These traits of a table decide what can be done with a change that does not fit.

    Attributes:
        has_key: whether a key identifies each row, so that a change can be made twice.
        has_transactions: whether a change that fails leaves nothing behind.
        hides_rows: whether a replica may fail to find a row that is there (docs/differences.md).
    """

    has_key: bool
    has_transactions: bool
    hides_rows: bool


class RowApplier:
    """A row applier works in one open transaction.

    Args:
        database: the server, whose replica threads are stopped.
        session: the connection with the transaction.
        displaced: saves the rows that are overwritten.
        report: records the concerns.
        children: returns the tables that a table's foreign keys cascade to.
    """

    def __init__(
        self,
        database: Database,
        session: Connection,
        displaced: DisplacedRows,
        *,
        report: Report,
        children: Callable[[TableName], Awaitable[Collection[TableName]]],
    ) -> None:
        self._database = database
        self._session = session
        self._displaced = displaced
        self._report = report
        self._children = children
        self._traits: dict[TableName, _Traits] = {}

    async def apply(self, change: RowChange, *, again: bool) -> None:
        """Make a change, or report that it is left out.

        Args:
            change: the change.
            again: whether a part of the change may have been made already.

        Raises:
            ServerError: the error is transient, and the transaction must be tried again.
            ReplicaBroken: an error has rolled the transaction back.
        """
        table = change.table
        try:
            if again and not ((traits := await self._traits_of(table)).has_key or traits.has_transactions):
                await self._leave_out(table, is_fault=traits.hides_rows)
            elif not await self._fits(change, CONFLICTS):
                for row, deletion, insertion in change.each_row():
                    await self._apply_row(row, deletion, insertion)
        except BinlogError:
            await self._leave_out(table)
        except ServerError as error:
            if error.errno in TRANSIENT_ERRNOS - OF_THE_TABLE:
                raise
            if is_corrupt := is_corruption(error.errno, error.message):
                await self._report(Cause.CORRUPTION, [table])
            if await self._session.value("SELECT @@in_transaction") != "1":
                raise ReplicaBroken(error.errno, f"a change of {table} has ended the transaction") from error
            await self._leave_out(table, is_fault=is_corrupt or error.errno in OF_THE_TABLE)

    async def _apply_row(
        self, row: RowChange, deletion: RowChange | None, insertion: RowChange | None
    ) -> None:
        if await self._fits(row, CONFLICTS):
            return
        table = row.table
        if deletion is not None and not (traits := await self._traits_of(table)).has_key:
            await self._leave_out(table, is_fault=traits.hides_rows)  # nothing shows which row was meant
            return
        await self._report(Cause.CONFLICT, [table])
        if deletion is not None:
            await self._report(Cause.OMISSION, await self._children(table))
        if insertion is not None:
            await self._displaced.save(insertion)
        # Aria refuses savepoints.
        if can_roll_back := (await self._traits_of(table)).has_transactions:
            await self._session.query("SAVEPOINT wolfscale_row")
        try:
            if deletion is not None:
                await self._fits(deletion, {Errno.KEY_NOT_FOUND})
            if insertion is not None and not await self._fits(insertion, _DUPLICATES):
                await self._overwrite(insertion)
        except ServerError:
            if can_roll_back:
                with suppress(ServerError):
                    await self._session.query("ROLLBACK TO SAVEPOINT wolfscale_row")
            raise

    async def _overwrite(self, insertion: RowChange) -> None:
        async with self._database.applier.lenient():
            await self._session.query(insertion.statement)

    async def _fits(self, change: RowChange, expected: Collection[int]) -> bool:
        try:
            await self._session.query(change.statement)
        except ServerError as error:
            if error.errno not in expected:
                raise
            return False
        return True

    async def _leave_out(self, table: TableName, *, is_fault: bool = False) -> None:
        await self._report(Cause.FAULT if is_fault else Cause.OMISSION, [table, *await self._children(table)])

    async def _traits_of(self, table: TableName) -> _Traits:
        if table not in self._traits:
            catalog = Catalog(self._database.query)
            columns = (await catalog.columns([table]))[table]
            has_key = any(column.is_primary for column in columns)
            is_awkward = (
                bool(await catalog.names(f"{is_table(table)} AND engine = 'CSV'"))
                or any(part.type == "SPATIAL" for part in (await catalog.indexes([table]))[table])
                or any("VIRTUAL" in column.extra for column in columns)
            )
            self._traits[table] = _Traits(
                has_key=has_key,
                has_transactions=bool(await catalog.names(f"{is_table(table)} AND engine = 'InnoDB'")),
                hides_rows=is_awkward and not has_key,
            )
        return self._traits[table]
