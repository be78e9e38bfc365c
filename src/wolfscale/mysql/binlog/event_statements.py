"""This module reads what a logged statement does to the status of scheduled events (pure)."""

import re
from dataclasses import dataclass

from wolfscale.mysql.binlog.query import Query
from wolfscale.mysql.cursor import LENIENT_KINDS, Cursor

_MAY_CONCERN_EVENTS = re.compile(rb"EVENT|DATABASE|SCHEMA", re.IGNORECASE)
_WITH_DEFINER = frozenset({"EVENT", "FUNCTION", "PACKAGE", "PROCEDURE", "TRIGGER", "VIEW"})
_BEFORE_NAME = frozenset({"=", "@", "@@", ".", "-"})
"""Any word after one of these is part of a name, since few of these statements' keywords are reserved."""


@dataclass(frozen=True, slots=True, kw_only=True, order=True)
class EventName:
    """A scheduled event is identified by its schema and its name."""

    schema: str
    name: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Created:
    """An event is created or replaced; with `if_missing`, one that exists stays as it is."""

    event: EventName
    is_enabled: bool
    if_missing: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class Altered:
    """An event is altered; `is_enabled` is None if the statement names no status."""

    event: EventName
    new_name: EventName
    is_enabled: bool | None


@dataclass(frozen=True, slots=True, kw_only=True)
class Dropped:
    """One event of a schema is dropped, or all of them if `name` is None."""

    schema: str
    name: str | None


type EventChange = Created | Altered | Dropped


def event_change(query: Query) -> EventChange | None:
    """Return what a statement that MariaDB has executed does to events, or None if it concerns none."""
    if not _MAY_CONCERN_EVENTS.search(query.sql):
        return None
    cursor = Cursor(query.tokens, 1)
    replaces = cursor.accept("OR", "REPLACE")
    if cursor.sees("DEFINER"):
        _seek_keyword(cursor, _WITH_DEFINER)
    kind = cursor.word()
    cursor.at += 1
    if_missing = cursor.accept("IF", "NOT", "EXISTS")
    cursor.accept("IF", "EXISTS")
    if (event := _name(cursor, query.database)) is None:
        return None
    match query.tokens[0].word, kind:
        case "CREATE" | "DROP" as word, "DATABASE" | "SCHEMA" if replaces or word == "DROP":
            return Dropped(schema=event.name, name=None)
        case "DROP", "EVENT":
            return Dropped(schema=event.schema, name=event.name)
        case "CREATE", "EVENT":
            is_enabled = _altered(event, cursor, query.database).is_enabled is not False
            return Created(event=event, is_enabled=is_enabled, if_missing=if_missing)
        case "ALTER", "EVENT":
            return _altered(event, cursor, query.database)
        case _:
            return None


def _altered(event: EventName, cursor: Cursor, database: str) -> Altered:
    """Read the clauses between an event's name and its body."""
    _seek_keyword(cursor, frozenset({"RENAME", "ENABLE", "DISABLE", "DO"}))
    new_name = _name(cursor, database) if cursor.accept("RENAME", "TO") else None
    is_enabled = {"ENABLE": True, "DISABLE": False}.get(cursor.word())
    return Altered(event=event, new_name=new_name or event, is_enabled=is_enabled)


def _name(cursor: Cursor, database: str) -> EventName | None:
    name = cursor.name(database, LENIENT_KINDS)
    return EventName(schema=name[0], name=name[1]) if name else None


def _seek_keyword(cursor: Cursor, keywords: frozenset[str]) -> None:
    before = ""
    while not cursor.is_at_end and (cursor.word() not in keywords or before in _BEFORE_NAME):
        before = cursor.word()
        cursor.at += 1
