"""This module reads from a statement's text which tables' rows it may replace, move or remove.

It is meant for statements other than DML: those of the binary log, and those under a DDL marker. A name
too many costs a needless comparison, while a name too few would hide a difference. So the result is unknown
for any statement that is not recognized.
"""

import re
import sys
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from wolfscale.mysql.cursor import NAME_KINDS, Cursor
from wolfscale.mysql.lexer import LexerMode, Token, tokenize

MAX_CHARACTERS = 16 * 1024
"""The tables of a longer statement are unknown, unless its first words show that it changes none."""


class TableName(NamedTuple):
    """A table is identified by its schema and its name; an empty name stands for the schema itself."""

    schema: str
    name: str

    def __str__(self) -> str:
        return f"{self.schema}.{self.name}" if self.name else self.schema

    @property
    def is_valid(self) -> bool:
        """Return whether a table can have this name; a server would refuse to look for any other."""
        return all(map(_IDENTIFIER.fullmatch, self))


_IDENTIFIER = re.compile(r"[\x01-\uffff]{1,64}(?<![ \t-\r])")
_WITHOUT_ROWS = frozenset({"GRANT", "REVOKE", "FLUSH", "ANALYZE", "SAVEPOINT", "ROLLBACK", "COMMIT", "XA"})
_OF_TABLES = frozenset({"TABLE", "TABLES", "SEQUENCE", "INDEX"})
_OF_OTHERS = frozenset(
    {"DATABASE", "SCHEMA", "VIEW", "TRIGGER", "PROCEDURE", "FUNCTION", "PACKAGE", "EVENT", "USER", "ROLE"}
    | {"ALGORITHM", "DEFINER", "SQL"}
)
_BEFORE_NAME = frozenset({"TABLE", "TABLES", "SEQUENCE", "EXISTS", "TRUNCATE", "RENAME", "TO", "AS", "ON"})
_WITH_LISTS = frozenset({"DROP", "RENAME", "OPTIMIZE", "REPAIR"})
_HEAD_WORDS = 6
"""The kind of object is among this many first words, as in CREATE OR REPLACE ONLINE UNIQUE INDEX."""
_QUOTINGS = ((True, True), (True, False), (False, True))
"""These pairs say whether a backslash escapes, and whether double quotes enclose names."""
_SECOND_BYTE = re.compile(r"[^\x00-\x7f][\\`]")
"""In big5, gbk and sjis, a backslash or a backtick may be the second byte of a character."""


def changed_tables(
    sql: str,
    schema: str,
    *,
    is_utf8: bool = True,
    server_version: int = sys.maxsize,
    max_characters: int = MAX_CHARACTERS,
) -> frozenset[TableName] | None:
    """Return the tables whose rows one statement may change, or None if its text does not show them.

    The statement is read in each sql_mode. The logged mode is the one in which it ran, but after PREPARE or
    SET STATEMENT it was parsed in another.

    Args:
        sql: the statement, decoded as UTF-8.
        schema: the default schema.
        is_utf8: whether the client's character set is UTF-8; otherwise only ASCII can be relied on.
        server_version: the version that decides about executable comments. A logged statement needs none,
            since MariaDB logs those that it has skipped as plain comments.
        max_characters: how much of the statement is read; see `MAX_CHARACTERS`.
    """
    text = sql[:max_characters]
    # A comment that begins with /*!! runs on older versions only.
    is_legible = text == sql and "/*!!" not in text and (is_utf8 or not _SECOND_BYTE.search(text))
    # Most statements are read in the default mode alone, in which the proxy has just tokenized them.
    quotings = _QUOTINGS if "\\" in text else ((True, '"' in text),)
    readings = [tokenize(text, LexerMode(*quoting, server_version)) for quoting in quotings]
    tables: set[TableName] = set()
    for reading in [each for each in readings if each.complete and is_legible] or readings:
        tokens = without_settings(reading.tokens)
        changes_rows = _changes_rows([token.word for token in tokens[:_HEAD_WORDS]])
        if changes_rows is False:
            continue
        names = list(_names(tokens))
        words = [token.word for token in tokens]
        # Brackets enclose names in sql_mode MSSQL, which the lexer does not know.
        if changes_rows is None or not is_legible or "[" in words:
            return None
        if not is_utf8 and not all(each.isascii() for each in (*words, *map(str, names))):
            return None
        tables.update(TableName(name.schema or schema, name.name) for name in names)
    return frozenset(tables)


def subject_of(sql: str) -> str:
    """Return a word of CREATE, ALTER or DROP for the kind of object, else the statement's first word.

    For a view or a stored program, that may be the word of a clause before it, such as DEFINER.
    """
    tokens = without_settings(tokenize(sql[:MAX_CHARACTERS], LexerMode(True, False, sys.maxsize)).tokens)
    verb, *rest = [token.word for token in tokens[:_HEAD_WORDS]] or [""]
    kinds = (word for word in rest if word in _OF_TABLES | _OF_OTHERS)
    return next(kinds, verb) if verb in {"CREATE", "ALTER", "DROP"} else verb


def tables_in_definition(tokens: Sequence[Token]) -> list[TableName]:
    """Return what may be the tables of one DDL statement, or [] for any other statement."""
    is_ddl = _changes_rows([token.word for token in tokens[:_HEAD_WORDS]])
    return list(_names(tokens)) if is_ddl else []


def without_settings(tokens: Sequence[Token]) -> Sequence[Token]:
    """Return a statement's tokens without a leading SET STATEMENT ... FOR."""
    cursor = Cursor(tokens)
    return tokens[cursor.at + 1 :] if cursor.accept("SET", "STATEMENT") and cursor.seek("FOR") else tokens


def _changes_rows(head: Sequence[str]) -> bool | None:
    """Return whether a statement with these first words changes the tables that it names; None if unknown."""
    match head:
        case ["TRUNCATE", *_]:
            return True
        case ["SET", "PASSWORD" | "DEFAULT", *_]:
            return False
        case [verb, *_] if verb in _WITHOUT_ROWS:
            return False
        case [verb, *rest] if verb in {"CREATE", "ALTER", *_WITH_LISTS}:
            return next((word in _OF_TABLES for word in rest if word in _OF_TABLES | _OF_OTHERS), None)
    return None


def _names(tokens: Sequence[Token]) -> Iterator[TableName]:
    """Yield whatever stands where a table's name may, with an empty schema if it has none."""
    for place, before in enumerate(tokens[:-1], start=1):
        if before.word in _BEFORE_NAME or (before.word == "," and tokens[0].word in _WITH_LISTS):
            start = place + (tokens[place].word == "=")  # RENAME = new
            match tokens[start : start + 3]:
                case [first, Token(word="."), second] if first.kind in NAME_KINDS:
                    yield TableName(first.value, second.value)
                case [Token(word="."), name, *_] | [name, *_] if name.kind in NAME_KINDS:
                    yield TableName("", name.value)
