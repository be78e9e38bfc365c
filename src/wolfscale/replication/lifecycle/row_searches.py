"""Gives a replica an index while it applies a large change of a table without a key.

MariaDB's replicas find each changed row of such a table by reading the table from its beginning. An UPDATE of
100,000 rows, which the primary makes in a second, takes them many minutes, ten times the rows 100 times that.
Until then none of them can become primary. With any index it takes seconds.

The index is this server's own, and nothing that copies a table's definition may see it. So the feed serves no
definition while it is there.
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
"""A transaction that has searched rows for so long gets an index."""
INDEX: Final = "wolfscale_row_search"

_INDEXED_ROWS_A_SECOND: Final = 200_000
"""A transaction may search for as long as making the index takes, at this speed: it could be done by then."""
_LOCK_SECONDS: Final = 5
"""How long clients' transactions may keep the table from getting or losing its index."""
_END_SECONDS: Final = 10.0
_MAX_COLUMNS: Final = 16
_PREFIX: Final = 40
"""Sixteen times as many characters are less than the 3,072 bytes that an index may have."""
_WHOLE: Final = frozenset(
    {"tinyint", "smallint", "mediumint", "int", "bigint", "decimal", "float", "double", "bit"}
    | {"date", "datetime", "timestamp", "time", "year", "enum", "set", "uuid", "inet4", "inet6"}
)
_BY_PREFIX: Final = frozenset(
    {"char", "varchar", "tinytext", "text", "mediumtext", "longtext"}
    | {"binary", "varbinary", "tinyblob", "blob", "mediumblob", "longblob"}
)


class RowSearches:
    """Watches what one replica applies."""

    def __init__(self, database: Database, barriers: FeedBarriers, is_behind: Callable[[], bool]) -> None:
        """Prepare; nothing runs yet.

        Args:
            database: the server.
            barriers: keep definitions back.
            is_behind: whether the log has something that is not known to be applied.
        """
        self._database = database
        self._barriers = barriers
        self._is_behind = is_behind
        self._indexed_after: str | None = None
        self._refused: set[tuple[str, str]] = set()

    async def run(self) -> None:
        """Run until cancelled.

        Raises:
            ServerError, ConnectionLost: the server refused a statement, or is gone.
        """
        await self._drop_indexes()  # An earlier role may have ended with one.
        try:
            await self._watch()
        finally:
            with trio.move_on_after(_END_SECONDS, shield=True), suppress(ServerError, ConnectionLost):
                # A primary shows its definitions to all. What is still being applied needs the index.
                if self._indexed_after not in {None, str(await self._database.position())}:
                    await self._drop_indexes()

    async def _watch(self) -> None:
        before, since = "", trio.current_time()
        while True:
            await sleep_aligned(POLL_SECONDS if self._indexed_after is None else POLL_SECONDS / 10)
            if self._indexed_after is None and not self._is_behind():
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
        """How long making an index for what is applied may take."""
        rows = await self._database.query(
            f"SELECT MAX(table_rows) FROM information_schema.tables WHERE {await self._applied_tables()}"
        )
        return int(rows.value or 0) / _INDEXED_ROWS_A_SECOND

    async def _applied_tables(self) -> str:
        """The condition for the tables that the present transactions have changed so far."""
        appliers = await self._database.replica.row_changer_ids()
        names = [name for applier in appliers for name in await used_tables(self._database.query, applier)]
        pairs = [f"({literal(schema)}, {literal(name)})" for schema, name in names]
        return f"(table_schema, table_name) IN ({', '.join(pairs)})" if pairs else "FALSE"

    async def _tables_without_key(self) -> list[tuple[str, str]]:
        """The tables whose rows are hard to find; none where stopping would leave half a transaction."""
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
        """Have the transaction after a position applied from its beginning, with indexes."""
        self._barriers.hold_ddl()
        self._indexed_after = position
        await self._database.replica.stop()
        try:
            for schema, name in tables:
                log.info("making an index: the table has no key to find rows by", table=f"{schema}.{name}")
                await self._make_index(schema, name)
        finally:
            with trio.move_on_after(_END_SECONDS, shield=True), suppress(ServerError, ConnectionLost):
                # The relay logs are thrown away and filled again from the feed, without definitions.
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
        # The general view opens every table.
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
        """Change a table without a trace in the binlog, past clients' transactions that have read it."""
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
    """What stands for a column in an index; "" for one that cannot be in it. Pure."""
    name, kind, length = identifier(column[0] or ""), column[1] or "", int(column[2] or 0)
    if kind in _WHOLE:
        return name
    return f"{name}({min(length, _PREFIX)})" if kind in _BY_PREFIX and length else ""
