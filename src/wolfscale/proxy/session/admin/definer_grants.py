"""The proxy takes back what only replicas grant to the DEFINER of a routine that another account creates.

A primary applies `automatic_sp_privileges` to the creator, and a replica to the definer. So the client's
statement, which is sent unchanged, is followed by a logged GRANT and REVOKE of the privileges that the
definer had no grant for on that routine. The client gets its OK after that, so its own GRANT comes later.
"""

import re

from wolfscale.mysql.constants import Command
from wolfscale.mysql.ddl.table_definitions import qualified
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.framing import packet
from wolfscale.mysql.lexer import TokenKind, decode_sql, encode_sql, quoted, tokenize
from wolfscale.mysql.own_queries import select
from wolfscale.mysql.transport import PacketStream
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.backend.requests import TextRequest
from wolfscale.proxy.backend.response import ClientGone
from wolfscale.proxy.errors import ProxyError
from wolfscale.proxy.execution.context import SessionContext
from wolfscale.proxy.execution.executor import Executor
from wolfscale.proxy.rules.statement import Statement, other_statement

_QUERY = bytes((Command.QUERY,))
_HEAD_BYTES, _HEAD_TOKENS = 1 << 16, 32
_mentions_definer = re.compile(rb"DEFINER\b", re.IGNORECASE).search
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
_UNFINISHED = "The routine was created, but its DEFINER may have gained privileges on it: check SHOW GRANTS"


class _Held(TextRequest):
    """This request keeps its response from the client if that is one packet."""

    held = b""

    def on_response(self, connection: BackendConnection, data: bytes | bytearray) -> bytes | bytearray:
        if data != packet(bytes(data[4:]), 1):
            return data
        self.held = bytes(data)
        return b""


async def definer_step(context: SessionContext, statement: Statement, sql: bytes) -> bytes:
    """Return the SQL that must follow a statement which is about to run, or b"" if it needs none."""
    if not statement.needs_marker or not _mentions_definer(sql, 0, _HEAD_BYTES):
        return b""
    mode, character_set = context.settings.mode, context.settings.character_set
    tokens = tokenize(decode_sql(sql[:_HEAD_BYTES], character_set), mode).tokens[:_HEAD_TOKENS]
    in_quotes = (TokenKind.QUOTED, TokenKind.STRING)
    words = (qualified(None, token.value) if token.kind in in_quotes else token.value for token in tokens)
    if (head := _HEAD.match(" ".join(words))) is None:
        return b""
    user, host, kind, schema, name = map(_unquoted, head.groups(""))

    async def ask(*expressions: str, rest: str = "") -> list[tuple[bytes | None, ...]]:
        query = select(*expressions, rest=rest, reads_tables=bool(rest))
        return await context.connections.ask_leader(encode_sql(query.decode(), character_set))

    def text(value: str) -> str:
        return f"CONVERT({quoted(value, mode)} USING utf8mb4) COLLATE utf8mb4_bin"

    kind, account = head[3].upper(), (text(user), f"LOWER({text(host or '%')})")
    # This query uses no table, so that it leaves the session's warnings and needs no privilege.
    [[current, *definer]] = await ask("CURRENT_USER()", *account)
    if current == b"@".join(part or b"" for part in definer):
        return b""
    database = text(schema) if schema else "DATABASE()"
    database = f"IF(@@lower_case_table_names,LOWER({database}),{database})"
    key = {"p.User": "a.User", "p.Host": "a.Host", "Db": database, "Routine_name": text(name)}
    same = " AND ".join(f"{column}={_AS_STORED.format(value)}" for column, value in key.items())
    # A name without a host is a role's if there is one, and replicas grant a role nothing.
    hosts = f"a.Host={account[1]}" if head[2] else "(a.Host='%' OR LENGTH(a.Host)=0)"
    try:
        found = await ask(
            "LENGTH(a.Host)>0",
            "Proc_priv",
            rest=f"FROM mysql.global_priv a LEFT JOIN mysql.procs_priv p ON {same} AND Routine_type='{kind}' "
            f"WHERE a.User={account[0]} AND {hosts} ORDER BY a.Host",
        )
    except ServerError as error:
        if error.errno not in (Errno.TABLEACCESS_DENIED_ERROR, Errno.TABLE_NOT_LOCKED):
            raise
        return b""  # the account is no superuser, or LOCK TABLES makes the statement fail
    if not found or found[0][0] != b"1":
        return b""
    lacking = [each for each in ("Execute", "Alter Routine") if each.encode() not in (found[0][1] or b"")]
    grant = f"{','.join(lacking)} ON {kind} {qualified(schema or None, name)}"
    block = _BLOCK.format(grant, f"{qualified(None, user)}@{qualified(None, host or '%')}")
    return _RUN % encode_sql(block, character_set).hex().encode() if lacking else b""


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
