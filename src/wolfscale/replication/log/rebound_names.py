"""A statement *rebinds* a name if a read of that name may evaluate other SQL afterwards (pure).

Such SQL is the query of a view, a virtual column that reads a variable, or the list of a MERGE table. A name
too many only sends reads to the leader until the replica has applied the statement.
"""

import re

from wolfscale.mysql.binlog.events import MAX_STATEMENT_BYTES, Statement
from wolfscale.mysql.changed_tables import TableName

_NAME = r"""(`(?:[^`]|``)+`|"(?:[^"]|"")+"|[^ .(]+)"""
_views = re.compile(rf" SQL SECURITY \w+ VIEW (?:IF NOT EXISTS )?(?:{_NAME}\.)?{_NAME}").findall
"""MariaDB logs the beginning of CREATE VIEW and ALTER VIEW in its own words, in UTF-8."""
_words = re.compile(
    r"RENAME\b(?!\s+(?:COLUMN|INDEX|KEY)\s)|(?:CREATE|LIKE|CONVERT|PARTITION|AS|CONNECTION_ID|UNION)\b|@"
).findall
_OF_TABLES = (
    {"RENAME"},
    {"CREATE", "LIKE"},
    {"CONVERT", "PARTITION"},
    {"AS", "@"},
    {"AS", "CONNECTION_ID"},
    {"UNION"},
)
"""DDL with one of these sets of words may move or copy a definition, or write such a column or list."""


def rebound_names(statement: Statement) -> frozenset[TableName] | None:
    """Return the names that a logged statement may rebind, or None if its text does not show them."""
    sql = statement.sql
    views = frozenset(
        TableName(_unquoted(schema) or statement.database, _unquoted(name)) for schema, name in _views(sql)
    )
    is_whole = len(sql.encode()) < MAX_STATEMENT_BYTES
    if is_whole and not any(map(set(_words(sql.upper())).issuperset, _OF_TABLES)):
        return views
    tables = statement.changed_tables
    return None if tables is None else views | tables


def _unquoted(name: str) -> str:
    return name[1:-1].replace(name[0] * 2, name[0]) if name.startswith(("`", '"')) else name
