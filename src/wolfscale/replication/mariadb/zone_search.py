"""The leader's node follows writes through views, triggers, routines and cascades to the tables behind them.

It reads only the definitions that a write reaches, so the work does not grow with the number of tables.
"""

import dataclasses
import re
import sys
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from pathlib import Path

import trio
from msgspec.structs import replace

from wolfscale.mysql.catalog import Catalog, IndexPart, Query, TableColumn, is_table
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.lexer import WORD_CHARACTER, LexerMode, tokenize
from wolfscale.mysql.literals import identifier, literal
from wolfscale.mysql.names import collated, folded
from wolfscale.mysql.writes import (
    COMPUTED_ZONE,
    GLOBAL_ZONE,
    Occasion,
    Verb,
    Write,
    WriteFinder,
    tables_of_view,
)
from wolfscale.mysql.zoned_tables import declared, zoned_table
from wolfscale.replication.mariadb.definition_files import file_stem, table_of_file

# Many zones had other rules long ago, as Asia/Shanghai against +08:00 until 1991. The samples are some seven
# hours apart, and uneven so that they meet each hour of a Sunday, when clocks are changed.
_DISTANCES = (
    "SELECT MIN(d), MAX(d) FROM (SELECT TIMESTAMPDIFF(SECOND, CONVERT_TZ(t, '+00:00', {}), "
    "CONVERT_TZ(t, '+00:00', {})) AS d FROM (SELECT TIMESTAMP'2000-01-01 00:00:00' + INTERVAL "
    "7 * (a.n * 218 + b.n) + b.n % 5 HOUR AS t FROM "
    + ", ".join(f"JSON_TABLE('{[*range(218)]}', '$[*]' COLUMNS (n INT PATH '$')) AS {name}" for name in "ab")
    + ") AS times) AS distances"
)
_ACTIONS = {Verb.DELETE: 1 | 2, Verb.UPDATE: 4 | 8}
"""These bits of INNODB_SYS_FOREIGN.TYPE stand for CASCADE and SET NULL."""
_ROUTINES = "FROM mysql.proc WHERE db <> 'sys' AND CONVERT(body USING latin1) LIKE '%time_zone%'"
_TRIGGERS = "FROM information_schema.triggers WHERE action_statement LIKE '%time_zone%'"

_Step = tuple[Write, bool]
"""A step of a search is a write, and whether the binary log has its rows."""


@dataclass(slots=True)
class _Reached:
    """A search has reached these writes.

    Attributes:
        left: each zone that a program leaves to its caller, with the writes that this cannot affect.
    """

    steps: set[_Step] = dataclasses.field(default_factory=set)
    left: set[tuple[str, frozenset[Write]]] = dataclasses.field(default_factory=set)

    def in_left_zones(self) -> list[_Step]:
        """Return the writes that have yet to be looked at in a zone that a program leaves."""
        found = {
            (replace(write, zone=zone), is_logged)
            for zone, own in self.left
            for write, is_logged in self.steps
            if write not in own and write.occasion is Occasion.RUN
        }
        return list(found - self.steps)


