"""This module classifies DDL statements by what they leave in the session and in the binary log."""

from collections.abc import Sequence

from wolfscale.mysql.lexer import Token, TokenKind, words_of
from wolfscale.proxy.rules.statement import Effect, Statement, other_statement
from wolfscale.proxy.sql.scanner import QUERY_WORDS

_LOGGED_ONCE = frozenset({"CREATE", "ALTER", "DROP", "RENAME"})
_KINDS_OF_INDEXES = frozenset({"UNIQUE", "FULLTEXT", "SPATIAL"})


def classify_ddl(tokens: Sequence[Token]) -> Statement:
    """Classify a CREATE, ALTER, DROP, RENAME or TRUNCATE statement."""
    words = [token.word for token in tokens[:5] if token.kind is TokenKind.WORD]
    accounts = "USER" in words or "ROLE" in words or "SERVER" in words
    reason, effects = "a DDL statement", Effect.NONE
    # A temporary table cannot outlive a crash, so it needs no DDL marker.
    temporary = "TEMPORARY" in words and words[0] in ("CREATE", "DROP")
    if temporary and words[0] == "CREATE":
        reason, effects = "creates a temporary table", Effect.TEMPORARY_TABLES
    elif temporary:
        reason, effects = "drops a temporary table", Effect.DROPS_TEMPORARY_TABLES
    queries = not QUERY_WORDS.isdisjoint(words_of(tokens))
    return other_statement(
        reason,
        needs_marker=not temporary,
        effects=effects,
        may_write=not temporary or queries,
        defines=not temporary and not queries and _is_logged_once(words),
        cacheable=not accounts,
    )


def _is_logged_once(words: Sequence[str]) -> bool:
    """Return whether a statement is table or index DDL that logs one group, or none if it fails.

    CREATE OR REPLACE does not qualify: when it fails, it may have logged that it dropped the old table.
    """
    kinds = [word for word in words[1:] if word not in _KINDS_OF_INDEXES]
    return words[0] in _LOGGED_ONCE and bool(kinds) and kinds[0] in ("TABLE", "TABLES", "INDEX")
