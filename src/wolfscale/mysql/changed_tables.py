"""This module reads from a statement's text which tables' rows it may replace, move or remove.

It is meant for statements other than DML: those of the binary log, and those under an intent mark. A name
too many costs a needless comparison, while a name too few would hide a difference. So the result is unknown
for any statement that is not recognized.
"""

import re
from collections.abc import Iterator, Sequence
from typing import NamedTuple

MAX_CHARACTERS = 16 * 1024
"""The tables of a longer statement are unknown, unless its first words show that it changes none."""


class TableName(NamedTuple):
    """A table is identified by its schema and its name; an empty name stands for the schema itself."""

    schema: str
    name: str

    def __str__(self) -> str:
        return f"{self.schema}.{self.name}" if self.name else self.schema


_TOKEN = re.compile(
    r"""
      /\*M?!\d* | \*/ | /\*.*?(?:\*/|\Z) | (?:\#|--(?=[\x00-\x20]))[^\n]*
    | `(?P<backticks>(?:[^`]|``)*+)`?
    | "(?P<quotes>(?:[^"]|"")*+)"?
    | (?P<string>'(?:[^'\\]|''|\\.)*+'?)
    | (?P<word>[\w$\x80-\U0010ffff]+)
    | (?P<sign>\S)
    """,
    re.VERBOSE | re.DOTALL,
)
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


class _Token(NamedTuple):
    keyword: str
    """This is the word or sign in upper case; it is empty for anything quoted."""
    name: str
    """This is the identifier that the token may be; it is empty for signs and strings."""


def changed_tables(sql: str, schema: str) -> frozenset[TableName] | None:
    """Return the tables whose rows one statement may change, or None if its text does not show them.

    Args:
        sql: the statement.
        schema: the default schema.
    """
    text = sql[:MAX_CHARACTERS]
    tokens = list(_tokens(text))
    keywords = [token.keyword for token in tokens]
    if keywords[:2] == ["SET", "STATEMENT"] and "FOR" in keywords:
        tokens = tokens[keywords.index("FOR") + 1 :]
    head = [token.keyword for token in tokens[:_HEAD_WORDS]]
    if not head:
        return None
    if head[0] in _WITHOUT_ROWS or head[:2] in (["SET", "PASSWORD"], ["SET", "DEFAULT"]):
        return frozenset()
    if head[0] != "TRUNCATE":
        kind = next((word for word in head if word in _OF_TABLES | _OF_OTHERS), None)
        if kind is None or head[0] not in {"CREATE", "ALTER", *_WITH_LISTS}:
            return None
        if kind in _OF_OTHERS:
            return frozenset()
    # Where a string ends after a backslash before a quote depends on the sql_mode.
    if len(sql) > MAX_CHARACTERS or "\\'" in text or '\\"' in text:
        return None
    return frozenset(_names(tokens, schema, lists=head[0] in _WITH_LISTS))


def _tokens(text: str) -> Iterator[_Token]:
    for found in _TOKEN.finditer(text):
        match found.lastgroup:
            case "backticks":
                yield _Token("", found["backticks"].replace("``", "`"))
            case "quotes":
                yield _Token("", found["quotes"].replace('""', '"'))
            case "word":
                yield _Token(found[0].upper(), found[0])
            case "sign" | "string":
                yield _Token(found["sign"] or "", "")


def _names(tokens: Sequence[_Token], schema: str, *, lists: bool) -> Iterator[TableName]:
    for place, before in enumerate(tokens[:-1], start=1):
        if before.keyword in _BEFORE_NAME or (lists and before.keyword == ","):
            match tokens[place : place + 3]:
                case [_Token(_, first), _Token(".", _), _Token(_, second)] if first and second:
                    yield TableName(first, second)
                case [_Token(".", _), _Token(_, name), *_] | [_Token(_, name), *_] if name:
                    yield TableName(schema, name)
