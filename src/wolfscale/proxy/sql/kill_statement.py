"""This module parses KILL statements (pure)."""

from collections.abc import Sequence
from dataclasses import dataclass

from wolfscale.mysql.cursor import Cursor
from wolfscale.mysql.lexer import LexerMode, Token, TokenKind, tokenize
from wolfscale.proxy.sql.splitting import split_statements

_SAME_RESPONSE = b"DO 0"
"""MariaDB responds to this statement as it does to a KILL: with an OK packet and no affected rows."""
_CAST = ["CAST", "(", "", "AS", "UNSIGNED", ")"]
"""These tokens surround the id that the proxy substitutes for CONNECTION_ID()."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Kill:
    """A parsed KILL statement names its target in one of `id`, `user` and `expression`.

    Attributes:
        connection: whether the whole session is killed, not only its statement.
        by_query_id: whether `id` is a MariaDB query id (KILL QUERY ID).
        id: the id of the session to kill.
        user: the user name whose sessions are all killed.
        expression: an expression that has to be evaluated to get the id.
    """

    connection: bool
    by_query_id: bool = False
    id: int | None = None
    user: str | None = None
    expression: bytes | None = None


def parse_kill(sql: bytes, mode: LexerMode) -> Kill | None:
    """Parse a KILL statement, or return None if the SQL is not one.

    The syntax is KILL [HARD | SOFT] [CONNECTION | QUERY [ID]] {expression | USER name}.
    """
    cursor = Cursor([token for token in tokenize(sql.decode("latin-1"), mode).tokens if token.word != ";"])
    if not cursor.accept("KILL"):
        return None
    if not cursor.accept("HARD"):
        cursor.accept("SOFT")
    connection = not cursor.accept("QUERY")
    by_query_id = not connection and len(cursor.rest()) > 1 and cursor.accept("ID")
    if connection:
        cursor.accept("CONNECTION")
    rest = cursor.rest()
    if not rest:
        return None
    if rest[0].word == "USER" and not by_query_id:
        return _kill_user(rest[1:], connection=connection)
    cast = [token.word for token in rest] == _CAST
    number = rest[2] if cast else rest[0]
    if (cast or len(rest) == 1) and number.kind is TokenKind.NUMBER and number.value.isdigit():
        return Kill(connection=connection, by_query_id=by_query_id, id=int(number.value))
    return Kill(connection=connection, by_query_id=by_query_id, expression=sql[rest[0].start : rest[-1].end])


def first_kill(sql: bytes, mode: LexerMode) -> tuple[bytes, bytes] | None:
    """Split a leading KILL of one session off a multi-statement query.

    Returns:
        The KILL, and the SQL for MariaDB in which a statement with the same response replaces it. None if the
        query starts with another statement, or with KILL USER, whose response carries a count.
    """
    tokens = tokenize(sql.decode("latin-1"), mode)
    parts = split_statements(tokens.tokens)
    if len(parts) < 2 or tokens.executable_comment or not tokens.complete:
        return None
    start, end = parts[0][0].start, parts[0][-1].end
    if tokens.tokens[0].start != start:
        return None  # MariaDB stops at the leading empty statement
    kill = parse_kill(sql[start:end], mode)
    if kill is None or kill.user is not None:
        return None
    return sql[start:end], sql[:start] + _SAME_RESPONSE + sql[end:]


def _kill_user(tokens: Sequence[Token], *, connection: bool) -> Kill | None:
    """Parse the account of KILL USER, ignoring the host, since sessions know only their login's user name."""
    if not tokens or not tokens[0].value:
        return None
    name = tokens[0].value.encode("latin-1").decode(errors="replace")
    return Kill(connection=connection, user=name)
