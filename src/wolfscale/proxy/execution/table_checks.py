"""Before CREATE, ALTER or RENAME TABLE, the proxy checks that replicas will build the same table.

The checks query the leader on the session's own connection, which has its temporary tables. A statement that
would give replicas a different table is refused, since nothing would report the difference afterwards.

CREATE TABLE ... LIKE a temporary table can only be caught here. Its logged event lacks the character set, and
CREATE TABLE ignores an event's `collation_database`. The node cannot detect the case either: the event looks
like any CREATE TABLE without a character set, and the table cannot be inspected while the event awaits its
acknowledgement. The proxy refuses the statement rather than rewriting it, because the case is rare and the
client should decide on strictness and row formats.
"""

import itertools
import re
from collections.abc import Callable

from wolfscale.mysql.constants import Command
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.own_queries import select
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.errors import RefusedStatement
from wolfscale.proxy.rules.refusals import CASCADES_IN_HISTORY
from wolfscale.proxy.rules.statement import Effect, Statement
from wolfscale.proxy.rules.table_changes import order_query
from wolfscale.proxy.rules.table_definitions import LoggedTables, TableCopy, expression_settings, qualified
from wolfscale.proxy.rules.versioned_cascades import cascades_query, versioned_query
from wolfscale.proxy.sql.lexer import LexerMode, TokenKind, decode_sql, encode_sql, tokenize
from wolfscale.proxy.state.tracking import SettingsTracker

_QUERY = bytes((Command.QUERY,))
_PLAIN_MODE = LexerMode()
# The session's settings would change the results. character_set_results is left alone, because MariaDB does
# not restore its collation afterwards, and clients see that collation in each column's metadata.
_SETTINGS = "SET STATEMENT sql_mode='',max_statement_time=0,sql_big_selects=1 FOR "
_TEMPORARY = re.compile(r"CREATE TEMPORARY (TABLE|SEQUENCE)\b")


