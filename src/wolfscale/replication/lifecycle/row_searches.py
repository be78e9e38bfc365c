"""The node gives a replica a temporary index while it applies a large change to a table without a key.

A MariaDB replica finds each changed row of such a table by a table scan. An UPDATE of 100,000 rows, which the
primary runs in a second, takes a replica many minutes, and ten times the rows take 100 times as long. No
replica can become primary meanwhile. With any index the UPDATE takes seconds.

The index exists on this server only, and no statement that copies the table's definition may see it. The feed
therefore sends no DDL while the index exists.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Final

import trio

from wolfscale import logs
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.literals import identifier, literal
from wolfscale.net.timers import sleep_aligned
from wolfscale.replication.feed.barriers import FeedBarriers
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.lock_waits import lock_holders, used_tables

log = logs.logger("wolfscale.replication.row_searches")

POLL_SECONDS = 1.0
TIMEOUT_SECONDS = 5.0
"""The node adds an index once a transaction has scanned for rows for this long."""
INDEX: Final = "wolfscale_row_search"

_INDEXED_ROWS_A_SECOND: Final = 200_000
"""An index is assumed to build at this speed; the node waits that much longer in case the scan finishes."""
_LOCK_SECONDS: Final = 5
"""Clients' transactions may block adding or dropping the index for this long before they are killed."""
_END_SECONDS: Final = 10.0
_MAX_COLUMNS: Final = 16
_PREFIX: Final = 40
"""An index has this many characters of a string, so 16 columns stay below its limit of 3,072 bytes."""
_WHOLE: Final = frozenset(
    {"tinyint", "smallint", "mediumint", "int", "bigint", "decimal", "float", "double", "bit"}
    | {"date", "datetime", "timestamp", "time", "year", "enum", "set", "uuid", "inet4", "inet6"}
)
_BY_PREFIX: Final = frozenset(
    {"char", "varchar", "tinytext", "text", "mediumtext", "longtext"}
    | {"binary", "varbinary", "tinyblob", "blob", "mediumblob", "longblob"}
)


class RowSearches:
    """The node watches a replica for slow row searches in tables without a key, and adds an index."""

    def __init__(self, database: Database, barriers: FeedBarriers) -> None:
        """Set up the watch for slow row searches without starting it.

        Args:
            database: the server.
            barriers: the feed's barriers, which hold DDL back.
        """
        self._database = database
        self._barriers = barriers
        self._indexed_after: str | None = None
        self._refused: set[tuple[str, str]] = set()

    async def run(self, is_behind: Callable[[], bool]) -> None:
        """Add temporary indexes for slow row searches, and drop them afterwards, until cancelled.

        Args:
            is_behind: returns whether the log has a group that is not known to be applied.

        Raises:
            ServerError, ConnectionLost: the server refused a statement, or is gone.
        """
        # An earlier role may have left an index. While its transaction is still applied, DROP INDEX would
        # wait for the end of that, and no further table of it would get an index.
        if self._indexed_after != str(await self._database.position()):
            await self._drop_indexes()
        try:
            await self._watch(is_behind)
        finally:
            with trio.move_on_after(_END_SECONDS, shield=True), suppress(ServerError, ConnectionLost):
                # A primary must not expose the index, but a transaction that is still being applied needs it.
                if self._indexed_after not in {None, str(await self._database.position())}:
                    await self._drop_indexes()

    async def _watch(self, is_behind: Callable[[], bool]) -> None:
        before, since = "", trio.current_time()
        while True:
            await sleep_aligned(POLL_SECONDS if self._indexed_after is None else POLL_SECONDS / 10)
            if self._indexed_after is None and not is_behind():
                before = ""
                continue
            position = str(await self._database.position())
            if self._indexed_after not in {None, position}:
                await self._drop_indexes()
            if position != before or not await self._database.replica.row_changer_ids():
                before, since = position, trio.current_time()
                continue
            impatient = trio.current_time() - since - TIMEOUT_SECONDS
            if impatient >= 0 and impatient >= await self._index_seconds():
                if tables := await self._tables_without_key():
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
        plain = await self._database.tables(
            f"{condition} AND engine = 'InnoDB' AND table_type = 'BASE TABLE'"
        )
        if len(plain) < len(tables):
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
        await self._database.replica.stop()
        try:
            for schema, name in tables:
                log.info("making an index: the table has no key to find rows by", table=f"{schema}.{name}")
                await self._make_index(schema, name)
        finally:
            with trio.move_on_after(_END_SECONDS, shield=True), suppress(ServerError, ConnectionLost):
                # The relay logs are discarded and filled again from the feed, without DDL.
                await self._database.replica.restart()

    async def _make_index(self, schema: str, name: str) -> None:
        columns = await self._database.query(
            "SELECT column_name, data_type, character_maximum_length FROM information_schema.columns "
            f"WHERE table_schema = {literal(schema)} AND table_name = {literal(name)} "
            "AND is_generated = 'NEVER' AND column_type NOT LIKE '%COMPRESSED%' ORDER BY ordinal_position"
        )
        parts = [part for row in columns.rows if (part := _index_part(row))]
        try:
            await self._alter(schema, name, f"ADD INDEX {INDEX} ({', '.join(parts[:_MAX_COLUMNS])})")
        except ServerError as error:
            self._refused.add((schema, name))
            log.warning("the table gets no index", table=f"{schema}.{name}", reason=str(error))

    async def _drop_indexes(self) -> None:
        # Check InnoDB's own list first, because information_schema.statistics opens every table.
        found = await self._database.query(
            f"SELECT 1 FROM information_schema.innodb_sys_indexes WHERE name = '{INDEX}' LIMIT 1"
        )
        if found.rows:
            tables = await self._database.query(
                "SELECT DISTINCT table_schema, table_name FROM information_schema.statistics "
                f"WHERE index_name = '{INDEX}'"
            )
            for schema, name in tables.rows:
                await self._alter(schema or "", name or "", f"DROP INDEX IF EXISTS {INDEX}")
        self._indexed_after = None
        self._barriers.release_ddl()

    async def _alter(self, schema: str, name: str, change: str) -> None:
        """Alter a table without writing to the binlog, and kill the client sessions that block it."""
        failure: ServerError | ConnectionLost | None = None
        async with await self._database.connect() as connection, trio.open_nursery() as nursery:
            nursery.start_soon(self._end_readers, connection.connection_id, schema, name)
            try:
                await connection.query("SET SESSION sql_log_bin=0")
                await connection.query(f"ALTER TABLE {identifier(schema)}.{identifier(name)} {change}")
            except (ServerError, ConnectionLost) as error:
                failure = error
            nursery.cancel_scope.cancel()
        if failure is not None:
            raise failure

    async def _end_readers(self, connection_id: int, schema: str, name: str) -> None:
        while True:
            await trio.sleep(_LOCK_SECONDS)
            if await self._database.replica.waits_for_table(connection_id):
                table = (schema, name)
                for holder in await lock_holders(self._database.query, connection_id, table=table) or ():
                    if holder.user not in {"system user", self._database.account.user}:
                        await self._database.sessions.kill(holder.connection_id)


def _index_part(column: Sequence[str | None]) -> str:
    """Return a column's part of an index definition, or "" if the column cannot be indexed."""
    name, kind, length = identifier(column[0] or ""), column[1] or "", int(column[2] or 0)
    if kind in _WHOLE:
        return name
    return f"{name}({min(length, _PREFIX)})" if kind in _BY_PREFIX and length else ""
