"""This module recognizes the DDL after which the rows in earlier events can still be read (pure)."""

import math
import re
import sys
from typing import Final

from wolfscale.mysql.binlog.events import Statement
from wolfscale.mysql.changed_tables import TableName, changed_tables, without_settings
from wolfscale.mysql.cursor import Cursor
from wolfscale.mysql.lexer import LexerMode, tokenize
from wolfscale.replication.log.group_tables import statement_of

# These patterns read an outline, in which ? stands for a quoted name or a literal, and () for any brackets.
_ALTER: Final = re.compile(r"ALTER (?:ONLINE )?TABLE (?:IF EXISTS )?\S+ (?:\. \S+ )?(?:NOWAIT |WAIT \? )?")
_REBUILDS: Final = re.compile(
    r"(?:OPTIMIZE|(?:CREATE (?:OR REPLACE )?(?:UNIQUE |FULLTEXT |SPATIAL )?|DROP )INDEX) "
)
_OF_INDEXES: Final = re.compile(
    r"(?:ADD (?:CONSTRAINT (?:\S+ )?)?UNIQUE|ADD (?:FULLTEXT|SPATIAL)|(?:ADD|DROP|RENAME) (?:INDEX|KEY)"
    r"|ALGORITHM|LOCK|FORCE|ENGINE (?:= )?INNODB)(?: |$)"
)
_IN_PLACE: Final = re.compile(r"(?:ADD|ALTER|MODIFY|CHANGE|RENAME COLUMN|DROP (?:FOREIGN|CONSTRAINT|CHECK)) ")
_MOVES_ROWS: Final = frozenset({"PARTITION", "VERSIONING"})


def whole_statement(event: bytes) -> Statement:
    """Return the statement of a Query event. Unlike a node, a command has the time to read any length."""
    return statement_of(event, sys.maxsize)


def named_tables(statement: Statement) -> frozenset[TableName] | None:
    """Return the tables whose rows a whole statement may change, or None if its text does not show them."""
    sql = statement.sql
    return changed_tables(sql, statement.database, is_utf8=statement.is_utf8, max_characters=len(sql))


def keeps_rows(statement: Statement) -> bool:
    """Return whether a statement certainly changes no more than indexes, or rebuilds its tables."""
    return _other_clauses(statement) == []


def unmoved_columns(statement: Statement) -> float:
    """Return how many leading columns certainly keep their places; 0 if a statement may remove rows."""
    clauses = _other_clauses(statement)
    return 0 if clauses is None else min(map(_unmoved_by, clauses), default=math.inf)


def may_drop_foreign_key(statement: Statement) -> bool:
    """Return whether a statement may take a foreign key from its table."""
    clauses = _other_clauses(statement)
    return clauses is None or any(each.startswith(("DROP FOREIGN ", "DROP CONSTRAINT ")) for each in clauses)


def _unmoved_by(clause: str) -> float:
    words = clause.split()
    if not _IN_PLACE.match(clause) or "FIRST" in words:
        return 0
    return int(words[0] == "ADD") if "AFTER" in words else math.inf


def _other_clauses(statement: Statement) -> list[str] | None:
    """Return the clauses of an ALTER that do more than `keeps_rows` allows; None for an unknown statement."""
    if _REBUILDS.match(outline := _outline(statement)):
        return []
    if (head := _ALTER.match(outline)) is None:
        return None
    return [clause for clause in outline[head.end() :].split(" , ") if not _OF_INDEXES.match(clause)]


def _outline(statement: Statement) -> str:
    """Return a statement's words outside brackets, or nothing if they are not certain."""
    # Where a string ends may depend on the sql_mode if it has a backslash.
    if named_tables(statement) is None or "\\" in statement.sql:
        return ""
    tokens = without_settings(tokenize(statement.sql, LexerMode(True, False, sys.maxsize)).tokens)
    outside = (token.word for token in Cursor(tokens).outside() if token.word not in ("(", ";"))
    words = ["()" if word == ")" else word or "?" for word in outside]
    return " ".join(words) if _MOVES_ROWS.isdisjoint(words) else ""
