"""This module splits a multi-statement query, and recognizes compound statements (pure)."""

import functools
import itertools
import re
from collections.abc import Sequence

from wolfscale.mysql.cursor import Cursor
from wolfscale.mysql.lexer import LexerMode, Token, tokenize

_COMPOUND_WORDS = frozenset({"IF", "CASE", "LOOP", "REPEAT", "WHILE", "FOR", "DECLARE"})
_STORED_PROGRAMS = frozenset({"PROCEDURE", "FUNCTION", "TRIGGER", "EVENT", "PACKAGE"})
_begins_plainly = re.compile(rb"\s*+(?:INSERT|REPLACE|UPDATE|DELETE|SELECT)\s", re.IGNORECASE).match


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
    """Split SQL at its semicolons, keeping comments.

    A compound statement takes all the remaining SQL, and so does one that MariaDB would read differently
    without what follows it.
    """
    # As in MariaDB, trailing semicolons and whitespace do not start another statement.
    sql = sql.rstrip(b"; \t\n\v\f\r")
    texts: list[bytes] = []
    start, pattern = 0, _through_semicolon(mode)
    while (found := pattern.match(sql, start)) and _stands_alone(found[0], mode):
        texts.append(found[0][:-1])
        start = found.end()
    return [*texts, sql[start:]]


@functools.lru_cache(maxsize=16)
def _through_semicolon(mode: LexerMode) -> re.Pattern[bytes]:
    """Return the pattern of SQL up to a semicolon outside quotes and comments, which spares the tokens."""
    quotes = "|".join(
        rf"{quote}(?:[^{quote}\\]++|\\.)*+{quote}"
        if mode.escapes_between(quote)
        else f"{quote}[^{quote}]*+{quote}"
        for quote in "'\"`"
    )
    comments = r"(?:#|--(?=[\x00-\x20\x7f]))[^\n]*+|/\*.*?\*/"
    # A square bracket is a quote in sql_mode MSSQL, so nothing is split after one.
    others = r"""[^;'"`#/\[-]++|-|/(?!\*)"""
    return re.compile(f"(?:{quotes}|{comments}|{others})*+;".encode(), re.DOTALL)


def _stands_alone(text: bytes, mode: LexerMode) -> bool:
    """Return whether SQL that ends with a semicolon is one statement, and the same one without it."""
    if text.endswith(b"--;"):
        return False  # At the end of a command the dashes would be a comment, and no syntax error.
    if _begins_plainly(text) and b"/*!" not in text and b"/*M!" not in text:
        return True
    lexed = tokenize(text.decode("latin-1"), mode)
    ends = [token.end for token in lexed.tokens if token.word == ";"]
    statement = lexed.tokens[:-1]
    return lexed.complete and ends == [len(text)] and bool(statement) and not is_compound(statement)


def is_compound(tokens: Sequence[Token]) -> bool:
    """Return whether a statement may contain others: it defines a stored program or is a SQL/PSM block."""
    first = tokens[0].word
    if first == "SET":
        cursor = Cursor(tokens)
        while cursor.accept("SET", "STATEMENT"):
            if not (cursor.seek("FOR") and cursor.accept("FOR")) or cursor.is_at_end:
                return False
        if cursor.at:
            return is_compound(cursor.rest())
    if first in ("CREATE", "ALTER"):
        # A table or a column may be named `event`.
        head = itertools.takewhile(lambda word: word != "TABLE", (token.word for token in tokens[:16]))
        return not _STORED_PROGRAMS.isdisjoint(head)
    if first == "BEGIN":
        # This is BEGIN NOT ATOMIC, or a block in sql_mode ORACLE; anything else would be a syntax error.
        return len(tokens) > 1 and tokens[1].word != "WORK"
    label = len(tokens) > 1 and tokens[1].word == ":"
    return first in _COMPOUND_WORDS or label
