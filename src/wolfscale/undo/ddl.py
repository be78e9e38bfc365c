"""This module recognizes the DDL after which the rows in earlier events can still be read (pure)."""

import math
import re
import sys
from typing import Final

from wolfscale.mysql.binlog.events import Statement
from wolfscale.mysql.changed_tables import without_settings
from wolfscale.mysql.lexer import LexerMode, tokenize

# These patterns read an outline, in which ? stands for a quoted name or a literal, and () for any brackets.
_NAME: Final = r"[^ ,]+(?: \. [^ ,]+)?"
_ALTER: Final = rf"ALTER (?:ONLINE )?TABLE (?:IF EXISTS )?{_NAME} (?:NOWAIT |WAIT \? )?"
_OF_INDEXES: Final = (
    r"(?:ADD (?:CONSTRAINT (?:[^ ,]+ )?)?UNIQUE|ADD (?:FULLTEXT|SPATIAL)|(?:ADD|DROP|RENAME) (?:INDEX|KEY)"
    r"|ALGORITHM|LOCK|FORCE|ENGINE (?:= )?INNODB)(?: [^ ,]+)*"
)
_OF_CONSTRAINTS: Final = r"(?:ALTER|DROP (?:FOREIGN|CONSTRAINT|CHECK))(?: [^ ,]+)*"
_OF_COLUMNS: Final = (
    r"(?:ADD(?: (?!FIRST\b)[^ ,]+)*|(?:MODIFY|CHANGE|RENAME COLUMN)(?: (?!FIRST\b|AFTER\b)[^ ,]+)*)"
)
_MOVES_ROWS: Final = re.compile(r"\b(?:PARTITION|VERSIONING)\b")


def _statements(clause: str) -> re.Pattern[str]:
    return re.compile(
        r"(?:OPTIMIZE|(?:CREATE (?:OR REPLACE )?(?:UNIQUE |FULLTEXT |SPATIAL )?|DROP )INDEX) .*"
        rf"|{_ALTER}(?:{clause})(?: , (?:{clause}))*",
        re.DOTALL,
    )


_KEEPS_ROWS: Final = _statements(_OF_INDEXES)
_KEEPS_PLACES: Final = _statements(f"{_OF_INDEXES}|{_OF_CONSTRAINTS}|{_OF_COLUMNS}")


def keeps_rows(statement: Statement) -> bool:
    """Return whether a statement certainly changes no more than indexes, or rebuilds its tables."""
    return bool(_KEEPS_ROWS.fullmatch(_outline(statement)))


def unmoved_columns(statement: Statement) -> float:
    """Return how many leading columns certainly keep their places; 0 if a statement may remove rows."""
    if not _KEEPS_PLACES.fullmatch(outline := _outline(statement)):
        return 0
    return 1 if "AFTER" in outline.split() else math.inf


def _outline(statement: Statement) -> str:
    """Return a statement's words outside brackets, or nothing if they are not certain."""
    # Where a string ends may depend on the sql_mode if it has a backslash.
    if statement.changed_tables is None or "\\" in statement.sql:
        return ""
    words, depth = [], 0
    for token in without_settings(tokenize(statement.sql, LexerMode(True, False, sys.maxsize)).tokens):
        depth += token.word == "("
        if not depth and token.word != ";":
            words.append(token.word or "?")
        elif token.word == ")" and not (depth := depth - 1):
            words.append("()")
    return "" if _MOVES_ROWS.search(outline := " ".join(words)) else outline
