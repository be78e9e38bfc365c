"""A replay asks the new leader what its statements have done beyond their responses.

The queries run on the replay's own connection and need no privilege. They overwrite FOUND_ROWS() and
ROW_COUNT(), and those with a table clear the warnings.
"""

from collections.abc import Iterable
from typing import NamedTuple

from wolfscale.mysql.constants import Command
from wolfscale.mysql.own_queries import select
from wolfscale.mysql.results import Rows
from wolfscale.proxy.backend.connection import MAX_ROWS, BackendConnection
from wolfscale.proxy.sql.variable_names import name_of

_QUERY = bytes((Command.QUERY,))
_DIAGNOSTICS = _QUERY + select("FOUND_ROWS()", "ROW_COUNT()", "@@warning_count")
_OWN_LOCKS = "METADATA_LOCK_INFO WHERE THREAD_ID=CONNECTION_ID()"
_WRITES = "LOCK_MODE='MDL_SHARED_WRITE'"
_INSERTS = "'COM_INSERT','COM_INSERT_SELECT','COM_REPLACE','COM_REPLACE_SELECT'"


class ReplayFailed(Exception):
    """The transaction cannot be restored as its client has seen it; the message says why."""


class Table(NamedTuple):
    """A table or view is named in UTF-8."""

    schema: bytes
    name: bytes

    @property
    def condition(self) -> str:
        """Return the condition that selects the table's rows in information_schema."""
        return f"TABLE_SCHEMA=_utf8mb3 X'{self.schema.hex()}' AND TABLE_NAME=_utf8mb3 X'{self.name.hex()}'"


class Inquiry:
    """An inquiry runs the proxy's queries between the steps of a replay.

    Attributes:
        counts: FOUND_ROWS() and ROW_COUNT() of the last step if a query has overwritten them, or None.
        has_cleared_warnings: whether a query has cleared the warnings of a step.
    """

    def __init__(self, writer: BackendConnection) -> None:
        self.counts: tuple[bytes | None, bytes | None] | None = None
        self.has_cleared_warnings = False
        self._writer = writer

    async def run(self, *statements: bytes, uses_tables: bool = False) -> list[Rows]:
        """Run statements in one round trip, and return the rows of each."""
        status = self._writer.tracker.status
        [(found_rows, row_count, warnings)], *results = await self._writer.run_all(
            (_DIAGNOSTICS, *(_QUERY + sql for sql in statements))
        )
        self._writer.tracker.status = status
        self.counts = self.counts or (found_rows, row_count)
        self.has_cleared_warnings |= uses_tables and warnings != b"0"
        return results

    async def user_variables(self) -> set[str]:
        """Return the names of the connection's user variables."""
        return {name_of(name or b"") for (name,) in await self._rows(["USER_VARIABLES"], "VARIABLE_NAME")}

    async def inserts(self) -> int:
        """Return how many INSERT and REPLACE statements the connection has run, also in stored programs."""
        rows = await self._rows([f"SESSION_STATUS WHERE VARIABLE_NAME IN ({_INSERTS})"], "VARIABLE_VALUE")
        return sum(int(count or 0) for (count,) in rows)

    async def has_used_routines(self) -> bool:
        """Return whether the transaction has used a stored routine."""
        return bool(await self._rows([f"{_OWN_LOCKS} AND LOCK_TYPE LIKE 'Stored%'"], "1"))

    async def written_tables(self) -> list[Table]:
        """Return the tables and views that the transaction has opened for writing."""
        rows = await self._rows([f"{_OWN_LOCKS} AND {_WRITES}"], "TABLE_SCHEMA", "TABLE_NAME")
        return [Table(schema or b"", name or b"") for schema, name in rows]

    async def has_view(self, tables: Iterable[Table]) -> bool:
        """Return whether one of these tables is a view."""
        sources = [f"TABLES WHERE {table.condition} AND TABLE_TYPE='VIEW'" for table in tables]
        return bool(await self._rows(sources, "1"))

    async def has_variable_default(self, tables: Iterable[Table]) -> bool:
        """Return whether a column of these tables has a default expression that may read a variable."""
        reads = "COLUMN_DEFAULT LIKE '%@%' AND COLUMN_DEFAULT NOT LIKE '''%'''"
        return bool(await self._rows([f"COLUMNS WHERE {each.condition} AND {reads}" for each in tables], "1"))

    async def writing_connections(self, tables: Iterable[Table]) -> set[bytes | None]:
        """Return the ids of the connections that are running a write and have opened one of these tables."""
        # A write holds the backup lock until it ends, and a table's lock until its transaction does.
        is_named = " OR ".join(table.condition for table in tables) or "FALSE"
        having = f"MAX(LOCK_TYPE='Backup lock') AND MAX({_WRITES} AND ({is_named}))"
        rows = await self._rows([f"METADATA_LOCK_INFO GROUP BY THREAD_ID HAVING {having}"], "THREAD_ID")
        return {thread for (thread,) in rows}

    async def _rows(self, sources: list[str], *columns: str) -> Rows:
        queries = (select(*columns, rest=f"FROM information_schema.{one}", limit=MAX_ROWS) for one in sources)
        rows = [row for result in await self.run(*queries, uses_tables=True) for row in result]
        if len(rows) >= MAX_ROWS:
            raise ReplayFailed("the server has too many locks or variables to check")
        return rows
