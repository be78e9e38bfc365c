"""Statements that define something: what they leave in the session, and in the log."""

from collections.abc import Sequence

from wolfscale.proxy.rules.statement import Effect, Statement, other_statement
from wolfscale.proxy.sql.lexer import Token, TokenKind, words_of
from wolfscale.proxy.sql.scanner import QUERY_WORDS

_LOGGED_ONCE = frozenset({"CREATE", "ALTER", "DROP", "RENAME"})
_KINDS_OF_INDEXES = frozenset({"UNIQUE", "FULLTEXT", "SPATIAL"})


def classify_ddl(tokens: Sequence[Token]) -> Statement:
    """What a CREATE, ALTER, DROP, RENAME or TRUNCATE is."""
    words = [token.word for token in tokens[:5] if token.kind is TokenKind.WORD]
    accounts = "USER" in words or "ROLE" in words or "SERVER" in words
    reason, effects = "defines or drops something", Effect.NONE
    # What is gone with the connection cannot outlive a crash.
    temporary = "TEMPORARY" in words and words[0] in ("CREATE", "DROP")
    if temporary and words[0] == "CREATE":
        reason, effects = "makes a temporary table", Effect.TEMPORARY_TABLES
    elif temporary:
        reason, effects = "drops a temporary table", Effect.DROPS_TEMPORARY_TABLES
    queries = not QUERY_WORDS.isdisjoint(words_of(tokens))
    return other_statement(
        reason,
        intent=not temporary,
        effects=effects,
        may_write=not temporary or queries,
        defines=not temporary and not queries and _is_logged_once(words),
        cacheable=not accounts,
    )


def _is_logged_once(words: Sequence[str]) -> bool:
    """Whether a definition of a table or an index leaves one entry in the log, or none if it fails.

    Where CREATE OR REPLACE fails, it may have logged that it dropped the old table.
    """
    kinds = [word for word in words[1:] if word not in _KINDS_OF_INDEXES]
    return words[0] in _LOGGED_ONCE and bool(kinds) and kinds[0] in ("TABLE", "TABLES", "INDEX")
