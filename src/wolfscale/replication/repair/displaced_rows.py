"""A row of the log may have a unique key of rows that its writer lacked; these are saved before they go.

Only a server can read a row image and compare its keys. So the row is put into a scratch table first.
"""

from collections import defaultdict

from wolfscale.mysql.binlog.errors import BinlogError
from wolfscale.mysql.binlog.row_changes import RowChange
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.client import Connection
from wolfscale.mysql.literals import identifier
from wolfscale.replication.comparison.reader import Reader, catalog_of, quoted
from wolfscale.replication.comparison.rows import Table, describe
from wolfscale.replication.recovery.scope import SYSTEM_SCHEMA
from wolfscale.replication.repair.saved_rows import SavedRows
from wolfscale.replication.repair.zoned_indexes import wrong_in_utc

SCRATCH = TableName(SYSTEM_SCHEMA, "wolfscale_conflict_log")
"""Comparisons ignore the logs of the schema `mysql`, and so a scratch table that a crash has left."""


class DisplacedRows:
    """This object saves the rows that one transaction overwrites.

    Args:
        scratch: an unlogged session beside the transaction, which sees its rows (READ UNCOMMITTED).
        reader: reads in that session.
        saved: receives the rows.
    """

    def __init__(self, scratch: Connection, reader: Reader, saved: SavedRows) -> None:
        self._reader = reader
        self._scratch = scratch
        self._saved = saved
        self._table: Table | None = None
        self._keys: list[str] = []

    async def save(self, insertion: RowChange) -> None:
        """Save the rows that have a unique key in common with a row that is about to be inserted.

        Raises:
            ServerError, BinlogError: the rows cannot be found, and must not be overwritten.
            BeyondRepair, OSError: the rows cannot be saved.
        """
        table = await self._prepare(insertion.table)
        await self._scratch.query(f"DELETE FROM {quoted(SCRATCH)}")
        await self._scratch.query(insertion.moved_to(SCRATCH).statement)
        await self._saved.save(self._reader, table, f"({' OR '.join(self._keys) or 'FALSE'})")

    async def close(self) -> None:
        """Drop the scratch table."""
        if self._table is not None:
            await self._scratch.query(f"DROP TABLE IF EXISTS {quoted(SCRATCH)}")

    async def _prepare(self, name: TableName) -> Table:
        if self._table is not None and self._table.name == name:
            return self._table
        self._table = None
        if (table := await describe(self._reader, name, "")) is None:
            raise BinlogError(f"{name} has no rows of its own")
        if any(part.is_unique for _, part in await wrong_in_utc(self._reader, table)):
            raise BinlogError(f"a unique key of {name} depends on the time zone")
        await self._scratch.query(f"CREATE OR REPLACE TABLE {quoted(SCRATCH)} LIKE {quoted(name)}")
        keys = defaultdict(list)
        for part in (await catalog_of(self._reader).indexes([name]))[name]:
            if part.is_unique:
                column = identifier(part.column)
                value = f"LEFT({column}, {part.prefix})" if part.prefix else column
                keys[part.key].append(f"{value} = (SELECT {value} FROM {quoted(SCRATCH)})")
        self._table, self._keys = table, [" AND ".join(parts) for parts in keys.values()]
        return table
