"""Before CREATE, ALTER or RENAME TABLE, the proxy checks that replicas will build the same table.

The checks query the leader on the session's own connection, which has its temporary tables. A statement that
would give replicas a different table is refused, since nothing would report the difference afterwards,
unless `leader_rows` can send them the leader's result.

CREATE TABLE ... LIKE a temporary table can only be caught here. Its logged event lacks the character set, and
CREATE TABLE ignores an event's `collation_database`. The node cannot detect the case either: the event looks
like any CREATE TABLE without a character set, and the table cannot be inspected while the event awaits its
acknowledgement. The proxy refuses the statement rather than rewriting it, because the case is rare and the
client should decide on strictness and row formats.
"""

import functools
import itertools
import re
from collections.abc import Sequence
from dataclasses import replace

from wolfscale.mysql.constants import Command
from wolfscale.mysql.cursor import Cursor
from wolfscale.mysql.ddl.alterations import Alteration, nested_alteration, parse_alteration
from wolfscale.mysql.ddl.table_definitions import (
    LoggedTables,
    TableCopy,
    altered_table,
    expression_settings,
    indexed_table,
    qualified,
)
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.lexer import (
    LexerMode,
    Token,
    TokenKind,
    decode_sql,
    encode_sql,
    starts_with,
    tokenize,
)
from wolfscale.mysql.own_queries import select
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.backend.requests import Request
from wolfscale.proxy.errors import RefusedStatement
from wolfscale.proxy.execution.prepared_requests import ExecuteRequest
from wolfscale.proxy.rules.statement import Effect, Statement
from wolfscale.proxy.rules.table_queries import TableQueries
from wolfscale.proxy.sql.splitting import split_statements
from wolfscale.proxy.state.tracking import SettingsTracker

MAX_ALTERATION_BYTES = 1 << 16
"""Longer SQL is not taken apart, because the other sessions would wait meanwhile."""

_QUERY = bytes((Command.QUERY,))
_PLAIN_MODE = LexerMode()
# The session's settings would change the results. character_set_results is left alone, because MariaDB does
# not restore its collation afterwards, and clients see that collation in each column's metadata.
_SETTINGS = "SET STATEMENT sql_mode='',max_statement_time=0,sql_big_selects=1 FOR "
_TEMPORARY = re.compile(r"CREATE TEMPORARY (TABLE|SEQUENCE)\b")


class NotAlone(RefusedStatement):
    """An ALTER TABLE is refused only because it does not come as a statement of its own."""