class TableChecks:
    """This class checks the table DDL of one session before it is sent to the leader."""

    def __init__(self, settings: SettingsTracker) -> None:
        self._settings = settings
        self._prepared: LoggedTables | None = None

    def clear(self) -> None:
        """Forget the DDL that the session has prepared in SQL, when the session is reset."""
        self._prepared = None

    async def before(self, writer: BackendConnection, statement: Statement) -> None:
        """Check a statement's table DDL, and any DDL prepared in SQL that the statement may execute.

        Args:
            writer: the leader connection, with the session's settings applied.
            statement: the statement that is about to be sent.

        Raises:
            RefusedStatement: a replica would build a different table.
            ConnectionLost: the connection is lost.
        """
        tables = statement.tables
        if statement.effects & Effect.NAMED_STATEMENTS and tables is not None:
            # Prepared DDL is checked now, since the same query may execute it, and again at each execution.
            self._prepared = tables if self._prepared is None else self._prepared | tables
        if statement.effects & Effect.PERHAPS_TEMPORARY_TABLES and self._prepared is not None:
            tables = self._prepared if tables is None else self._prepared | tables
        if tables is None:
            return
        status = writer.tracker.status
        loses_options = self._settings.loses_table_options or tables.changes_mode
        if tables.from_query and not tables.alone and loses_options:
            raise _refused("CREATE TABLE ... SELECT in this sql_mode", _BY_ITSELF)
        if tables.default_engine and (self._settings.engine or tables.changes_engine):
            raise _refused("a CREATE without ENGINE under this default_storage_engine", "name the engine")
        for schema, name in tables.renamed:
            await self._check_renamed(writer, tables, schema, name)
        if tables.altered:
            await self._check_expressions(writer, tables)
        for schema, name, column in tables.numbered:
            await self._check_order(writer, schema, name, column)
        for schema, name in tables.versioned:
            await self._check_history(writer, schema, name, cascades_query)
        for schema, name in tables.cascading:
            await self._check_history(writer, schema, name, versioned_query)
        for copy in tables.copies:
            await self._check(writer, copy, tables, loses_options=loses_options)
        writer.tracker.status = status

    async def _check(
        self, writer: BackendConnection, copy: TableCopy, tables: LoggedTables, *, loses_options: bool
    ) -> None:
        what = f"CREATE TABLE {_shown(copy.schema, copy.name)} LIKE {_shown(copy.source_schema, copy.source)}"
        if not tables.alone and copy.source in tables.temporary:
            raise _refused(what, _BY_ITSELF)
        collation = await self._temporary_collation(writer, copy)
        if collation is None:
            return
        if not tables.alone and tables.changes_schema:
            raise _refused(what, _BY_ITSELF)
        if loses_options:
            raise _refused(what, "take ANSI, ORACLE and the like out of the session's sql_mode before it")
        default = await self._default_collation(writer, copy)
        if default is not None and default != collation:
            character_set = collation.partition("_")[0]
            raise _refused(
                what,
                f"{_shown(copy.source_schema, copy.source)} is a temporary table in {collation}, and the new "
                f"table's database has {default}, which the other servers would take: write the columns out, "
                f"with DEFAULT CHARACTER SET {character_set} COLLATE {collation} (SHOW CREATE TABLE shows "
                "them), or run ALTER DATABASE first",
            )

    async def _check_renamed(
        self, writer: BackendConnection, tables: LoggedTables, schema: str | None, name: str
    ) -> None:
        shown = _shown(schema, name)
        made_here = not tables.alone and name in tables.temporary
        if made_here or await self._temporary_definition(writer, qualified(schema, name)) is not None:
            raise RefusedStatement(
                Errno.NOT_SUPPORTED_YET,
                "42000",
                f"WolfScale does not allow this: {shown} is a temporary table, and RENAME TABLE would rename "
                "a table of that name on the other servers, since MariaDB logs it; use ALTER TABLE "
                f"{shown} RENAME TO",
            )

    async def _check_expressions(self, writer: BackendConnection, tables: LoggedTables) -> None:
        # This frequent check avoids SET STATEMENT, whose tracked variables the next response would report.
        settings = expression_settings(writer.version)
        differ = " OR ".join(f"@@{name}<>@@GLOBAL.{name}" for name in settings)
        query = select("1", rest=f"FROM DUAL WHERE {differ}")
        if tables.changes_expressions or await writer.run((_QUERY + query,)):
            names = ", ".join(name.lower() for name in settings)
            raise _refused(
                f"ALTER TABLE under another {names} than the other servers have",
                "they are not logged, and columns would be filled differently; set them to DEFAULT before it",
            )

    async def _check_order(
        self, writer: BackendConnection, schema: str | None, name: str, column: str | None
    ) -> None:
        table = qualified(schema, name)
        if await self._temporary_definition(writer, table) is not None:
            return
        if not await self._ask(writer, order_query(self._literal(schema), self._literal(name))):
            return
        try:
            if len(await self._ask(writer, f"SELECT 1 FROM {table} LIMIT 2")) < 2:
                return
            if column is not None:
                # A value below 1, or a non-numeric value, may count as missing in the new type.
                unnumbered = f"({qualified(None, column)}>=1) IS NOT TRUE"
                if not await self._ask(writer, f"SELECT 1 FROM {table} WHERE {unnumbered} LIMIT 1"):
                    return
        except ServerError:
            pass  # the table cannot be read, so it may have rows
        raise RefusedStatement(
            Errno.NOT_SUPPORTED_YET,
            "42000",
            f"WolfScale does not allow this: {_shown(schema, name)} has no primary key, so its rows may be "
            "in another order on each server, which would number them or choose among them differently; make "
            "a new table with the key, INSERT INTO new SELECT ... FROM old, and RENAME TABLE",
        )

    async def _check_history(
        self, writer: BackendConnection, schema: str | None, name: str, query: Callable[[str, str], str]
    ) -> None:
        if await self._ask(writer, query(self._literal(schema), self._literal(name))):
            raise CASCADES_IN_HISTORY.error()

    def _literal(self, name: str | None) -> str:
        """Return a schema or table name as a SQL literal, or DATABASE() for None."""
        if name is None:
            return "DATABASE()"
        text = name.replace("'", "''")
        if self._settings.mode.backslash_escapes:
            text = text.replace("\\", "\\\\")
        return f"'{text}'"

    async def _temporary_definition(self, writer: BackendConnection, table: str) -> str | None:
        """Return the output of SHOW CREATE TABLE if the table is temporary, otherwise None."""
        try:
            rows = await self._ask(writer, f"SHOW CREATE TABLE {table}")
        except ServerError:
            # The table is missing or not accessible, so the client's statement gets its own error.
            return None
        shown = rows[0][1] if rows and len(rows[0]) > 1 else None
        # The result is in character_set_results, and UTF-16 and UTF-32 pad ASCII with zero bytes.
        definition = decode_sql((shown or b"").replace(b"\0", b""), self._settings.character_set)
        return definition if _TEMPORARY.match(definition) else None

    async def _temporary_collation(self, writer: BackendConnection, copy: TableCopy) -> str | None:
        """Return the collation of the source table of a CREATE TABLE ... LIKE if it is temporary, or None."""
        definition = await self._temporary_definition(writer, copy.source_sql)
        if definition is None:
            return None
        options = _options(definition)
        collation = options.get("COLLATE")
        if collation is None:
            # MariaDB before 10.6.11 omits the collation if it is the character set's default.
            rows = await self._ask(
                writer,
                "SELECT CAST(DEFAULT_COLLATE_NAME AS BINARY) FROM information_schema.CHARACTER_SETS "
                f"WHERE CHARACTER_SET_NAME='{options.get('CHARSET', '')}' LIMIT 1",
            )
            collation = (rows[0][0] or b"").decode("ascii") if rows else ""
        return collation

    async def _default_collation(self, writer: BackendConnection, copy: TableCopy) -> str | None:
        """Return the default collation of the new table's database, or None if that does not exist."""
        rows = await self._ask(
            writer,
            "SELECT CAST(DEFAULT_COLLATION_NAME AS BINARY) FROM information_schema.SCHEMATA "
            f"WHERE SCHEMA_NAME={self._literal(copy.schema)} LIMIT 1",
        )
        return rows[0][0].decode("ascii") if rows and rows[0][0] is not None else None

    async def _ask(self, writer: BackendConnection, sql: str) -> list[tuple[bytes | None, ...]]:
        text = encode_sql(_SETTINGS + sql, self._settings.character_set)
        variables = dict(writer.variables)
        try:
            return await writer.run((_QUERY + text,))
        finally:
            # The response reports the temporary settings of this query, but not their restoration.
            writer.variables = variables


_BY_ITSELF = "send it as a statement of its own, neither prepared in SQL nor together with others"


def _refused(what: str, instead: str) -> RefusedStatement:
    return RefusedStatement(
        Errno.NOT_SUPPORTED_YET,
        "42000",
        f"WolfScale does not allow this: {what} could make another table on the other servers, since "
        f"MariaDB's log leaves out a part of it; {instead}",
    )


def _shown(schema: str | None, name: str) -> str:
    text = qualified(schema, name)
    try:
        return text.encode("latin-1").decode("utf-8", "replace")
    except UnicodeEncodeError:
        return text


def _options(definition: str) -> dict[str, str]:
    """Map each word in the table options of SHOW CREATE TABLE to the word that follows it."""
    depth = 0
    words: list[str] = []
    for token in tokenize(definition, _PLAIN_MODE).tokens:
        depth += (token.word == "(") - (token.word == ")")
        if not depth and token.kind is TokenKind.WORD:
            words.append(token.value)
    return dict(itertools.pairwise(words))
