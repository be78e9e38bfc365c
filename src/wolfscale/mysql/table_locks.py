"""This module reads the tables from the text of a LOCK TABLES statement (pure)."""

from typing import NamedTuple

from wolfscale.mysql.changed_tables import MAX_CHARACTERS, TableName, without_settings
from wolfscale.mysql.lexer import LexerMode, Token, TokenKind, tokenize
from wolfscale.mysql.writes import list_items

_NAMES = (TokenKind.WORD, TokenKind.QUOTED)


class TableLock(NamedTuple):
    """A statement locks a table or a view, for writing or only for reading."""

    table: TableName
    writes: bool


def table_locks(sql: str, schema: str, mode: LexerMode) -> tuple[TableLock, ...] | None:
    """Return the locks of a single LOCK TABLES statement, or None for other SQL and for an illegible name."""
    if len(sql) >= MAX_CHARACTERS or (lexed := tokenize(sql, mode)).executable_comment:
        return None
    tokens = without_settings(lexed.tokens)
    if not tokens or tokens[0].word != "LOCK" or any(token.word == ";" for token in lexed.tokens[:-1]):
        return None
    locks = []
    for item in list_items(tokens[2:]):
        match item:
            case [first, Token(word="."), name, after, *_]:
                table, parts = TableName(first.value, name.value), [first, name, after]
            case [name, after, *_]:
                table, parts = TableName(schema, name.value), [name, after]
            case _:
                return None
        if not table.is_valid or any(part.kind not in _NAMES for part in parts):
            return None
        locks.append(TableLock(table, any(token.word == "WRITE" for token in item)))
    return tuple(locks) or None
