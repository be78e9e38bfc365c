"""The proxy takes back what only replicas grant to the DEFINER of a routine that another account creates.

A primary applies `automatic_sp_privileges` to the creator, and a replica to the definer. So the client's
statement, which is sent unchanged, is followed by a logged GRANT and REVOKE of the privileges that the
definer had no grant for on that routine. The client gets its OK after that, so its own GRANT comes later.
A statement that no such step can follow is refused, unless replicas would grant nothing.
"""

import re
from collections.abc import Sequence
from dataclasses import replace

from wolfscale.mysql.constants import Capability, Command
from wolfscale.mysql.ddl.table_definitions import qualified
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.framing import packet
from wolfscale.mysql.lexer import Token, TokenKind, decode_sql, encode_sql, quoted, tokenize
from wolfscale.mysql.own_queries import select
from wolfscale.mysql.transport import PacketStream
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.backend.requests import TextRequest
from wolfscale.proxy.backend.response import ClientGone
from wolfscale.proxy.errors import ProxyError
from wolfscale.proxy.execution.context import SessionContext
from wolfscale.proxy.execution.executor import Executor
from wolfscale.proxy.execution.table_checks import NotAlone
from wolfscale.proxy.rules.apart import apart
from wolfscale.proxy.rules.refusals import Refusal, statements_in
from wolfscale.proxy.rules.statement import Kind, Statement, other_statement
from wolfscale.proxy.sql.splitting import split_statements

_QUERY = bytes((Command.QUERY,))
_HEAD_TOKENS = 32
_mentions_definer = re.compile(rb"DEFINER\s*+[=/*#-]", re.IGNORECASE).search
_NAME = r"`(?:[^`]|``)*`|[^ `]+"
# This matches tokens with spaces between them. A host without quotes may be several tokens.
_HEAD = re.compile(
    rf"CREATE (?:OR REPLACE )?DEFINER = (?!CURRENT_(?:USER|ROLE) )({_NAME}) (?:@ ({_NAME}|[^`]+?) )?"
    r"(?:AGGREGATE )?(PROCEDURE|FUNCTION|PACKAGE BODY|PACKAGE) (?:IF NOT EXISTS )?"
    rf"(?:({_NAME}) \. )?({_NAME}) ",
    re.IGNORECASE,
)
_STEP = other_statement(
    "a definer's grants", needs_marker=True, may_write=True, statement_scoped=frozenset({b"sql_mode"})
)
# In ORACLE, GRANT knows packages and creates no account. An account that may not grant gets 1370.
# GRANT clears the warnings, so the first is raised again; the CAST makes it a note or a warning.
_RUN = b"SET STATEMENT sql_mode=ORACLE,max_statement_time=0 FOR EXECUTE IMMEDIATE x'%b'"
_BLOCK = (
    "DECLARE n INT; m TEXT CHARSET utf8mb4; CONTINUE HANDLER FOR 1370 NULL; "
    "CONTINUE HANDLER FOR 1292 RESIGNAL SET MYSQL_ERRNO=n,MESSAGE_TEXT=m; "
    "BEGIN GET DIAGNOSTICS n=NUMBER; "
    "IF n THEN GET DIAGNOSTICS CONDITION 1 n=MYSQL_ERRNO,m=MESSAGE_TEXT; END IF; "
    "GRANT {0} TO {1}; REVOKE {0} FROM {1}; "
    "IF n THEN DO CAST(IF(n IN (1304,1585),'1 ','x') AS INT); END IF; END"
)
# MariaDB writes names to mysql.procs_priv as if their UTF-8 were Latin-1.
_AS_STORED = "CONVERT(CAST({} AS BINARY) USING latin1)"
_NOT_ALONE = Refusal(
    "the other servers would grant the DEFINER privileges on this routine; send the CREATE as a statement of "
    "its own and not prepared, or first GRANT EXECUTE, ALTER ROUTINE on the database to the DEFINER",
    Errno.NOT_SUPPORTED_YET,
)
_PROBE = b"wolfscale_is_alone"
_HAS_BOTH = "Execute_priv='Y' AND Alter_routine_priv='Y'"
_UNFINISHED = "The routine was created, but its DEFINER may have gained privileges on it: check SHOW GRANTS"


