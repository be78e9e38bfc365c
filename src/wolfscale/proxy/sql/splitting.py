"""This module splits a multi-statement query, and recognizes compound statements (pure)."""

import itertools
from collections.abc import Sequence

from wolfscale.mysql.lexer import LexerMode, Token, starts_with, tokenize

_COMPOUND_WORDS = frozenset({"IF", "CASE", "LOOP", "REPEAT", "WHILE", "FOR", "DECLARE"})
_STORED_PROGRAMS = frozenset({"PROCEDURE", "FUNCTION", "TRIGGER", "EVENT", "PACKAGE"})


def split_statements(tokens: Sequence[Token]) -> list[Sequence[Token]]:
    """Split tokens into statements at semicolons; a compound statement takes all remaining tokens."""
    parts: list[Sequence[Token]] = []
    first = 0
    for number, token in enumerate(tokens):
        if token.word == ";":
            if first < number:
                if is_compound(tokens[first:number]):
                    break
                parts.append(tokens[first:number])
            first = number + 1
    if first < len(tokens):
        parts.append(tokens[first:])
    return parts


def statement_texts(sql: bytes, mode: LexerMode) -> list[bytes]:
    """Split SQL at its semicolons, keeping comments and empty statements.

    A compound statement takes all the remaining SQL.
    """
    # As in MariaDB, trailing semicolons and whitespace do not start another statement.
    sql = sql.rstrip(b"; \t\n\v\f\r")
    texts: list[bytes] = []
    start = first = 0
    tokens = tokenize(sql.decode("latin-1"), mode).tokens
    for number, token in enumerate(tokens):
        if token.word == ";":
            if first < number and is_compound(tokens[first:number]):
                break
            texts.append(sql[start : token.start])
            start, first = token.end, number + 1
    return [*texts, sql[start:]]


def is_compound(tokens: Sequence[Token]) -> bool:
    """Return whether a statement may contain others: it defines a stored program or is a SQL/PSM block."""
    first = tokens[0].word
    if first in ("CREATE", "ALTER"):
        # A table or a column may be named `event`.
        head = itertools.takewhile(lambda word: word != "TABLE", (token.word for token in tokens[:16]))
        return not _STORED_PROGRAMS.isdisjoint(head)
    if first == "BEGIN":
        # This is BEGIN NOT ATOMIC, or a block in sql_mode ORACLE; anything else would be a syntax error.
        return len(tokens) > 1 and tokens[1].word != "WORK"
    if first == "SET" and starts_with(tokens, ("SET", "STATEMENT")):
        position = next((number for number, token in enumerate(tokens) if token.word == "FOR"), None)
        return position is not None and position + 1 < len(tokens) and is_compound(tokens[position + 1 :])
    label = len(tokens) > 1 and tokens[1].word == ":"
    return first in _COMPOUND_WORDS or label
