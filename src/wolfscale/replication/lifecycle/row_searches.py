"""The node gives a replica a temporary index while it applies a large change to a table without a key.

A MariaDB replica finds each changed row of such a table by a table scan. An UPDATE of 100,000 rows, which the
primary runs in a second, takes a replica many minutes, and ten times the rows take 100 times as long. No
replica can become primary meanwhile. With any index the UPDATE takes seconds.

A transaction gets the index once it has proved slow, and is applied again. Changes of MyISAM, Aria and MEMORY
tables cannot be rolled back, so they get the index ahead, by an estimate.

The index exists on this server only, and no statement that copies the table's definition may see it. The
binlog server therefore sends no DDL while the index exists.
"""

from collections.abc import Callable, Sequence
from typing import Final

import trio

from wolfscale.common import logs
from wolfscale.common.tasks.timers import sleep_aligned
from wolfscale.mysql.catalog import Catalog, TableColumn, is_table
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.literals import identifier, literal
from wolfscale.replication.binlog_server.barriers import BinlogServerBarriers
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.lock_waits import used_tables
from wolfscale.replication.mariadb.replica.local_changes import alter_locally, query_locally
from wolfscale.replication.mariadb.schema import MARKER_TABLE, SCHEMA

log = logs.logger("wolfscale.replication.row_searches")

POLL_SECONDS = 1.0
TIMEOUT_SECONDS = 5.0
"""The node adds an index once a transaction has scanned for rows for this long."""
INDEX: Final = "wolfscale_row_search"
SCANS_FOR_AN_INDEX: Final = 100
"""Adding and dropping an index copies a MyISAM table twice, which is taken to cost this many table scans."""

_MIN_SCANNED_ROWS: Final = 2_000_000
"""A group gets no index ahead if it reads fewer rows than this without one."""
_WITNESS: Final = (SCHEMA, MARKER_TABLE)
"""This InnoDB table has the index too while a table of another engine has it.

Only InnoDB can list its indexes quickly, and an index must be found after a restart, in a clone and in a
restored backup.
"""
_INDEXED_ROWS_A_SECOND: Final = 200_000
"""An index is assumed to build at this speed; the node waits that much longer in case the scan finishes."""
_MAX_COLUMNS: Final = 16
_INNODB_KEY_BYTES: Final = 3072
_MYISAM_KEY_BYTES: Final = 1000
_WHOLE_BYTES: Final = 32
"""No column of the types in `_WHOLE` takes more of a key than this."""
_MAX_PREFIX: Final = 40
"""An index has at most this many characters of a string, of up to four bytes each."""
_WHOLE: Final = frozenset(
    {"tinyint", "smallint", "mediumint", "int", "bigint", "decimal", "float", "double", "bit"}
    | {"date", "datetime", "timestamp", "time", "year", "year(2)", "enum", "set", "uuid", "inet4", "inet6"}
)
_BY_PREFIX: Final = frozenset(
    {"char", "varchar", "tinytext", "text", "mediumtext", "longtext"}
    | {"binary", "varbinary", "tinyblob", "blob", "mediumblob", "longblob"}
)


