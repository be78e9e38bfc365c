"""A node finds in its MariaDB the *sources* of a table: itself, and all whose changes cascade to it.

MariaDB logs no rows for a cascade, and need not name the tables that it reaches.
"""

from contextlib import suppress

import trio

from wolfscale.cluster.proxy_calls.name_lookup import session_columns
from wolfscale.common.tasks.changes import Changes
from wolfscale.errors import WolfScaleError
from wolfscale.mysql.catalog import Catalog, Query, is_table
from wolfscale.mysql.changed_tables import TableName
from wolfscale.proxy.cluster.progress import Progress
from wolfscale.proxy.cluster.table_changes import (
    MAX_TABLES,
    PublishedChanges,
    slots_of,
)

LOOKUP_SECONDS = 5.0
"""The lookup of a table's definition goes on for this long, also when no client waits for it any more."""


class TableSources:
    """This cache keeps what it has read of a table until DDL names that table, a parent or their database.

    Args:
        query: runs a statement on the node's MariaDB, with the node's account.
        progress: the applied position of that server.
        published: the numbers with the newest group that may have changed any definition.
    """

    def __init__(self, query: Query, progress: Progress, published: PublishedChanges) -> None:
        self._query = query
        self._progress = progress
        self._published = published
        self._defined: dict[int, int] = {}
        """This mapping has the GTID sequence of the newest DDL for each slot."""
        self._parents: dict[TableName, tuple[int, list[TableName] | None]] = {}
        """Each table has the applied position before its lookup, and its parents unless it is not plain."""
        self._lookup: TableName | None = None
        self._lookups = Changes()

    def note_ddl(self, slot: int, sequence: int) -> None:
        """Note that a received group may change the definitions in a slot."""
        self._defined[slot] = max(self._defined.get(slot, 0), sequence)

    async def run(self) -> None:
        """Read the definitions that `of` needs, one at a time, until cancelled.

        If a lookup ended with its client's wait, each client in a queue would have only the rest of its time,
        and under overload no lookup would ever finish.
        """
        while True:
            await self._lookups.wait_until(lambda: self._lookup is not None)
            assert self._lookup is not None
            if len(self._parents) > MAX_TABLES:
                self._parents.clear()
            applied = self._progress.applied_sequence
            with trio.move_on_after(LOOKUP_SECONDS), suppress(WolfScaleError, OSError):
                self._parents[self._lookup] = applied, await self._read_parents(self._lookup)
            self._lookup = None
            self._lookups.notify()

    async def of(self, table: TableName) -> list[TableName]:
        """Return the sources of a plain InnoDB table after all DDL that was noted; none for any other name.

        Raises:
            WolfScaleError: the server lacks DDL for one of them, or has not shown a definition.
        """
        sources = [table]
        for source in sources:
            if not self._is_known(source):
                await self._look_up(source)
            _, parents = self._parents[source]
            if parents is None:
                return []
            sources.extend(set(parents).difference(sources))
        return sources

    def _newest_ddl(self, table: TableName) -> int:
        _, parents = self._parents.get(table, (0, None))
        names = [name for each in (table, *(parents or ())) for name in (each, TableName(each.schema, ""))]
        return max(self._published.wholesale, *(self._defined.get(slot, 0) for slot in slots_of(names)))

    def _is_known(self, table: TableName) -> bool:
        return table in self._parents and self._newest_ddl(table) <= self._parents[table][0]

    async def _look_up(self, table: TableName) -> None:
        if self._progress.applied_sequence >= self._newest_ddl(table):
            await self._lookups.wait_until(lambda: self._lookup is None or self._is_known(table))
            if not self._is_known(table):
                self._lookup = table
                self._lookups.notify()
                await self._lookups.wait_until(lambda: self._lookup is not table)
        if not self._is_known(table):
            raise WolfScaleError(f"this node's MariaDB has not shown the newest definition of {table}")

    async def _read_parents(self, table: TableName) -> list[TableName] | None:
        catalog = Catalog(self._query)
        plain = await catalog.names(f"{is_table(table)} AND engine = 'InnoDB' AND table_type = 'BASE TABLE'")
        if not plain or (await self._query(session_columns(table))).rows:
            return None
        return [key.parent for key in await catalog.cascades(table)]