@dataclass(frozen=True, slots=True, kw_only=True)
class ZoneSearch:
    """A search looks for a write that a replica would apply with another result, because of its time zone.

    Attributes:
        query: a function that reads definitions, with an account that sees all.
        query_zones: a function that runs a query whose result depends only on the rules of time zones.
        global_zone: the name of the zone in which replicas apply rows.
        computes_all: for each version among the servers, whether it computes all generated columns again.
        columns: DDL that is taken to have run.
    """

    query: Query
    query_zones: Query
    global_zone: str
    computes_all: Collection[bool]
    columns: Write | None = None

    async def is_global(self, zone: str) -> bool:
        """Return whether a zone differs from the global one at most in its name."""
        return await self._distance(zone) == 0

    async def diverging(self, writes: Iterable[Write]) -> Write | None:
        """Return a write to a table that these writes may cause and that would diverge, if there is one."""
        pending, reached = [(write, True) for write in writes], _Reached()
        while pending := pending or reached.in_left_zones():
            write, is_logged = step = pending.pop()
            if step in reached.steps:
                continue
            reached.steps.add(step)
            await trio.lowlevel.checkpoint()
            if write.occasion is Occasion.UNREAD:
                return write
            if not write.name.is_valid or write.occasion is Occasion.COLUMNS:
                continue
            if write.occasion is Occasion.EVENT:
                pending += [(each, True) for each in await self._of_event(write)]
            elif write.verb in (Verb.PROCEDURE, Verb.FUNCTION):
                pending += [(each, True) for each in await self._of_routine(write, reached)]
            elif (caused := await self._of_table(write, reached, is_logged=is_logged)) is None:
                return write
            else:
                pending += caused
        return None

    async def diverging_programs(self) -> dict[str, Write]:
        """Return a diverging write for each event, and each program that names time_zone, which has one."""
        starts = {}
        for schema, name, kind in await self._rows(f"SELECT db, name, type {_ROUTINES}"):
            verb = Verb.FUNCTION if kind == "FUNCTION" else Verb.PROCEDURE
            starts[Write(verb, TableName(schema, name), GLOBAL_ZONE)] = name
        for schema, name in await self._rows("SELECT db, name FROM mysql.event WHERE status <> 'DISABLED'"):
            starts[Write(Verb.PROCEDURE, TableName(schema, name), GLOBAL_ZONE, occasion=Occasion.EVENT)] = (
                name
            )
        fields = "trigger_schema, trigger_name, event_object_table, event_manipulation"
        for schema, name, table, events in await self._rows(f"SELECT {fields} {_TRIGGERS}"):
            for event in events.split(","):
                starts[Write(Verb[event], TableName(schema, table), GLOBAL_ZONE)] = name
        return {
            f"{start.name.schema}.{name}": write
            for start, name in starts.items()
            if (write := await self.diverging([start])) is not None
        }

    async def diverging_after(self, ddl: Write) -> tuple[str, Write] | None:
        """Return a stored program and its write that would diverge because of new columns or keys."""
        changed = dataclasses.replace(self, columns=ddl)
        if not ddl.name.is_valid:
            return None
        table = zoned_table(*await changed._table(ddl.name), is_shift=False)
        if not (table.has_stored or table.indexed):
            return None
        found = await changed.diverging_programs()
        known = await self.diverging_programs() if found else {}
        return next((each for each in found.items() if each[0] not in known), None)

    async def _table(self, name: TableName) -> tuple[list[TableColumn], list[IndexPart]]:
        """Return a table's columns, and its indexes if they can matter."""
        ddl = self.columns if self.columns and _is_same(self.columns.name, name) else None
        if ddl and ddl.verb is Verb.INSERT:
            return declared(ddl.definition)
        catalog = Catalog(self.query)
        columns = (await catalog.columns([name]))[name]
        parts = (
            (await catalog.indexes([name]))[name] if ddl or any(each.expression for each in columns) else []
        )
        return declared(ddl.definition, columns, parts) if ddl else (columns, parts)

    async def _of_table(self, write: Write, reached: _Reached, *, is_logged: bool) -> list[_Step] | None:
        """Return the writes that a write causes, or None if it diverges."""
        catalog, name, verb, changed = Catalog(self.query), write.name, write.verb, write.columns
        caused: list[Write] = []
        if write.definition:
            columns, parts = declared(write.definition)
        else:
            columns, parts = await self._table(name)
            # An UPDATE of several tables need not say to which a column belongs.
            if not any(not changed or folded(each.name) in changed for each in columns):
                return []
            if tables := await self._behind_view(name):
                return [(replace(write, name=table, columns=None), True) for table in tables]
            triggers = (await catalog.triggers([name]))[name] if is_logged else ()
            automatic = [folded(each.name) for each in columns if "on update" in each.extra.lower()]
            for trigger, timing, event, _, sql_mode, *_ in triggers:
                if verb.name in (event or ""):
                    body = await self._trigger_body(name.schema, trigger or "")
                    caused += await self._of_body(body, sql_mode or "", name.schema, write.zone, reached)
                    automatic += _assigned_to_new(body) if timing == "BEFORE" else ()
            changed = changed if changed is None or not is_logged else (*changed, *automatic)
        if any(each.expression for each in columns) and (distance := await self._distance(write.zone)) != 0:
            table = zoned_table(columns, parts, is_shift=distance is not None)
            # System versioning turns each change into an update and an insert.
            verbs = (
                (Verb.INSERT, Verb.UPDATE)
                if verb is not Verb.INSERT and await self._has_history(name)
                else ()
            )
            if any(
                table.diverges(each, changed, computes_all=computes)
                if is_logged
                else table.moves_entries(each, changed)
                for computes in self.computes_all
                for each in (verb, *verbs)
            ):
                return None
        cascades = await self._cascades(replace(write, columns=changed))
        return [*((each, True) for each in caused), *((each, False) for each in cascades)]

    async def _of_routine(self, call: Write, reached: _Reached) -> list[Write]:
        schema, name = call.name
        found = []
        # A call names a package's routine as package.routine, or with the database before these two.
        for db, routine, kind in await self._rows(
            "SELECT db, name, type FROM mysql.proc "
            f"WHERE db = {literal(schema)} AND type = '{call.verb.name}' OR type = 'PACKAGE BODY'"
        ):
            is_named = collated(routine) == collated(name) and folded(db) == folded(schema)
            if is_named or (kind == "PACKAGE BODY" and collated(routine) == collated(schema)):
                key = f"db = {literal(db)} AND name = {literal(routine)} AND type = {literal(kind)}"
                for body, sql_mode in await self._rows(f"SELECT body, sql_mode FROM mysql.proc WHERE {key}"):
                    found += await self._of_body(body, sql_mode, db, call.zone, reached, call)
        return found

    async def _of_event(self, event: Write) -> list[Write]:
        schema, name = event.name
        key = f"db = {literal(schema)} AND name = {literal(name)}"
        for body, sql_mode, zone in await self._rows(
            f"SELECT body, sql_mode, time_zone FROM mysql.event WHERE {key}"
        ):
            return (await _read(body, sql_mode, schema, event.zone or zone))[0]
        return []

    async def _of_body(
        self, body: str, sql_mode: str, schema: str, zone: str, reached: _Reached, *calls: Write
    ) -> list[Write]:
        """Return the writes of a program that begins in a zone, and note the zones that it may leave."""
        writes, finder = await _read(body, sql_mode, schema, zone)
        for left in finder.zones - {zone}:
            if not await self.is_global(left):
                reached.left.add((left, frozenset((*writes, *calls))))
        return writes

    async def _trigger_body(self, schema: str, name: str) -> str:
        # ACTION_STATEMENT is not quite the text that MariaDB runs (MARIADB.md, 38.1).
        [(_, _, text, *_)] = await self._rows(f"SHOW CREATE TRIGGER {identifier(schema)}.{identifier(name)}")
        return re.split(r"(?i)\bEACH\s+ROW\b", text, maxsplit=1)[-1]

    async def _behind_view(self, name: TableName) -> list[TableName]:
        rows = await self._rows(
            f"SELECT view_definition FROM information_schema.views WHERE {is_table(name)}"
        )
        return tables_of_view(tokenize(rows[0][0], LexerMode()).tokens, name.schema) if rows else []

    async def _has_history(self, name: TableName) -> bool:
        return bool(await Catalog(self.query).names(f"{is_table(name)} AND table_type = 'SYSTEM VERSIONED'"))

    async def _cascades(self, write: Write) -> list[Write]:
        """Return the writes of foreign keys. Only InnoDB's dictionary shows children without opening all."""
        if write.verb not in _ACTIONS:
            return []
        found = []
        for (stem,) in await self._rows(
            "SELECT DISTINCT BINARY for_name FROM information_schema.innodb_sys_foreign "
            f"WHERE ref_name = {literal(file_stem(write.name))} AND type & {_ACTIONS[write.verb]}"
        ):
            child = await table_of_file(self.query, Path(stem))
            for rule, column, referenced in await self._references(child, write):
                if write.columns is None or folded(referenced) in write.columns:
                    if write.verb is Verb.DELETE and rule == "CASCADE":
                        found.append(Write(Verb.DELETE, child, write.zone))
                    else:
                        found.append(Write(Verb.UPDATE, child, write.zone, (folded(column),)))
        return found

    async def _references(self, child: TableName, write: Write) -> list[tuple[str, str, str]]:
        """Return the rule, the column and the parent's column for each way in which a write changes a child.

        INNODB_SYS_FOREIGN_COLS cannot tell this: it has only a key's name, which from MariaDB 12.1 on is
        unique only within its table (MDEV-28933).
        """
        rule = f"{write.verb.name}_RULE"
        keys = await self._rows(
            f"SELECT constraint_name, {rule} FROM information_schema.referential_constraints "
            f"WHERE {is_table(child, 'constraint_schema')} AND {rule} IN ('CASCADE', 'SET NULL')"
        )
        columns = await self._rows(
            "SELECT constraint_name, column_name, referenced_column_name "
            f"FROM information_schema.key_column_usage WHERE {is_table(child)} "
            f"AND referenced_table_schema = {literal(write.name.schema)} "
            f"AND referenced_table_name = {literal(write.name.name)}"
        )
        rules = {row[0]: row[1] for row in keys}
        return [(rules[key], column, referenced) for key, column, referenced in columns if key in rules]

    async def _distance(self, zone: str) -> int | None:
        """Return the seconds between a zone and the global one, or None if they vary or are not known."""
        if zone in (GLOBAL_ZONE, self.global_zone):
            return 0
        if zone == COMPUTED_ZONE:
            return None
        sql = _DISTANCES.format(literal(zone), literal(self.global_zone))
        [(least, most)] = (await self.query_zones(sql)).rows
        return int(least) if least and least == most else None

    async def _rows(self, sql: str) -> list[list[str]]:
        return [[value or "" for value in row] for row in (await self.query(sql)).rows]


