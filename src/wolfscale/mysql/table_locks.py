"""This module reads the tables from the text of a LOCK TABLES statement (pure)."""

from typing import NamedTuple

from wolfscale.mysql.changed_tables import MAX_CHARACTERS, TableName, without_settings
from wolfscale.mysql.cursor import Cursor
from wolfscale.mysql.lexer import LexerMode, tokenize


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
    for item in filter(None, Cursor(tokens, 2).items()):
        cursor = Cursor(item)
        name = cursor.name(schema)
        if name is None or cursor.name(schema) is None or not (table := TableName(*name)).is_valid:
            return None
        locks.append(TableLock(table, any(token.word == "WRITE" for token in item)))
    return tuple(locks) or None