class RowSearches:
    """The node watches a replica for slow row searches in tables without a key, and adds an index."""

    def __init__(self, database: Database, barriers: BinlogServerBarriers) -> None:
        """Set up the watch for slow row searches without starting it.

        Args:
            database: the server.
            barriers: the binlog server's barriers, which hold DDL back.
        """
        self._database = database
        self._barriers = barriers
        self._indexed_after: str | None = None
        self._refused: set[tuple[str, str]] = set()
        self._lock = trio.Lock()

    @property
    def has_indexes(self) -> bool:
        """Return whether the node has added an index and not yet dropped it."""
        return self._indexed_after is not None

    async def run(self, is_behind: Callable[[], bool]) -> None:
        """Add temporary indexes for slow row searches, and drop them afterwards, until cancelled.

        Args:
            is_behind: returns whether the log has a group that is not known to be applied.

        Raises:
            ServerError, ConnectionLost: the server refused a statement, or is gone.
        """
        # An earlier role may have left an index. While its transaction is still applied, DROP INDEX would
        # wait for the end of that, and no further table of it would get an index.
        async with self._lock:
            if self._indexed_after != str(await self._database.position()):
                await self._drop_indexes()
        await self._watch(is_behind)

    async def drop_used_indexes(self) -> None:
        """Drop the indexes if the group for which they were added has been applied.

        Raises:
            ServerError, ConnectionLost: the server refused a statement, or is gone.
        """
        async with self._lock:
            if self.has_indexes and self._indexed_after != str(await self._database.position()):
                await self._drop_indexes()

    async def index_ahead(self, table: tuple[str, str], rows: int) -> None:
        """Add an index to a non-transactional table if that is faster than searching for this many rows.

        The replica must be waiting for the group that changes the rows. No DDL may follow that group before
        `drop_used_indexes` has returned.

        Raises:
            ServerError, ConnectionLost: the server refused a statement, or is gone.
        """
        if rows < SCANS_FOR_AN_INDEX or not await self._gains_by_index(table, rows):
            return
        async with self._lock:
            self._indexed_after = str(await self._database.position())
            await alter_locally(self._database, _WITNESS, f"ADD INDEX IF NOT EXISTS {INDEX} (id)")
            await self._make_index(table, _MYISAM_KEY_BYTES)

    async def _gains_by_index(self, table: tuple[str, str], rows: int) -> bool:
        condition = is_table(table)
        # An index of unknown cardinality counts as a good one. Copying the table would compute its stored
        # generated columns again, under other settings than their writer had.
        found = await query_locally(
            self._database,
            table,
            f"SELECT 1 FROM information_schema.tables WHERE {condition} AND table_type = 'BASE TABLE' "
            f"AND engine IN ('MyISAM', 'Aria', 'MEMORY') AND table_rows >= {_MIN_SCANNED_ROWS // rows} "
            f"AND NOT EXISTS (SELECT 1 FROM information_schema.statistics WHERE {condition} "
            "AND (non_unique = 0 OR index_type = 'BTREE') "
            f"AND (cardinality IS NULL OR cardinality > {rows // SCANS_FOR_AN_INDEX})) "
            f"AND NOT EXISTS (SELECT 1 FROM information_schema.columns WHERE {condition} "
            "AND extra LIKE 'STORED GENERATED%')",
        )
        return bool(found.rows)

    async def _watch(self, is_behind: Callable[[], bool]) -> None:
        before, since = "", trio.current_time()
        while True:
            await sleep_aligned(POLL_SECONDS if self._indexed_after is None else POLL_SECONDS / 10)
            if self._indexed_after is None and not is_behind():
                before = ""
                continue
            position = str(await self._database.position())
            if self._indexed_after not in {None, position}:
                await self.drop_used_indexes()
            if position != before or not await self._database.replica.row_changer_ids():
                before, since = position, trio.current_time()
                continue
            impatient = trio.current_time() - since - TIMEOUT_SECONDS
            if impatient >= 0 and impatient >= await self._index_seconds():
                if tables := await self._tables_without_key():
                    async with self._lock:
                        await self._begin_anew(tables, position)
                since = trio.current_time()

    async def _index_seconds(self) -> float:
        """Estimate how long it takes to index the tables that the replica is changing."""
        rows = await self._database.query(
            f"SELECT MAX(table_rows) FROM information_schema.tables WHERE {await self._applied_tables()}"
        )
        return int(rows.value or 0) / _INDEXED_ROWS_A_SECOND

    async def _applied_tables(self) -> str:
        """Return an SQL condition for the tables that the applier's transactions have changed so far."""
        appliers = await self._database.replica.row_changer_ids()
        names = [name for applier in appliers for name in await used_tables(self._database.query, applier)]
        pairs = [f"({literal(schema)}, {literal(name)})" for schema, name in names]
        return f"(table_schema, table_name) IN ({', '.join(pairs)})" if pairs else "FALSE"

    async def _tables_without_key(self) -> list[tuple[str, str]]:
        """Return the changed tables that lack a key, or none if the transaction cannot be rolled back."""
        condition = await self._applied_tables()
        tables = await self._database.tables(condition)
        transactional = await self._database.tables(
            f"{condition} AND engine = 'InnoDB' AND table_type = 'BASE TABLE'"
        )
        if len(transactional) < len(tables):
            return []
        keys = await self._database.query(
            "SELECT table_schema, table_name FROM information_schema.statistics "
            f"WHERE {condition} GROUP BY table_schema, table_name, index_name "
            f"HAVING index_name = '{INDEX}' OR MAX(non_unique) = 0 AND SUM(nullable = 'YES') = 0"
        )
        found = self._refused | {(schema or "", name or "") for schema, name in keys.rows}
        return [table for table in tables if table not in found]

    async def _begin_anew(self, tables: Sequence[tuple[str, str]], position: str) -> None:
        """Stop the replica, add the indexes, and reapply the transaction that follows `position`."""
        self._barriers.hold_ddl()
        self._indexed_after = position
        # Afterwards the relay logs are discarded and filled again from the binlog server, without DDL.
        async with self._database.applier.stopped():
            for table in tables:
                await self._make_index(table, _INNODB_KEY_BYTES)

    async def _make_index(self, table: tuple[str, str], key_bytes: int) -> None:
        [columns] = (await Catalog(self._database.query).columns([TableName(*table)])).values()
        # An index that begins like a foreign key replaces the one that MariaDB has made for that key, and
        # could then never be dropped.
        found = await self._database.query(
            f"SELECT column_name FROM information_schema.key_column_usage WHERE {is_table(table)} "
            "AND referenced_table_name IS NOT NULL AND ordinal_position = 1"
        )
        referring = {name for (name,) in found.rows}
        parts = ", ".join(_index_parts([each for each in columns if each.name not in referring], key_bytes))
        if referring and not parts:
            self._refused.add(table)  # the replica searches by the index of a foreign key
            return
        log.info(
            "adding a temporary index to apply a large change to a table without a key", table=".".join(table)
        )
        # A replica does not search a MEMORY table's default kind of index, a hash, unless it is unique.
        in_memory = await self._database.tables(f"{is_table(table)} AND engine = 'MEMORY'")
        kind = " USING BTREE" if in_memory else ""
        try:
            await alter_locally(self._database, table, f"ADD INDEX IF NOT EXISTS {INDEX} ({parts}){kind}")
        except ServerError as error:
            self._refused.add(table)
            log.warning(
                "a temporary index could not be added to a table without a key, so replication may lag: "
                "give the table a primary key",
                table=".".join(table),
                reason=str(error),
            )

    async def _drop_indexes(self) -> None:
        # Check InnoDB's own list first, because information_schema.statistics opens every table.
        found = await self._database.query(
            f"SELECT 1 FROM information_schema.innodb_sys_indexes WHERE name = '{INDEX}' LIMIT 1"
        )
        if found.rows:
            self._indexed_after = ""  # no position needs them, should this be cancelled
            tables = await self._database.query(
                "SELECT DISTINCT table_schema, table_name FROM information_schema.statistics "
                f"WHERE index_name = '{INDEX}'"
            )
            names = [(schema or "", name or "") for schema, name in tables.rows]
            for table in sorted(names, key=lambda table: table == _WITNESS):
                await alter_locally(self._database, table, f"DROP INDEX IF EXISTS {INDEX}")
        self._indexed_after = None
        self._barriers.release_ddl()


def _index_parts(columns: Sequence[TableColumn], key_bytes: int) -> list[str]:
    """Return the parts of an index on the first columns that can be indexed, within a key's length."""
    lengths = [
        (identifier(each.name), 0 if each.type in _WHOLE else each.max_characters)
        for each in columns
        if each.type in _WHOLE or (each.type in _BY_PREFIX and each.max_characters)
        if not each.expression and "COMPRESSED" not in each.full_type
    ][:_MAX_COLUMNS]
    strings = sum(length > 0 for _, length in lengths)
    room = key_bytes - _WHOLE_BYTES * (len(lengths) - strings)
    prefix = min(_MAX_PREFIX, room // (4 * max(strings, 1)) - 1)
    return [f"{name}({min(length, prefix)})" if length else name for name, length in lengths]