class TableChecks:
    """This class checks the table DDL of one session before it is sent to the leader."""

    def __init__(self, settings: SettingsTracker) -> None:
        self._settings = settings
        self._prepared: LoggedTables | None = None
        self._named: dict[str, Alteration] = {}
        """These statements, prepared in SQL, depend on the order of rows, which is checked when they run."""

    def clear(self) -> None:
        """Forget the DDL that the session has prepared in SQL, when the session is reset."""
        self._prepared = None
        self._named.clear()

    async def before(
        self, writer: BackendConnection, statement: Statement, request: Request, sql: bytes
    ) -> Alteration | bytes | None:
        """Check a statement's table DDL, and any DDL prepared in SQL that the statement may execute.

        Args:
            writer: the leader connection, with the session's settings applied.
            statement: the statement that is about to be sent.
            request: the statement's command.
            sql: the statement's SQL.

        Returns:
            The ALTER TABLE that the statement runs, if it needs the steps of `leader_rows`; the SQL
            to send instead, if a rewrite is enough; otherwise None.

        Raises:
            RefusedStatement: a replica would build a different table.
            ConnectionLost: the connection is lost.
        """
        tables = statement.tables
        if tables is None and self._prepared is None:
            return None
        fills = tables is not None and tables.filled
        may_run_named = bool(self._named) and bool(statement.effects & _USES_NAMED)
        differs = fills or (tables is not None and bool(tables.numbered))
        drops = tables is not None and tables.altered and b"drop" in sql.lower()
        tokens = self._only_statement(writer, request, sql) if differs or may_run_named or drops else ()
        verb, name = _named_statement(tokens)
        alteration = parse_alteration(sql.decode("latin-1"), tokens) if tokens else None
        if alteration is None and fills:
            raise not_exact(_NOT_ALONE, fills=True)
        if alteration is None and differs:
            alteration = self._dynamic_alteration(tokens)
        ordered = (
            await self._nested_in_order(writer, request, sql) if alteration is None and differs else None
        )
        if (alteration or ordered) and tables is not None:
            tables = replace(tables, numbered=())
        await self._check_tables(writer, statement, tables)
        if verb == "EXECUTE":
            alteration = self._named.get(name)
        elif verb:
            self._named.pop(name, None)
            if alteration is not None:
                self._named[name] = alteration
            return None
        elif statement.effects & Effect.PERHAPS_TEMPORARY_TABLES:
            for named in self._named.values():
                await self._check_order(writer, named.schema, named.name, named.numbered)
        if alteration is None:
            return ordered
        return await self._plan(writer, alteration, fills=fills)

    async def alters_temporary(self, writer: BackendConnection, request: Request, sql: bytes) -> bool:
        """Return whether SQL is certainly one ALTER of a temporary table of this connection."""
        tokens = self._only_statement(writer, request, sql)
        table = altered_table(tokens) or indexed_table(tokens)
        if table is None:
            return False
        # `ask` sets tracked variables, which a later OK would report to the client.
        query = f"SHOW CREATE TABLE {qualified(*table[:2])}".encode("latin-1")
        try:
            [row] = await writer.run((_QUERY + query,))
        except ServerError:
            return False
        return (row[1] or b"").startswith(b"CREATE TEMPORARY TABLE")

    async def _nested_in_order(self, writer: BackendConnection, request: Request, sql: bytes) -> bytes | None:
        """Return SQL whose ALTER TABLE cannot run in steps with an ORDER BY, if it needs and can have one."""
        character_set = self._settings.character_set
        if len(sql) > MAX_ALTERATION_BYTES or request.command != Command.QUERY:
            return None
        if await request.payload_for(writer) != _QUERY + sql:
            return None  # another rewrite, such as that of a GRANT, would be lost
        text = decode_sql(sql, character_set)
        tokens = tokenize(text, self._settings.mode).tokens
        runs_one_by_one = len(split_statements(tokens)) > 1 and not character_set
        change = nested_alteration(text, tokens)
        if change is None or runs_one_by_one or encode_sql(text, character_set) != sql:
            return None
        if not await self._is_unordered(writer, change.schema, change.name, change.numbered):
            return None
        return await self.in_key_order(writer, change)

    async def in_key_order(self, writer: BackendConnection, alteration: Alteration) -> bytes | None:
        """Return SQL that alters a table in the order of a unique key, or None if there is no such SQL."""
        settings, schema = self._settings, alteration.prepared_in
        # Dynamic SQL is sent as a plain statement, which must mean the same.
        if schema is not None and (schema != settings.journal.schema or not alteration.text.isascii()):
            return None
        text = await self.queries(writer).in_key_order(alteration)
        return None if text is None else encode_sql(text, settings.character_set)

    def _only_statement(self, writer: BackendConnection, request: Request, sql: bytes) -> Sequence[Token]:
        """Return the tokens of SQL that is one statement and that the proxy can take apart, otherwise ()."""
        if self._settings.character_set or len(sql) > MAX_ALTERATION_BYTES:
            return ()
        if isinstance(request, ExecuteRequest) and not request.is_read_as_prepared(writer):
            return ()
        lexed = tokenize(sql.decode("latin-1"), self._settings.mode)
        parts = split_statements(lexed.tokens)
        return parts[0] if len(parts) == 1 and lexed.complete else ()

    def _dynamic_alteration(self, tokens: Sequence[Token]) -> Alteration | None:
        """Return the ALTER TABLE of a PREPARE or EXECUTE IMMEDIATE, with the schema in which it will run."""
        prepares = _named_statement(tokens)[0] == "PREPARE"
        if not prepares and not starts_with(tokens, ("EXECUTE", "IMMEDIATE")):
            return None
        match tokens[3 if prepares else 2 :]:
            case [Token(kind=TokenKind.STRING, value=text)]:
                pass
            case [Token(word="CONVERT"), _, Token(word="X"), Token(kind=TokenKind.STRING) as digits, _, _, _]:
                # The proxy has replaced an expression with its value.
                text = bytes.fromhex(digits.value).decode("latin-1")
            case _:
                return None
        alteration = parse_alteration(text, tokenize(text, self._settings.mode).tokens)
        if alteration is None:
            return None
        schema = alteration.schema or self._settings.journal.schema.decode("latin-1")
        # Other names may not be in the character set that the session has at the execution.
        is_ascii = f"{schema}{alteration.name}{alteration.numbered}".isascii()
        return (
            replace(alteration, schema=schema, prepared_in=self._settings.journal.schema)
            if is_ascii
            else None
        )

    async def _plan(
        self, writer: BackendConnection, alteration: Alteration, *, fills: bool
    ) -> Alteration | bytes | None:
        schema, name, queries = alteration.schema, alteration.name, self.queries(writer)
        if fills or (alteration.ordered and await queries.is_keyless(schema, name)):
            if await self._temporary_definition(writer, qualified(schema, name)) is not None:
                return None
            # Another LOCK TABLES would release the session's locks.
            if not self._settings.facts.effects & Effect.TABLE_LOCKS:
                return alteration
            if fills or await queries.order_matters(schema, name, alteration.numbered):
                if fills or (ordered := await self.in_key_order(writer, alteration)) is None:
                    raise not_exact("the session holds table locks; run UNLOCK TABLES first", fills=fills)
                return ordered
        if alteration.prepared_in is not None:
            return None
        text = await queries.without_helpers(alteration)
        return None if text is None else encode_sql(text)

    async def _check_tables(
        self, writer: BackendConnection, statement: Statement, tables: LoggedTables | None
    ) -> None:
        if statement.effects & Effect.NAMED_STATEMENTS and tables is not None:
            # Prepared DDL is checked now, since the same query may execute it, and again at each execution.
            self._prepared = tables if self._prepared is None else self._prepared | tables
        if statement.effects & Effect.PERHAPS_TEMPORARY_TABLES and self._prepared is not None:
            tables = self._prepared if tables is None else self._prepared | tables
        if tables is None:
            return
        status = writer.tracker.status
        await self.queries(writer).check(tables, self._settings.engine)
        loses_options = self._settings.loses_table_options or tables.changes_mode
        if tables.from_query and not tables.alone and loses_options:
            raise _refused("CREATE TABLE ... SELECT in this sql_mode", _BY_ITSELF)
        if tables.default_engine and (self._settings.engine or tables.changes_engine):
            raise _refused(
                "a CREATE TABLE without ENGINE under this default_storage_engine", "name the engine"
            )
        for schema, name in tables.renamed:
            await self._check_renamed(writer, tables, schema, name)
        if tables.altered:
            await self._check_expressions(writer, tables)
        for schema, name, column in tables.numbered:
            await self._check_order(writer, schema, name, column)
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
            raise _refused(what, "first remove ANSI, ORACLE and similar modes from the session's sql_mode")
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
                f"ALTER TABLE with session values of {names} that differ from the global ones",
                "set them to DEFAULT first, or columns would be filled differently",
            )

    async def _check_order(
        self, writer: BackendConnection, schema: str | None, name: str, column: str | None
    ) -> None:
        if await self._is_unordered(writer, schema, name, column):
            raise not_exact(_NOT_ALONE, fills=False)

    async def _is_unordered(
        self, writer: BackendConnection, schema: str | None, name: str, column: str | None
    ) -> bool:
        is_temporary = await self._temporary_definition(writer, qualified(schema, name)) is not None
        return not is_temporary and await self.queries(writer).order_matters(schema, name, column)

    def queries(self, writer: BackendConnection) -> TableQueries:
        """Return the queries about tables for the session's leader connection."""
        return TableQueries(
            ask=functools.partial(self.ask, writer),
            mode=self._settings.mode,
            character_set=writer.variables.get(b"character_set_client", b"utf8mb4").decode("ascii"),
        )

    async def _temporary_definition(self, writer: BackendConnection, table: str) -> str | None:
        """Return the output of SHOW CREATE TABLE if the table is temporary, otherwise None."""
        definition = await self.queries(writer).definition(table)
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
            rows = await self.ask(
                writer,
                "SELECT CAST(DEFAULT_COLLATE_NAME AS BINARY) FROM information_schema.CHARACTER_SETS "
                f"WHERE CHARACTER_SET_NAME='{options.get('CHARSET', '')}' LIMIT 1",
            )
            collation = (rows[0][0] or b"").decode("ascii") if rows else ""
        return collation

    async def _default_collation(self, writer: BackendConnection, copy: TableCopy) -> str | None:
        """Return the default collation of the new table's database, or None if that does not exist."""
        rows = await self.ask(
            writer,
            "SELECT CAST(DEFAULT_COLLATION_NAME AS BINARY) FROM information_schema.SCHEMATA "
            f"WHERE SCHEMA_NAME={self.queries(writer).literal(copy.schema)} LIMIT 1",
        )
        return rows[0][0].decode("ascii") if rows and rows[0][0] is not None else None

    async def ask(self, writer: BackendConnection, sql: str) -> list[tuple[bytes | None, ...]]:
        """Run a query that contains names from the client's SQL, and return its rows."""
        return await writer.run_scoped(encode_sql(_SETTINGS + sql, self._settings.character_set))


