"""These checks of table DDL query the leader. The proxy and an import both run them.

The checks of a session's own state, such as its temporary tables, are in `execution.table_checks`.
"""

from dataclasses import dataclass

from wolfscale.mysql.ddl.table_definitions import LoggedTables
from wolfscale.mysql.ddl.table_engines import REMOTE_ENGINES, names_remote_engine
from wolfscale.mysql.ddl.table_lookups import TableLookups
from wolfscale.mysql.ddl.versioned_cascades import cascades_query, versioned_query
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.lexer import LexerMode, decode_sql, tokenize
from wolfscale.proxy.rules.refusals import CASCADES_IN_HISTORY, ROWS_ELSEWHERE


@dataclass(frozen=True, slots=True, kw_only=True)
class TableQueries(TableLookups):
    """This class refuses DDL by the tables that it names, in the session that will run the DDL."""

    async def check(self, tables: LoggedTables, default_engine: str) -> None:
        """Check that DDL makes no table that the cluster cannot keep identical.

        Raises:
            RefusedStatement: it would make one.
        """
        if tables.default_engine and default_engine.upper() in REMOTE_ENGINES:
            raise ROWS_ELSEWHERE.error()
        for copy in tables.copies:
            if names_remote_engine(tokenize(await self.definition(copy.source_sql), LexerMode()).tokens):
                raise ROWS_ELSEWHERE.error()
        for names, query in ((tables.versioned, cascades_query), (tables.cascading, versioned_query)):
            for schema, name in names:
                if await self.ask(query(self.literal(schema), self.literal(name))):
                    raise CASCADES_IN_HISTORY.error()

    async def definition(self, table: str) -> str:
        """Return the output of SHOW CREATE TABLE, or "" if the table is missing or not accessible."""
        try:
            rows = await self.ask(f"SHOW CREATE TABLE {table}")
        except ServerError:
            return ""  # the client's statement gets its own error
        shown = rows[0][1] if rows and len(rows[0]) > 1 else None
        # The result is in character_set_results, and UTF-16 and UTF-32 pad ASCII with zero bytes.
        return decode_sql((shown or b"").replace(b"\0", b""), self.character_set)
