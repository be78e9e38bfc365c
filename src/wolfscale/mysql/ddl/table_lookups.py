"""These queries say what a table's keys and rows make of an ALTER TABLE."""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass

from wolfscale.mysql.ddl.alterations import (
    IS_HELPER,
    Alteration,
    NotExact,
    drops_column,
    order_of,
    with_helpers,
    with_order,
    without_columns,
)
from wolfscale.mysql.ddl.table_changes import HEAP_ENGINES, order_query
from wolfscale.mysql.ddl.table_definitions import qualified
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.lexer import LexerMode, decode_sql, quoted, words_of

_MAX_COLUMNS = 4096


@dataclass(frozen=True, slots=True, kw_only=True)
class TableLookups:
    """This class examines the table of an ALTER TABLE, before the statement runs.

    All SQL and names are as `decode_sql` returns them.

    Attributes:
        ask: a function that runs a query and returns its rows.
        mode: the session's lexer mode.
        character_set: the session's character_set_client.
    """

    ask: Callable[[str], Awaitable[Sequence[Sequence[bytes | None]]]]
    mode: LexerMode
    character_set: str

    async def is_keyless(self, schema: str | None, name: str) -> bool:
        """Return whether a table has no key that gives its rows the same order on each server."""
        return bool(await self.ask(order_query(self.literal(schema), self.literal(name))))

    async def order_matters(self, schema: str | None, name: str, column: str | None) -> bool:
        """Return whether servers may number a table's rows differently, in a new or an existing column."""
        table = qualified(schema, name)
        if not await self.is_keyless(schema, name):
            return False
        try:
            if len(await self.ask(f"SELECT 1 FROM {table} LIMIT 2")) < 2:
                return False
            if column is None:
                return True
            # A value below 1, or a non-numeric value, may count as missing in the new type.
            unnumbered = f"({qualified(None, column)}>=1) IS NOT TRUE"
            return bool(await self.ask(f"SELECT 1 FROM {table} WHERE {unnumbered} LIMIT 1"))
        except ServerError:
            return True  # the table cannot be read, so it may have rows

    async def numbers_rows(self, alteration: Alteration) -> bool:
        """Return whether an ALTER TABLE that depends on the rows' order may find another on each server."""
        if not await self.order_matters(alteration.schema, alteration.name, alteration.numbered):
            return False
        key = await self._sort_key(alteration)
        return key is None or not set(key) <= set(order_of(alteration))

    async def fills_rows(self, alteration: Alteration) -> bool:
        """Return whether an ALTER TABLE gives existing rows a default that may differ between servers."""
        columns = [name for (name,) in await self._names("COLUMNS", self._this(alteration), "COLUMN_NAME")]
        with suppress(NotExact):
            if not with_helpers(alteration, columns)[1]:
                return False  # IF NOT EXISTS has found the column
        try:
            return bool(
                await self.ask(f"SELECT 1 FROM {qualified(alteration.schema, alteration.name)} LIMIT 1")
            )
        except ServerError as error:
            return error.errno != Errno.NO_SUCH_TABLE

    async def in_key_order(self, alteration: Alteration) -> str | None:
        """Return SQL that alters a table in the order of a unique key, or None if there is no such SQL."""
        columns = await self._sort_key(alteration)
        return None if columns is None else with_order(alteration, columns)

    async def _sort_key(self, alteration: Alteration) -> list[str] | None:
        """Return the columns of a unique key by which an ALTER TABLE can sort the rows, if there is one."""
        this = self._this(alteration)
        # ORDER BY is ignored if the new table is in InnoDB, and rows of history repeat their keys.
        is_heap = f"ENGINE IN ({HEAP_ENGINES}) AND TABLE_TYPE='BASE TABLE'"
        values = {token.value.upper() for token in alteration.clauses}
        if "ENGINE" in words_of(alteration.clauses) and values.isdisjoint({"MYISAM", "ARIA", "MEMORY"}):
            return None
        if not await self._names("TABLES", f"{this} AND {is_heap}", "ENGINE"):
            return None
        is_sortable = (
            "IS_NULLABLE='NO' AND "
            "IFNULL(CHARACTER_OCTET_LENGTH,0)<LEAST(@@max_sort_length,@@GLOBAL.max_sort_length)"
        )
        sortable = {
            name for (name,) in await self._names("COLUMNS", f"{this} AND {is_sortable}", "COLUMN_NAME")
        }
        keys: dict[str, list[str]] = {}
        unique = f"{this} AND NON_UNIQUE=0 ORDER BY INDEX_NAME<>'PRIMARY',INDEX_NAME,SEQ_IN_INDEX"
        for key, column in await self._names("STATISTICS", unique, "INDEX_NAME", "COLUMN_NAME"):
            keys.setdefault(key, []).append(column)
        return next(filter(sortable.issuperset, keys.values()), None)

    async def without_helpers(self, alteration: Alteration) -> str | None:
        """Return SQL that also drops the helper columns that may block a DROP COLUMN, or None if none do."""
        if not drops_column(alteration):
            return None
        rows = await self._names("COLUMNS", f"{self._this(alteration)} AND {IS_HELPER}", "COLUMN_NAME")
        return without_columns(alteration, [name for (name,) in rows]) if rows else None

    def literal(self, name: str | None) -> str:
        """Return a schema or table name as a SQL literal, or DATABASE() for None."""
        return "DATABASE()" if name is None else quoted(name, self.mode)

    def _this(self, alteration: Alteration) -> str:
        return (
            f"TABLE_SCHEMA={self.literal(alteration.schema)} AND TABLE_NAME={self.literal(alteration.name)}"
        )

    async def _names(self, table: str, condition: str, *columns: str) -> list[list[str]]:
        """Query a table of information_schema for names, in the character set of the session's SQL."""
        asked = ",".join(f"CAST(CONVERT({each} USING `{self.character_set}`) AS BINARY)" for each in columns)
        rows = await self.ask(
            f"SELECT {asked} FROM information_schema.{table} WHERE {condition} LIMIT {_MAX_COLUMNS}"
        )
        return [[decode_sql(value or b"", self.character_set) for value in row] for row in rows]
