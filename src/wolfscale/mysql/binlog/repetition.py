"""This module reads what kind of statement a group has, and words it so that it may run twice (pure).

A repetition is exact only if nothing has changed the statement's objects since its first run.
"""

import sys
from collections.abc import Iterator
from dataclasses import dataclass

from wolfscale.mysql.binlog.events import MAX_STATEMENT_BYTES, GroupFlag, parse_gtid_event, query_text
from wolfscale.mysql.binlog.header import CHECKSUM_BYTES, HEADER_BYTES, EventType, parse_header, with_body
from wolfscale.mysql.binlog.selection import Slices, whole_events
from wolfscale.mysql.changed_tables import without_settings
from wolfscale.mysql.lexer import LexerMode, tokenize

_SYNONYMS = {"TABLES": "TABLE", "SCHEMA": "DATABASE", "ROLE": "USER", "PASSWORD": "USER"}
_OBJECTS = frozenset(
    {"TABLE", "SEQUENCE", "INDEX", "DATABASE", "VIEW", "TRIGGER", "PROCEDURE", "FUNCTION", "PACKAGE"}
    | {"EVENT", "USER", *_SYNONYMS}
)
_IDEMPOTENT = frozenset({"GRANT", "SET", "TRUNCATE", "FLUSH", "ANALYZE", "OPTIMIZE", "REPAIR"})


@dataclass(frozen=True, slots=True, kw_only=True)
class StatementHead:
    """The first words of a statement say what it does to what kind of object.

    Attributes:
        verb: the first word, such as CREATE.
        object: the kind of object, such as TABLE; USER for all that concerns accounts; empty if unknown.
        verb_end: the offset after the verb.
        object_end: the offset after the kind of object.
        condition_end: the offset after IF EXISTS or IF NOT EXISTS; 0 without either.
        replaces: whether the statement has OR REPLACE.
    """

    verb: str = ""
    object: str = ""
    verb_end: int = 0
    object_end: int = 0
    condition_end: int = 0
    replaces: bool = False

    @property
    def is_repeatable(self) -> bool:
        """Return whether the statement, as `repeatable` words it, has the same result if it runs twice."""
        if self.verb == "ALTER":
            return self.object not in {"", "TABLE", "EVENT"}
        return (
            self.object not in {"", "INDEX"} if self.verb in {"CREATE", "DROP"} else self.verb in _IDEMPOTENT
        )


def head_of(sql: str) -> StatementHead:
    """Return the head of a logged statement."""
    tokens = without_settings(
        tokenize(sql[:MAX_STATEMENT_BYTES], LexerMode(server_version=sys.maxsize)).tokens
    )
    words = [token.word for token in tokens] or [""]
    if words[0] in {"GRANT", "REVOKE"}:
        return StatementHead(verb=words[0], object="USER")
    for place, word in enumerate(words[1:], start=1):
        if word in _OBJECTS and words[place - 1] not in {"=", "@"}:  # a definer may have such a name
            last = place + (words[place : place + 2] == ["PACKAGE", "BODY"])
            rest = words[last + 1 : last + 4]
            condition = rest.index("EXISTS") + 1 if rest[:1] == ["IF"] and "EXISTS" in rest else 0
            return StatementHead(
                verb=words[0],
                object=_SYNONYMS.get(word, word),
                verb_end=tokens[0].end,
                object_end=tokens[last].end,
                condition_end=tokens[last + condition].end if condition else 0,
                replaces=words[1:3] == ["OR", "REPLACE"],
            )
    return StatementHead(verb=words[0])


def repeatable(sql: bytes, *, has_rows: bool = False) -> bytes:
    """Return a CREATE or DROP so that it may have run before, wholly or in part; any other as it is.

    Args:
        sql: the logged statement.
        has_rows: whether the statement was a CREATE TABLE ... SELECT, whose rows follow it.
    """
    head = head_of(sql.decode("latin-1"))
    is_guarded = head.replaces or (head.condition_end and not has_rows)
    if is_guarded or head.verb not in {"CREATE", "DROP"} or not head.is_repeatable:
        return sql
    verb, kind = sql[: head.verb_end], sql[head.verb_end : head.object_end]
    rest = sql[head.condition_end or head.object_end :]
    if head.verb == "CREATE" and head.object in {"TABLE", "SEQUENCE"}:
        return verb + b" OR REPLACE" + kind + rest  # what exists may lack its rows
    return verb + kind + (b" IF EXISTS" if head.verb == "DROP" else b" IF NOT EXISTS") + rest


def repeatable_events(slices: Slices) -> Iterator[bytes]:
    """Yield a group's events, with its statement as `repeatable` words it.

    Raises:
        BinlogError: the slices do not hold valid events.
    """
    has_rows = False
    for event in whole_events(slices):
        header = parse_header(event)
        if header.type == EventType.GTID:
            has_rows = not parse_gtid_event(event, header.server_id).flags2 & GroupFlag.STANDALONE
        if header.type == EventType.QUERY:
            end = len(event) - CHECKSUM_BYTES
            sql = query_text(event, end)
            yield with_body(event, event[HEADER_BYTES : end - len(sql)] + repeatable(sql, has_rows=has_rows))
        else:
            yield event
