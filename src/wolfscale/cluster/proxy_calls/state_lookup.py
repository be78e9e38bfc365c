"""The leader's node reads the definitions behind some names, and says which session state they use.

It reads only what the names lead to, mostly in one round trip for each schema, since replays wait for this
after a failover. Its account sees all definitions, whereas a client's may not.
"""

import functools
import operator
import sys
from collections import defaultdict
from collections.abc import Iterable, Sequence
from itertools import batched, pairwise

import trio
from msgspec.structs import replace

from wolfscale.errors import WolfScaleError
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.client import Connection
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.lexer import LexerMode, Token, tokenize
from wolfscale.mysql.literals import identifier, literal
from wolfscale.mysql.names import collated, folded
from wolfscale.proxy.sql.built_kills import builds_sql, has_kill, spells_kill
from wolfscale.proxy.sql.state_use import NOTHING, Name, Piece, State, StateUse, state_use

_WITHOUT_PROGRAMS = frozenset({"information_schema", "performance_schema"})
_EVENTS = ("", "INSERT", "UPDATE", "DELETE")
_UNLOCKED = "SET STATEMENT lock_wait_timeout=0 FOR"
"""A wait for a lock would delay the sessions that need other tables."""

Rows = list[list[str]]


async def state_uses(connection: Connection, names: Iterable[Name]) -> list[tuple[Name, StateUse]]:
    """Return what is defined under these names, and under all names that this leads to.

    Raises:
        WolfScaleError: DDL has locked a definition, or the server refused a query or is gone.
    """
    schemas = defaultdict[str, list[str]](list)
    [databases] = await _rows(connection, "SHOW DATABASES")
    for [schema] in databases:
        schemas[folded(schema)] += [] if schema in _WITHOUT_PROGRAMS else [schema]
    found: dict[Name, StateUse] = {}
    pending, seen = set(names), set[Name]()
    while pending:
        seen |= pending
        by_schema = defaultdict[str, list[Name]](list)
        for name in pending:
            if TableName(name.schema, name.name or "any").is_valid:
                by_schema[name.schema].append(name)
        for spelling, wanted in by_schema.items():
            alike = schemas[folded(spelling)]
            for schema in [spelling] if spelling in alike else alike:
                found |= await _Schema(connection, schema).read(wanted)
        pending = {name for use in found.values() for name in use.names} - seen
    return [(name, replace(use, names=use.names & frozenset(found))) for name, use in found.items()]


class _Schema:
    """This class reads some of one schema's definitions. Names that differ only in case count as one."""

    def __init__(self, connection: Connection, schema: str) -> None:
        self._connection, self._schema = connection, schema
        self._uses = defaultdict[tuple[str, str], list[StateUse]](list)
        self._numbered: dict[str, str] = {}

    async def read(self, wanted: Sequence[Name]) -> dict[Name, StateUse]:
        """Return the use of each name that something has."""
        queries = _queries(self._schema, {each.name for each in wanted})
        routines, views, columns, triggers = await _rows(self._connection, *queries)
        await self._read_routines(routines)
        for [view] in views:
            await self._read_view(view)
        self._read_columns([row for row in columns if row[:1] not in views])
        await self._read_triggers(triggers)
        found = {name: self._uses[collated(name.name), name.event] for name in wanted}
        for name in wanted:
            if name.event == "INSERT" and (column := self._numbered.get(collated(name.name))):
                found[name] = [*found[name], StateUse(numbered=column)]
        return {name: functools.reduce(operator.or_, uses, NOTHING) for name, uses in found.items() if uses}

    async def _read_routines(self, routines: Rows) -> None:
        for name, kind, parameters, body, sql_mode in routines:
            tokens, use = await self._examine(body, sql_mode, parameters=parameters)
            if kind == "PACKAGE BODY" and {"FUNCTION", "PROCEDURE"}.isdisjoint(t.word for t in tokens[:2]):
                variables = frozenset({Piece(State.PACKAGE, name, self._schema)})
                use |= StateUse(sets=variables, needs=variables)
            for key in (name, "") if kind == "FUNCTION" else (name,):
                self._uses[collated(key), ""].append(use)

    async def _read_view(self, name: str) -> None:
        [(_, text, *_)] = await self._definition("VIEW", name)
        _, use = await self._examine(text, "", after=("AS",))
        for event in _EVENTS:
            written = frozenset(each._replace(event=event) for each in use.names)
            self._uses[collated(name), event].append(replace(use, names=use.names | written))

    def _read_columns(self, columns: Rows) -> None:
        for table, column, extra, default, computed in columns:
            if "auto_increment" in extra:
                self._numbered[collated(table)] = folded(column)
            for text, events in ((default, ("INSERT", "UPDATE")), (computed, ("",))):
                # A column's expression can call no stored function.
                use = state_use(tokenize(text, LexerMode()).tokens, self._schema, LexerMode())
                for event in events if use.sets or use.needs else ():
                    self._uses[collated(table), event].append(StateUse(sets=use.sets, needs=use.needs))

    async def _read_triggers(self, triggers: Rows) -> None:
        for table, events, name in triggers:
            # ACTION_STATEMENT is not quite the text that MariaDB runs (MARIADB.md, 38.1).
            [(_, sql_mode, text, *_)] = await self._definition("TRIGGER", name)
            tokens, use = await self._examine(text, sql_mode, after=("EACH", "ROW"))
            for key in [("", ""), *((collated(table), event) for event in events.split(","))]:
                self._uses[key].append(use)
            if "INSERT" in events and self._numbered.get(collated(table)) in _assigned_columns(tokens):
                del self._numbered[collated(table)]

    async def _examine(
        self, text: str, sql_mode: str, *, after: tuple[str, ...] = (), parameters: str = ""
    ) -> tuple[Sequence[Token], StateUse]:
        """Return the tokens of the body that follows some words, and what that body uses."""
        mode = LexerMode.of(sql_mode, sys.maxsize)

        def examine() -> tuple[Sequence[Token], StateUse]:
            tokens = tokenize(text.encode(errors="replace").decode(), mode).tokens
            words = tuple(token.word for token in tokens)
            ends = (end for end in range(len(after), len(words)) if words[end - len(after) : end] == after)
            body, own = tokens[next(ends, 0) :], (token.name for token in tokenize(parameters, mode).tokens)
            kills = has_kill(body)
            use = state_use(body, self._schema, mode, own) | StateUse(
                builds_sql=kills or builds_sql(body), spells_kill=kills or spells_kill(body)
            )
            # A name may have lost characters on its way from another character set.
            is_garbled = not text.isascii() and text.encode(errors="replace").decode() != text
            return body, use | StateUse(names=frozenset({Name(self._schema, "")})) if is_garbled else use

        # Commits would wait while the node's own thread read a long body.
        return await trio.to_thread.run_sync(examine)

    async def _definition(self, kind: str, name: str) -> Rows:
        query = f"SHOW CREATE {kind} {identifier(self._schema)}.{identifier(name)}"
        return (await _rows(self._connection, query))[0]