async def has_zone_setters(query: Query) -> bool:
    """Return whether a routine, a package or a trigger sets the time zone."""
    for sql in (f"SELECT body, sql_mode {_ROUTINES}", f"SELECT action_statement, sql_mode {_TRIGGERS}"):
        for body, sql_mode in (await query(sql)).rows:
            if (await _read(body or "", sql_mode or "", "", GLOBAL_ZONE))[1].has_set_zone:
                return True
    return False


async def _read(body: str, sql_mode: str, schema: str, zone: str) -> tuple[list[Write], WriteFinder]:
    """Return the writes of a stored program that begins in a zone, and the finder that has read them."""
    mode = LexerMode.of(sql_mode, sys.maxsize)
    finder = WriteFinder(schema, zone, mode)
    # Commits would wait while the node's own thread read a long body.
    writes = await trio.to_thread.run_sync(lambda: finder.writes_of_program(tokenize(body, mode).tokens))
    if "ORACLE" in sql_mode:
        # In this mode a procedure is called like a function.
        writes += [replace(each, verb=Verb.PROCEDURE) for each in writes if each.verb is Verb.FUNCTION]
    return writes, finder


def _is_same(one: TableName, other: TableName) -> bool:
    return [*map(folded, one)] == [*map(folded, other)]


def _assigned_to_new(body: str) -> list[str]:
    names = re.findall(
        rf'\bnew`?\s*\.\s*(?:`((?:[^`]|``)++)`|"([^"]+)"|({WORD_CHARACTER}+))\s*:?=', folded(body)
    )
    return ["".join(forms).replace("``", "`") for forms in names]
