"""This module reads what a logged statement does to the status of scheduled events (pure)."""

import re
from collections.abc import Sequence
from dataclasses import dataclass

from wolfscale.mysql.binlog.query import Query
from wolfscale.mysql.lexer import Token, starts_with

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
    verb, tokens = query.tokens[:1], query.tokens[1:]
    replaces, tokens = _after(tokens, "OR", "REPLACE")
    if starts_with(tokens, ["DEFINER"]):
        tokens = _from_keyword(tokens, _WITH_DEFINER)
    kind, tokens = tokens[:1], tokens[1:]
    if_missing, tokens = _after(tokens, "IF", "NOT", "EXISTS")
    if not (tokens := _after(tokens, "IF", "EXISTS")[1]):
        return None
    match verb[0].word, kind[0].word:
        case "CREATE" | "DROP" as word, "DATABASE" | "SCHEMA" if replaces or word == "DROP":
            return Dropped(schema=tokens[0].value, name=None)
        case "DROP", "EVENT":
            event, _ = _name(tokens, query.database)
            return Dropped(schema=event.schema, name=event.name)
        case "CREATE", "EVENT":
            clauses = _altered(tokens, query.database)
            is_enabled = clauses.is_enabled is not False
            return Created(event=clauses.event, is_enabled=is_enabled, if_missing=if_missing)
        case "ALTER", "EVENT":
            return _altered(tokens, query.database)
        case _:
            return None


def _altered(tokens: Sequence[Token], database: str) -> Altered:
    """Read an event's name and the clauses before its body."""
    event, tokens = _name(tokens, database)
    renames, tokens = _after(
        _from_keyword(tokens, frozenset({"RENAME", "ENABLE", "DISABLE", "DO"})), "RENAME", "TO"
    )
    new_name, tokens = _name(tokens, database) if renames and tokens else (event, tokens)
    is_enabled = {"ENABLE": True, "DISABLE": False}.get(tokens[0].word) if tokens else None
    return Altered(event=event, new_name=new_name, is_enabled=is_enabled)


def _name(tokens: Sequence[Token], database: str) -> tuple[EventName, Sequence[Token]]:
    match tokens:
        case [schema, Token(word="."), name, *rest]:
            return EventName(schema=schema.value, name=name.value), rest
        case _:
            return EventName(schema=database, name=tokens[0].value), tokens[1:]


def _after(tokens: Sequence[Token], *words: str) -> tuple[bool, Sequence[Token]]:
    """Return whether the tokens begin with these words, and the tokens without them."""
    return (True, tokens[len(words) :]) if starts_with(tokens, words) else (False, tokens)


def _from_keyword(tokens: Sequence[Token], keywords: frozenset[str]) -> Sequence[Token]:
    for place, token in enumerate(tokens):
        if token.word in keywords and not (place and tokens[place - 1].word in _BEFORE_NAME):
            return tokens[place:]
    return ()
