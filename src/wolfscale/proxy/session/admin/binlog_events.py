"""SHOW BINLOG EVENTS and SHOW RELAYLOG EVENTS need the privilege that reading the log needs.

They show statements, and a primary's own binlog has all their values and passwords. MariaDB asks only for the
privileges that every monitoring agent has (sql/privilege.h).
"""

import itertools
import re
from collections.abc import Iterator, Sequence

import msgspec

from wolfscale.mysql.lexer import Token, decode_sql, tokenize
from wolfscale.proxy.execution.context import SessionContext
from wolfscale.proxy.rules.apart import apart
from wolfscale.proxy.rules.refusals import Refusal, statements_in
from wolfscale.proxy.rules.statement import Statement
from wolfscale.proxy.sql.splitting import is_compound, split_statements

_may_show_events = re.compile(rb"BINLOG|RELAYLOG|EXECUTE|PREPARE", re.IGNORECASE).search
_SHOWS = frozenset({("BINLOG", "EVENTS"), ("RELAYLOG", "EVENTS"), ("SHOW", "RELAYLOG")})
_GLOBAL_GRANT = re.compile(rb"GRANT ([A-Z_, ]+) ON \*\.\* TO ")
_REPLICATES = frozenset({b"ALL PRIVILEGES", b"REPLICATION SLAVE"})
_MONITORS = frozenset({b"BINLOG MONITOR", b"SLAVE MONITOR"})

_SHOWN = Refusal(
    "SHOW BINLOG EVENTS and SHOW RELAYLOG EVENTS show the statements of others, so they need the privilege "
    "REPLICATION SLAVE; use an account that `wolfscale account create --replica` has made"
)
_BUILT = Refusal(
    "dynamic SQL in a compound statement could show the binary log to a monitoring account; send PREPARE or "
    "EXECUTE IMMEDIATE as a statement of its own, or use an account without BINLOG MONITOR and SLAVE MONITOR"
)


async def events_refusal(context: SessionContext, statement: Statement, sql: bytes) -> Refusal | None:
    """Return a refusal if SQL may show a log's events to an account that may not read the log.

    Raises:
        ProxyError, ServerError: the account's privileges cannot be read now.
    """
    if not _may_show_events(sql):
        return None
    readings = await apart(sql, lambda: list(_readings(context, statement, sql)))
    shows = await apart(sql, lambda: any(map(_shows_events, readings)))
    if not shows and not await apart(sql, lambda: any(map(_builds_sql, readings))):
        return None
    # Unlike information_schema, this includes the session's role and PUBLIC.
    grants = (
        _GLOBAL_GRANT.match(row[0] or b"") for row in await context.connections.ask_leader(b"SHOW GRANTS")
    )
    held = {privilege for grant in grants if grant for privilege in grant[1].split(b", ")}
    if held & _REPLICATES:
        return None
    if shows:
        return _SHOWN
    # An administrator has these privileges too, and its migrations build SQL.
    return _BUILT if held & _MONITORS and b"CREATE USER" not in held else None


def _readings(context: SessionContext, statement: Statement, sql: bytes) -> Iterator[Sequence[Token]]:
    """Yield the SQL's tokens in each sql_mode in which the server may read a part of it."""
    mode, text = context.settings.mode, decode_sql(sql, context.settings.character_set)
    yield tokenize(text, mode).tokens
    if not statement.one_result and "\\" in text:
        for escapes, ansi_quotes in itertools.product((False, True), repeat=2):
            other = msgspec.structs.replace(mode, backslash_escapes=escapes, ansi_quotes=ansi_quotes)
            yield tokenize(text, other).tokens


def _shows_events(tokens: Sequence[Token]) -> bool:
    return any(
        _SHOWS.intersection(itertools.pairwise(token.word for token in each))
        for each in statements_in(tokens)
        if any(token.word == "SHOW" for token in each)
    )


def _builds_sql(tokens: Sequence[Token]) -> bool:
    """Return whether SQL has a compound statement with dynamic SQL, whose text the proxy does not see."""
    return any(
        is_compound(part) and any(token.word in ("PREPARE", "IMMEDIATE") for token in part)
        for part in split_statements(tokens)
        if part
    )
