"""This module reads from a statement's text which tables it alters, indexes or optimizes.

Unlike `changed_tables`, it returns no name too many: the result is shown to others than the statement's
author, and anything else in the text may be a secret.
"""

import sys
from collections.abc import Sequence

from wolfscale.mysql.changed_tables import TableName, without_settings
from wolfscale.mysql.lexer import LexerMode, Token, TokenKind, tokenize

_MODE = LexerMode(ansi_quotes=True, server_version=sys.maxsize)
"""Double quotes in the place of a table's name can enclose nothing else."""
_MODIFIERS = frozenset(
    {"ONLINE", "IGNORE", "OR", "REPLACE", "UNIQUE", "FULLTEXT", "SPATIAL", "VECTOR"}
    | {"LOCAL", "NO_WRITE_TO_BINLOG"}
)
_NAMES = frozenset({TokenKind.WORD, TokenKind.QUOTED})


def altered_tables(sql: str, schema: str) -> tuple[TableName, ...]:
    """Return the tables of an ALTER TABLE, CREATE INDEX, DROP INDEX or OPTIMIZE TABLE; otherwise none.

    Args:
        sql: the statement, or its beginning.
        schema: the default schema.
    """
    tokens = without_settings(tokenize(sql, _MODE).tokens)
    words = [token.word for token in tokens]
    kind = next((place for place in range(1, len(words)) if words[place] not in _MODIFIERS), 0)
    match words[:1] + words[kind:]:
        case ["ALTER", "TABLE", "IF", "EXISTS", *_]:
            return _listed(tokens[kind + 3 :], schema)[:1]
        case ["ALTER", "TABLE", *_]:
            return _listed(tokens[kind + 1 :], schema)[:1]
        case ["CREATE" | "DROP", "INDEX", *rest] if "ON" in rest:
            return _listed(tokens[words.index("ON") + 1 :], schema)[:1]
        case ["OPTIMIZE", "TABLE" | "TABLES", *_]:
            return _listed(tokens[kind + 1 :], schema)
    return ()


def _listed(tokens: Sequence[Token], schema: str) -> tuple[TableName, ...]:
    """Return the names, separated by commas, with which the tokens begin."""
    names, place = [], 0
    while True:
        match tokens[place : place + 3]:
            case [first, Token(word="."), second] if {first.kind, second.kind} <= _NAMES:
                name, length = TableName(first.value, second.value), 3
            case [first, *_] if first.kind in _NAMES:
                name, length = TableName(schema, first.value), 1
            case _:
                break
        names.append(name)
        place += length + 1
        if place >= len(tokens) or tokens[place - 1].word != ",":
            break
    return tuple(names)