class _Held(TextRequest):
    """This request keeps its response from the client if that is one packet."""

    held = b""

    def on_response(self, connection: BackendConnection, data: bytes | bytearray) -> bytes | bytearray:
        if data != packet(bytes(data[4:]), 1):
            return data
        self.held = bytes(data)
        return b""


async def definer_step(
    context: SessionContext, statement: Statement, sql: bytes, *, is_prepared: bool = False
) -> bytes:
    """Return the SQL that must follow a statement which is about to run, or b"" if it needs none.

    Raises:
        NotAlone: the statements of the query must be checked one by one.
        RefusedStatement: the SQL would leave other grants on replicas, and no step can follow it.
    """
    if statement.kind is not Kind.OTHER or not _mentions_definer(sql):
        return b""

    def read() -> tuple[Sequence[Token], list[tuple[Token, re.Match[str]]]]:
        tokens = tokenize(decode_sql(sql, context.settings.character_set), context.settings.mode).tokens
        return tokens, [(each[0], head) for each in statements_in(tokens) if (head := _head(each))]

    tokens, heads = await apart(sql, read)
    step = b""
    for first, head in heads:
        routine = _Routine(context, head)
        if await routine.is_the_creators():
            continue
        if not is_prepared and len(await apart(sql, lambda: split_statements(tokens))) > 1:
            # An earlier statement may create the account, or change the database.
            raise _NOT_ALONE.error(NotAlone)
        if not (lacking := await routine.lacking()):
            continue
        refusal = (
            _NOT_ALONE if is_prepared or first != tokens[0] else await _if_followed(context, sql, tokens)
        )
        if refusal is None:
            step = routine.step(lacking)
        elif not await routine.has_wider_grant():
            raise refusal.error()
    return step


def _head(tokens: Sequence[Token]) -> re.Match[str] | None:
    in_quotes = (TokenKind.QUOTED, TokenKind.STRING)
    head = tokens[:_HEAD_TOKENS] if tokens[0].word == "CREATE" else ()
    return _HEAD.match(
        " ".join(qualified(None, each.value) if each.kind in in_quotes else each.value for each in head)
    )


async def _if_followed(context: SessionContext, sql: bytes, tokens: Sequence[Token]) -> Refusal | None:
    """Return the refusal for a query that begins with CREATE, if other statements may follow that."""
    may_have_several = context.connections.credentials.response.capabilities & Capability.MULTI_STATEMENTS
    if not may_have_several or await apart(sql, lambda: all(token.word != ";" for token in tokens[:-1])):
        return None
    # Only MariaDB's parser knows where a body ends, and it prepares one statement only.
    try:
        await context.connections.ask_leader(
            b"PREPARE %b FROM x'%b'" % (_PROBE, sql.hex().encode()), b"DEALLOCATE PREPARE " + _PROBE
        )
    except ServerError as error:
        if error.errno == Errno.PARSE_ERROR:
            near = error.message.rpartition(" near ")[2]
            return replace(_NOT_ALONE, reason=f"{_NOT_ALONE.reason}. The CREATE ends or is wrong near {near}")
    return None


