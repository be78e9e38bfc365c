"""These rules say what a logged statement does to the marks of sequences (pure).

The statement keeps its lock until the log has it, so its sequences cannot be read in time.
"""

import sys
from collections.abc import Mapping

from wolfscale.mysql.binlog.events import Statement
from wolfscale.mysql.changed_tables import TableName, tables_in_definition, without_settings
from wolfscale.mysql.lexer import LexerMode, tokenize
from wolfscale.replication.log.marks import Mark

_MODE = LexerMode(True, True, sys.maxsize)
_OBJECTS = frozenset({"TABLE", "TABLES", "SEQUENCE"})
_OPTIONAL = frozenset({"OR", "REPLACE", "ONLINE", "IGNORE", "IF", "NOT", "EXISTS"})
"""These reserved words, or ONLINE, can stand before a statement's first name."""


def marks_after(statement: Statement, marks: Mapping[TableName, Mark]) -> dict[TableName, Mark | None]:
    """Return the mark of each name that a statement may give another sequence, or none; see `Marks`."""
    tokens = without_settings(tokenize(statement.sql, _MODE).tokens)
    words = [token.word for token in tokens]
    start = next((at for at, word in enumerate(words[1:], 1) if word not in _OPTIONAL), 0)
    if not start or words[start] not in _OBJECTS:
        return {}
    is_conditional = words[start + 1 : start + 2] == ["IF"]
    rest = (
        tokens[words.index("EXISTS") + 1 :] if is_conditional and "EXISTS" in words else tokens[start + 1 :]
    )
    # The word after the verb of a RENAME would be taken for a name.
    listed = tables_in_definition([tokens[0], tokens[start], *rest])[words[0] == "RENAME" :]
    names = [TableName(name.schema or statement.database, name.name) for name in listed]
    if not names or not all(name.is_valid for name in names):
        return {}
    match words[0]:
        case "CREATE":
            return {names[0]: marks.get(names[0]) if is_conditional else None}
        case "DROP":
            return {name: None for name in names if name in marks}
        case "ALTER" if words[start] == "SEQUENCE":
            is_restarted = "RESTART" in [token.word for token in rest[1:]]
            return {names[0]: None} if is_restarted else {}
        case "ALTER" if "RENAME" in words and names[0] in marks:
            return _renamed([names[0], names[-1]], marks)
        case "RENAME":
            return _renamed(names, marks)
    return {}


def _renamed(names: list[TableName], marks: Mapping[TableName, Mark]) -> dict[TableName, Mark | None]:
    """Move marks along pairs of old and new names, in order."""
    moved: dict[TableName, Mark | None] = {}
    for old, new in zip(names[::2], names[1::2], strict=False):
        mark = moved.get(old, marks.get(old))
        moved[old] = None
        # Under IF EXISTS, the old name may be unused and the new one taken.
        moved[new] = mark or moved.get(new, marks.get(new))
    return moved
