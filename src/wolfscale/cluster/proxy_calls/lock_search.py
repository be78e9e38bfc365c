"""The leader's node finds the tables that a session can change under `LOCK TABLES ... WRITE`.

MariaDB also locks what views, triggers, routines and cascades use, and lets the session write nothing else.
A table too few would show half-done work, so no definition is parsed: it reaches each table and routine whose
name is among its words, in any sql_mode.
"""

import re
from collections.abc import Iterable
from pathlib import Path

import trio

from wolfscale.cluster.proxy_calls.name_lookup import SHARES_ROWS
from wolfscale.errors import WolfScaleError
from wolfscale.mysql.catalog import Catalog, Query, is_table
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.client import Result, Row
from wolfscale.mysql.literals import literal
from wolfscale.mysql.names import loose
from wolfscale.mysql.table_locks import TableLock
from wolfscale.replication.mariadb.definition_files import file_stem, table_of_file

_CHANGES_CHILD = 1 | 2 | 4 | 8
"""These bits of INNODB_SYS_FOREIGN.TYPE stand for CASCADE and SET NULL."""


class UnknownTables(WolfScaleError):
    """The definitions do not show which tables a lock reaches."""


class LockSearch:
    """A search follows the locks of one statement; `query` must use an account that sees all definitions."""

    def __init__(self, query: Query) -> None:
        self._unchecked_query = query
        self._pending: set[TableLock] = set()
        self._routines: set[TableName] = set()
        self._bodies: list[tuple[list[Row], str]] = []

    async def changeable(self, locks: Iterable[TableLock]) -> set[TableName]:
        """Return the tables and views that may change under some locks.

        Raises:
            UnknownTables: any table may.
        """
        self._pending, seen = set(locks), set[TableLock]()
        while self._pending:
            if (lock := self._pending.pop()) not in seen:
                seen.add(lock)
                await self._follow(lock)
            while self._bodies:
                await self._follow_texts(*self._bodies.pop())
        return {table for table, writes in seen if writes}

    async def _follow(self, lock: TableLock) -> None:
        for schema, name, kind, engine, shares_rows in await self._rows(
            f"SELECT table_schema, table_name, table_type, engine, {SHARES_ROWS} "
            f"FROM information_schema.tables WHERE {is_table(lock.table)}"
        ):
            table = TableName(schema or "", name or "")
            if kind == "VIEW":
                views = f"SELECT view_definition FROM information_schema.views WHERE {is_table(table)}"
                await self._follow_texts(await self._rows(views), table.schema, writes=lock.writes)
            elif lock.writes:
                # Any query may read a system table without naming it, as CONVERT_TZ() does.
                if shares_rows == "1" or schema == "mysql":
                    raise UnknownTables(f"the rows of {table} are also read by other names")
                triggers = (await Catalog(self._query).triggers([table]))[table]
                await self._follow_texts([(body,) for _, _, _, body, *_ in triggers], table.schema)
                if engine == "InnoDB":
                    await self._follow_cascades(table)

    async def _follow_cascades(self, table: TableName) -> None:
        parent = file_stem(table)
        for (child,) in await self._rows(
            "SELECT for_name FROM information_schema.innodb_sys_foreign "
            f"WHERE ref_name = {literal(parent)} AND type & {_CHANGES_CHILD}"
        ):
            self._pending.add(TableLock(await table_of_file(self._query, Path(child or "")), writes=True))

    async def _follow_texts(self, texts: list[Row], default_schema: str, *, writes: bool = True) -> None:
        """Follow all that some definitions may name. A routine can write even behind a READ lock."""
        if not texts:
            return
        words = _words(" ".join(text or "" for (text,) in texts))
        for schema in {default_schema, *await self._named("SHOW DATABASES", words)} - {"information_schema"}:
            tables = (
                f"SELECT table_name FROM information_schema.tables WHERE table_schema = {literal(schema)}"
            )
            for name in await self._named(tables, words):
                self._pending.add(TableLock(TableName(schema, name), writes))
            routines = f"FROM mysql.proc WHERE db = {literal(schema)}"
            for name in await self._named(f"SELECT name {routines}", words):
                if (routine := TableName(schema, name)) not in self._routines:
                    self._routines.add(routine)
                    # The default value of a parameter may call a function.
                    text = "CONVERT(CONCAT_WS(' ', param_list, body_utf8) USING utf8mb4)"
                    bodies = await self._rows(f"SELECT {text} {routines} AND name = {literal(name)}")
                    self._bodies.append((bodies, schema))

    async def _named(self, sql: str, words: set[str]) -> list[str]:
        """Return the names in a query's result that consist of these words."""
        rows = await self._rows(sql)
        # Commits would wait while the node's own thread read thousands of names.
        return await trio.to_thread.run_sync(
            lambda: [name for (name,) in rows if name and _words(name) <= words]
        )

    async def _rows(self, sql: str) -> list[Row]:
        return (await self._query(sql)).rows

    async def _query(self, sql: str) -> Result:
        result = await self._unchecked_query(sql)
        if result.warnings:
            raise UnknownTables("information_schema has left out what it cannot open")
        return result


def _words(text: str) -> set[str]:
    return set(re.findall(r"\w+", loose(text)))