class _Routine:
    """This class asks the leader about the DEFINER of a routine that is about to be created."""

    def __init__(self, context: SessionContext, head: re.Match[str]) -> None:
        self._context, self._settings = context, context.settings
        user, host, _, schema, name = map(_unquoted, head.groups(""))
        self._kind, self._name = head[3].upper(), name
        self._routine = qualified(schema or None, name)
        self._definer = f"{qualified(None, user)}@{qualified(None, host or '%')}"
        self._user, self._host = self._text(user), f"LOWER({self._text(host or '%')})"
        self._has_host = bool(head[2])
        database = self._text(schema) if schema else "DATABASE()"
        self._database = f"IF(@@lower_case_table_names,LOWER({database}),{database})"

    async def is_the_creators(self) -> bool:
        """Return whether the session's account is the DEFINER."""
        # This query uses no table, so that it leaves the session's warnings and needs no privilege.
        [[current, *definer]] = await self._ask("CURRENT_USER()", self._user, self._host)
        return current == b"@".join(part or b"" for part in definer)

    async def lacking(self) -> list[str]:
        """Return those of the two privileges for which the DEFINER has no grant on the routine."""
        key = {
            "p.User": "a.User",
            "p.Host": "a.Host",
            "Db": self._database,
            "Routine_name": self._text(self._name),
        }
        same = " AND ".join(f"{column}={_AS_STORED.format(value)}" for column, value in key.items())
        # A name without a host is a role's if there is one, and replicas grant a role nothing.
        hosts = f"a.Host={self._host}" if self._has_host else "(a.Host='%' OR LENGTH(a.Host)=0)"
        found = await self._ask(
            "LENGTH(a.Host)>0",
            "Proc_priv",
            rest=f"FROM mysql.global_priv a LEFT JOIN mysql.procs_priv p ON {same} "
            f"AND Routine_type='{self._kind}' WHERE a.User={self._user} AND {hosts} ORDER BY a.Host",
        )
        if not found or found[0][0] != b"1":
            return []
        return [each for each in ("Execute", "Alter Routine") if each.encode() not in (found[0][1] or b"")]

    async def has_wider_grant(self) -> bool:
        """Return whether the DEFINER has both privileges globally or on the database, so it gets no grant."""
        # Of the grants on a database, MariaDB uses only the one whose host and pattern fit best.
        matching = f"User={self._user} AND {self._database} LIKE Db ESCAPE x'5c'"
        on_database = f"SELECT MIN({_HAS_BOTH}) AND MAX(Host={self._host}) FROM mysql.db WHERE {matching}"
        found = await self._ask(
            f"{_HAS_BOTH} OR ({on_database})",
            rest=f"FROM mysql.user WHERE User={self._user} AND Host={self._host}",
        )
        return found == [(b"1",)]

    def step(self, lacking: Sequence[str]) -> bytes:
        """Return the SQL that grants these privileges on all servers, and revokes them again."""
        block = _BLOCK.format(f"{','.join(lacking)} ON {self._kind} {self._routine}", self._definer)
        return _RUN % encode_sql(block, self._settings.character_set).hex().encode()

    async def _ask(self, *expressions: str, rest: str = "") -> list[tuple[bytes | None, ...]]:
        query = select(*expressions, rest=rest, reads_tables=bool(rest))
        try:
            return await self._context.connections.ask_leader(
                encode_sql(query.decode(), self._settings.character_set)
            )
        except ServerError as error:
            if error.errno not in (Errno.TABLEACCESS_DENIED_ERROR, Errno.TABLE_NOT_LOCKED):
                raise
            return []  # the account is no superuser, or LOCK TABLES makes the statement fail

    def _text(self, value: str) -> str:
        return f"CONVERT({quoted(value, self._settings.mode)} USING utf8mb4) COLLATE utf8mb4_bin"


def _unquoted(name: str) -> str:
    return name[1:-1].replace("``", "`") if name.startswith("`") else name.replace(" ", "")


async def run_with_step(
    client: PacketStream, executor: Executor, statement: Statement, sql: bytes, step: bytes
) -> None:
    """Run a statement and, if it succeeds, the SQL from `definer_step`; then send the client its response.

    Raises: see `Executor.execute`.
    """
    create, after = _Held(_QUERY + sql), _Held(_QUERY + step)
    after.whole = True
    await executor.execute(statement, create, sql)
    # After further statements of the same query, the step might commit their transaction or undo a GRANT.
    if create.held[4:5] == b"\0":
        try:
            await executor.execute(_STEP, after, step)
        except ProxyError as error:
            raise ProxyError(
                Errno.UNKNOWN_ERROR, "HY000", f"{_UNFINISHED} ({error})", fatal=error.fatal
            ) from error
        if after.held[4:5] != b"\0":
            raise ProxyError(Errno.UNKNOWN_ERROR, "HY000", _UNFINISHED)
    try:
        await client.send_raw(create.held)
    except ConnectionLost as lost:
        raise ClientGone from lost