_BY_ITSELF = "send it as a statement of its own, neither prepared in SQL nor together with others"
_NOT_ALONE = (
    "the ALTER TABLE is not a statement of its own, of at most 64 KiB in a character set such as utf8mb4"
)
_USES_NAMED = Effect.NAMED_STATEMENTS | Effect.PERHAPS_TEMPORARY_TABLES


UNORDERED = "the table has no primary key, so each server would number or choose rows in its own order"


def not_exact(reason: str, *, fills: bool) -> RefusedStatement:
    """Return the error for an ALTER TABLE whose result the leader cannot log as rows, for this reason."""
    if fills:
        danger = "each server would fill the new column with values of its own"
        instead = "add the column without this DEFAULT, UPDATE the rows, then ALTER COLUMN ... SET DEFAULT"
    else:
        danger = UNORDERED
        instead = "make a new table with the key, INSERT INTO new SELECT ... FROM old, and RENAME TABLE"
    return (NotAlone if reason == _NOT_ALONE else RefusedStatement)(
        Errno.NOT_SUPPORTED_YET,
        "42000",
        f"WolfScale does not allow this: {danger}, and the leader cannot send its rows because {reason}. "
        f"Another way: {instead}",
    )


def _named_statement(tokens: Sequence[Token]) -> tuple[str, str]:
    """Return the first word and the name of a PREPARE, EXECUTE or DEALLOCATE, otherwise two empty strings."""
    match tokens:
        case (
            [Token(word="PREPARE"), name, Token(word="FROM"), *_]
            | [Token(word="EXECUTE"), name]
            | [Token(word="DEALLOCATE" | "DROP"), Token(word="PREPARE"), name]
        ) if name.value.isascii():
            return tokens[0].word, name.value.upper()
    return "", ""


def _refused(what: str, instead: str) -> RefusedStatement:
    return RefusedStatement(
        Errno.NOT_SUPPORTED_YET,
        "42000",
        f"WolfScale does not allow this: {what} could create a different table on the other servers, since "
        f"MariaDB's binary log leaves out a part of it; {instead}",
    )


def _shown(schema: str | None, name: str) -> str:
    text = qualified(schema, name)
    try:
        return text.encode("latin-1").decode("utf-8", "replace")
    except UnicodeEncodeError:
        return text


def _options(definition: str) -> dict[str, str]:
    """Map each word in the table options of SHOW CREATE TABLE to the word that follows it."""
    outside = Cursor(tokenize(definition, _PLAIN_MODE).tokens).outside()
    return dict(itertools.pairwise(token.value for token in outside if token.kind is TokenKind.WORD))
