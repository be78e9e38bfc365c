"""This module decides which SHOW, EXPLAIN and DESCRIBE statements give the same result on every node."""

from collections.abc import Sequence

from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.cursor import Cursor
from wolfscale.mysql.lexer import Token, TokenKind, starts_with, words_of
from wolfscale.proxy.rules.queries import classify_query, counter_read
from wolfscale.proxy.rules.replica_safe import REPLICA_SAFE_SHOWS, SYSTEM_SCHEMAS
from wolfscale.proxy.rules.statement import UNKNOWN, WRITE_WORDS, Kind, Statement, other_statement
from wolfscale.proxy.sql.scanner import QUERY_WORDS

_EXPLAIN_OPTIONS = frozenset({"EXTENDED", "PARTITIONS"})


def classify_show(tokens: Sequence[Token], *, parses: bool) -> Statement:
    """Classify a SHOW statement; it is a local read only if every node returns the same result."""
    rest = tokens[1:]
    if starts_with(rest, ("WARNINGS",)) or starts_with(rest, ("ERRORS",)) or starts_with(rest, ("COUNT",)):
        return Statement(kind=Kind.DIAGNOSTICS, reason="asks about the session's previous statement")
    if any(starts_with(rest, words) for words in REPLICA_SAFE_SHOWS) and not _names_system_schema(rest):
        opens, unparsed = frozenset[TableName](), False
        # A WHERE clause takes expressions, which may call functions.
        if "WHERE" in words_of(rest):
            where = next(number for number, token in enumerate(rest) if token.word == "WHERE")
            query = (Token(TokenKind.WORD, "SELECT", "SELECT", 0, 0), *rest[where + 1 :])
            condition = classify_query(query, parses=parses)
            opens, unparsed = condition.opens, condition.unparsed
            if condition.kind is not Kind.READ:
                return other_statement(
                    "SHOW with a condition that is not replica-safe",
                    may_write=True,
                    evaluates=True,
                    unparsed=unparsed,
                )
        if starts_with(rest, ("TABLE", "STATUS")) or starts_with(rest, ("CREATE", "TABLE")):
            return counter_read(opens, unparsed=unparsed)
        return Statement(
            kind=Kind.READ,
            reason="shows what is the same on every node",
            evaluates=True,
            opens=opens,
            unparsed=unparsed,
        )
    # The relay sends a cached statement for any account, but a log's events are not for all to see.
    cacheable = not {"BINLOG", "RELAYLOG"} & words_of(rest)
    return other_statement("shows what may differ from server to server", evaluates=True, cacheable=cacheable)


def _names_system_schema(tokens: Sequence[Token]) -> bool:
    return any(token.name in SYSTEM_SCHEMAS for token in tokens)


def classify_explain(tokens: Sequence[Token], *, parses: bool) -> Statement:
    """Classify the EXPLAIN of a statement or the DESCRIBE of a table."""
    cursor = Cursor(tokens, 1)
    cursor.skip(_EXPLAIN_OPTIONS)
    rest = cursor.rest()
    if starts_with(rest, ("FORMAT",)) and len(rest) > 3:
        rest = rest[3:]
    if not rest:
        return UNKNOWN
    word = rest[0].word
    if word in QUERY_WORDS:
        inner = classify_query(rest, parses=parses)
        if inner.kind is Kind.READ:
            return Statement(
                kind=Kind.READ,
                reason="explains a replica-safe read",
                evaluates=True,
                opens=inner.opens,
                unparsed=inner.unparsed,
            )
        return other_statement(
            "explains a query that runs on the leader",
            may_write=inner.may_write,
            evaluates=True,
            unparsed=inner.unparsed,
        )
    if word in WRITE_WORDS or word in ("FOR", "ANALYZE"):
        runs = word == "ANALYZE"
        return other_statement("explains a statement that runs on the leader", may_write=runs, evaluates=runs)
    if rest[0].kind in (TokenKind.WORD, TokenKind.QUOTED) and not _names_system_schema(rest):
        return Statement(kind=Kind.READ, reason="describes a table", evaluates=True)
    return other_statement("describes a system table", evaluates=True)
