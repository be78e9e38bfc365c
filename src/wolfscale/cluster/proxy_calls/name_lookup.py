"""A node tells its proxies which names of its MariaDB are replica-safe (`proxy.cluster.replica_safe_names`).

It reads only the definitions that a name reaches, with its own account, which sees all of them.
"""

import functools
from collections.abc import Sequence

import trio

from wolfscale.errors import WolfScaleError
from wolfscale.mysql.catalog import Query, is_table
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.literals import literal
from wolfscale.proxy.cluster.replica_safe_names import ReplicaSafety
from wolfscale.proxy.cluster.table_changes import slots_of
from wolfscale.proxy.cluster.view import Views
from wolfscale.proxy.rules.query_tokens import tables_of_replica_safe_view
from wolfscale.replication.log.recent_changes import Rebindings

_tables_of = functools.lru_cache(maxsize=256)(tables_of_replica_safe_view)
SHARES_ROWS = (
    "engine NOT IN ('InnoDB', 'MyISAM', 'Aria', 'MEMORY', 'CSV', 'ARCHIVE', 'BLACKHOLE', 'SEQUENCE')"
)
"""This condition holds for a table that may have the rows of other tables, as a MERGE table does."""
_OF_SESSION = "generation_expression REGEXP " + literal('@[@`"]|connection_id[(]')


def session_columns(table: TableName) -> str:
    """Return a query for a table's virtual columns that depend on the session or the server."""
    return f"SELECT 1 FROM information_schema.columns WHERE {is_table(table)} AND {_OF_SESSION}"


class _InDoubt(WolfScaleError):
    """A definition is about to change, or MariaDB cannot show it now."""


class NameLookup:
    """This class responds to the call `plain_names`.

    Args:
        query: runs a statement on the node's MariaDB, with the node's account.
        rebindings: the index that has each rebinding before the node's MariaDB does.
        views: the views with the applied position of that server.
    """

    def __init__(self, query: Query, rebindings: Rebindings, views: Views) -> None:
        self._query = query
        self._rebindings = rebindings
        self._views = views
        self._one_query = trio.Lock()

    async def plain_names(self, names: Sequence[TableName], since: int | None) -> ReplicaSafety:
        """Return which names are replica-safe; see `NodeCalls.plain_names`."""
        applied = self._views.progress.applied_sequence
        stable = applied if since is None else min(applied, since)
        found: list[tuple[bool | None, list[TableName]]] = []
        slots: list[tuple[int, ...] | None] = []
        for name in names:
            try:
                reached = await self._meanings(name)
                verdict = await self._is_replica_safe(reached, stable)
                slots.append(await self._slots(reached) if verdict else None)
                found.append((verdict, reached))
            except _InDoubt:
                slots.append(None)
                found.append((None, []))
        # The server may have applied DDL while it was asked.
        safe = [is_safe if self._are_stable(reached, stable) else None for is_safe, reached in found]
        if None in safe:
            self._views.follow_server()
        return ReplicaSafety(rebound=self._rebindings.newest, plain=safe, slots=slots)

    async def _slots(self, tables: list[TableName]) -> tuple[int, ...] | None:
        """Return the slots of some tables, or None if a write to another table can change one of them."""
        for table in tables:
            # A column's default may advance a sequence.
            if table.is_valid and "1" in await self._values(
                f"SELECT {SHARES_ROWS} OR table_type = 'SEQUENCE' FROM information_schema.tables "
                f"WHERE {is_table(table)}"
            ):
                return None
        return slots_of(tables)

    def _are_stable(self, tables: list[TableName], sequence: int) -> bool:
        return all(self._rebindings.sequence_of(table) <= sequence for table in tables)

    async def _is_replica_safe(self, reached: list[TableName], stable: int) -> bool:
        """Return whether some tables or views are replica-safe, and append all that they reach to
        the list.
        """
        for table in reached:
            if not self._are_stable([table], stable):
                raise _InDoubt
            if not table.is_valid:
                continue
            definitions = await self._values(
                f"SELECT view_definition FROM information_schema.views WHERE {is_table(table)}"
            )
            if not definitions and await self._values(session_columns(table)):
                return False
            for definition in definitions:
                # Commits would wait while this thread scanned a long definition.
                if (opened := await trio.to_thread.run_sync(_tables_of, definition)) is None:
                    return False
                tables = {TableName(schema or table.schema, name) for schema, name in opened}
                reached.extend(tables.difference(reached))
        return True

    async def _meanings(self, name: TableName) -> list[TableName]:
        """Return the tables that a name's bytes may mean, since proxies cache for all character sets."""
        if str(name).isascii():
            return [name]
        sets = await self._values(
            "SELECT character_set_name FROM information_schema.character_sets "
            "WHERE character_set_name NOT REGEXP '^(binary|ucs2|utf16|utf32)'"
        )
        schema, table = (f"X'{part.encode('latin-1').hex()}'" for part in name)
        # A default schema is in UTF-8, whatever the client's character set.
        selects = (
            f"SELECT {_decoded(schema, of_schema)}, {_decoded(table, each)}"
            for each in sets
            for of_schema in (each, "utf8mb4")
        )
        async with self._one_query:
            result = await self._query(" UNION ".join(selects))
        return [TableName(row[0] or "", row[1] or "") for row in result.rows]

    async def _values(self, sql: str) -> list[str]:
        async with self._one_query:
            # Notes count too: setting sql_notes would itself cause a warning in MariaDB 11.8.
            result = await self._query(
                f"SET STATEMENT lock_wait_timeout=1, sql_quote_show_create=1 FOR {sql}"
            )
        if result.warnings and not result.rows:
            raise _InDoubt  # information_schema leaves out what it cannot open
        return [row[0] or "" for row in result.rows]


def _decoded(data: str, character_set: str) -> str:
    return f"CONVERT(CONVERT({data} USING {character_set}) USING utf8mb4) COLLATE utf8mb4_bin"