def _queries(schema: str, names: set[str]) -> tuple[str, ...]:
    """Return the queries for routines, views, columns and triggers; "" names all functions and triggers."""
    place, listed = literal(schema), f"({', '.join(map(literal, sorted(names)))})"
    of_routines = f"(name IN {listed} OR type = 'FUNCTION')" if "" in names else f"name IN {listed}"
    of_triggers = "TRUE" if "" in names else f"EVENT_OBJECT_TABLE IN {listed}"
    of_tables = f"TABLE_SCHEMA = {place} AND TABLE_NAME IN {listed}"
    expressions = "EXTRA, COLUMN_DEFAULT, GENERATION_EXPRESSION"
    return (
        "SELECT name, type, param_list, body, sql_mode FROM mysql.proc "
        f"WHERE db = {place} AND type <> 'PACKAGE' AND {of_routines}",
        f"SELECT TABLE_NAME FROM information_schema.TABLES WHERE {of_tables} AND TABLE_TYPE = 'VIEW'",
        f"SELECT TABLE_NAME, COLUMN_NAME, {expressions} FROM information_schema.COLUMNS "
        f"WHERE {of_tables} AND CONCAT_WS(' ', {expressions}) RLIKE 'auto_increment|[@(]'",
        "SELECT EVENT_OBJECT_TABLE, EVENT_MANIPULATION, TRIGGER_NAME FROM information_schema.TRIGGERS "
        f"WHERE EVENT_OBJECT_SCHEMA = {place} AND {of_triggers}",
    )


def _assigned_columns(body: Sequence[Token]) -> set[str]:
    """Return the columns of NEW that a trigger may assign, itself or as the OUT parameter of a procedure."""
    calls = any(token.word == "CALL" for token in body)
    return {
        folded(column.value)
        for (row, _), (column, after) in zip(pairwise(body), pairwise(body[2:]), strict=False)
        if row.name == "NEW" and (calls or after.word in ("=", ":="))
    }


async def _rows(connection: Connection, *queries: str) -> list[Rows]:
    """Run queries in one round trip, and return the rows of each."""
    body = "".join(f"{_UNLOCKED} {query}; SHOW WARNINGS; " for query in queries)
    *results, _ = await connection.query_all(f"BEGIN NOT ATOMIC {body}END")
    found = []
    for result, warnings in batched(results, 2, strict=True):
        # information_schema leaves out what it cannot lock. A table that does not open runs nothing.
        for _level, number, message in warnings.rows:
            if int(number or 0) in (Errno.LOCK_WAIT_TIMEOUT, Errno.WARN_I_S_SKIPPED_TABLE):
                raise WolfScaleError(f"a definition could not be read: {message}")
        found.append([[value or "" for value in row] for row in result.rows])
    return found
