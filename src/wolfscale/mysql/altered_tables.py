"""This module reads from a statement's text which tables it alters, indexes or optimizes.

Unlike `changed_tables`, it returns no name too many: the result is shown to others than the statement's
author, and anything else in the text may be a secret.
"""

import sys

from wolfscale.mysql.changed_tables import TableName, without_settings
from wolfscale.mysql.cursor import Cursor
from wolfscale.mysql.lexer import LexerMode, tokenize

_MODE = LexerMode(ansi_quotes=True, server_version=sys.maxsize)
"""Double quotes in the place of a table's name can enclose nothing else."""
_MODIFIERS = frozenset(
    {"ONLINE", "IGNORE", "OR", "REPLACE", "UNIQUE", "FULLTEXT", "SPATIAL", "VECTOR"}
    | {"LOCAL", "NO_WRITE_TO_BINLOG"}
)


def altered_tables(sql: str, schema: str) -> tuple[TableName, ...]:
    """Return the tables of an ALTER TABLE, CREATE INDEX, DROP INDEX or OPTIMIZE TABLE; otherwise none.

    Args:
        sql: the statement, or its beginning.
        schema: the default schema.
    """
    cursor = Cursor(without_settings(tokenize(sql, _MODE).tokens))
    verb, cursor.at = cursor.word(), 1
    cursor.skip(_MODIFIERS)
    if verb == "OPTIMIZE" and (cursor.accept("TABLE") or cursor.accept("TABLES")):
        return tuple(map(TableName._make, cursor.names(schema)))
    if verb == "ALTER" and cursor.accept("TABLE"):
        cursor.accept("IF", "EXISTS")
    elif not (
        verb in ("CREATE", "DROP") and cursor.sees("INDEX") and cursor.seek("ON") and cursor.accept("ON")
    ):
        return ()
    return (TableName(*name),) if (name := cursor.name(schema)) else ()
