"""A summary describes a statement by its first words, without a parser, for HTTP's checks (pure)."""

import itertools
from collections.abc import Sequence

from wolfscale.api.data.gateway import NamedParameter, StatementSummary
from wolfscale.mysql.lexer import LexerMode, Token, TokenKind, decode_sql, tokenize
from wolfscale.mysql.names import as_utf8, folded
from wolfscale.proxy.sql.splitting import split_statements

_QUERY_VERBS = frozenset({"SELECT", "WITH", "VALUES", "SHOW", "DESCRIBE", "DESC", "EXPLAIN"})
_DDL_VERBS = frozenset({"CREATE", "ALTER", "DROP", "RENAME", "TRUNCATE"})
_ACCOUNT_OBJECTS = frozenset({"USER", "ROLE", "SERVER"})
_DATABASE_WORDS = frozenset({"DATABASE", "SCHEMA"})
_BETWEEN_DATABASE_AND_NAME = frozenset({"IF", "NOT", "EXISTS"})
_HEAD = 6
"""The object type of a DDL statement appears within this many tokens, even after OR REPLACE DEFINER = ..."""


def summarize(sql: str) -> StatementSummary:
    """Summarize SQL as a server reads it without ANSI_QUOTES and NO_BACKSLASH_ESCAPES."""
    lexed = tokenize(decode_sql(sql.encode(errors="surrogateescape")), LexerMode())
    parts = split_statements(lexed.tokens)
    if len(parts) != 1:
        return StatementSummary(statements=len(parts), complete=lexed.complete)
    tokens = parts[0]
    opened = next((number for number, token in enumerate(tokens) if token.word != "("), 0)
    verb = tokens[opened].word if tokens[opened].kind is TokenKind.WORD else ""
    head = [token.word for token in tokens[:_HEAD] if token.kind is TokenKind.WORD]
    is_ddl = verb in _DDL_VERBS and not opened and not _is_about_accounts(tokens)
    return StatementSummary(
        statements=1,
        complete=lexed.complete,
        is_query=verb in _QUERY_VERBS,
        is_schema_ddl=is_ddl,
        is_temporary=is_ddl and "TEMPORARY" in head,
        schemas=frozenset(_schemas(tokens)),
        parameters=tuple(_named_parameters(tokens)),
    )


def _is_about_accounts(tokens: Sequence[Token]) -> bool:
    """Return whether DDL is on a USER, ROLE or SERVER; a column that is named `user` does not count."""
    for token in tokens[1:4]:
        if token.word in _ACCOUNT_OBJECTS:
            return True
        if token.word not in ("OR", "REPLACE"):
            return False
    return False


def _schemas(tokens: Sequence[Token]) -> list[str]:
    found = []
    for number, token in enumerate(tokens):
        if number + 1 < len(tokens) and tokens[number + 1].word == "." and token.name:
            found.append(folded(as_utf8(token.value)))
        if token.word in _DATABASE_WORDS:
            follow = number + 1
            while follow < len(tokens) and tokens[follow].word in _BETWEEN_DATABASE_AND_NAME:
                follow += 1
            if follow < len(tokens) and tokens[follow].name:
                found.append(folded(as_utf8(tokens[follow].value)))
    return found


def _named_parameters(tokens: Sequence[Token]) -> list[NamedParameter]:
    found = []
    for colon, name in itertools.pairwise(tokens):
        if colon.word == ":" and name.kind is TokenKind.WORD and colon.end == name.start:
            text = name.value.encode("latin-1").decode(errors="replace")
            found.append(NamedParameter(name=text, start=colon.start, end=name.end))
    return found
