"""The leader's node follows writes through views, triggers, routines and cascades to the tables behind them.

It reads only the definitions that a write reaches, so the work does not grow with the number of tables.
"""

import re
import sys
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from pathlib import Path

import trio
from msgspec.structs import replace

from wolfscale.mysql.catalog import Catalog, Query, is_table
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.lexer import WORD_CHARACTER, LexerMode, tokenize
from wolfscale.mysql.literals import identifier, literal
from wolfscale.mysql.names import collated, folded
from wolfscale.mysql.writes import COMPUTED_ZONE, GLOBAL_ZONE, Verb, Write, WriteFinder, tables_of_view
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


@dataclass(frozen=True, slots=True, kw_only=True)
class ZoneSearch:
    """A search looks for a write that a replica would apply with another result, because of its time zone.

    Attributes:
        query: a function that reads definitions, with an account that sees all.
        query_zones: a function that runs a query whose result depends only on the rules of time zones.
        global_zone: the name of the zone in which replicas apply rows.
        computes_all: for each version among the servers, whether it computes all generated columns again.
    """

    query: Query
    query_zones: Query
    global_zone: str
    computes_all: Collection[bool]

    async def is_global(self, zone: str) -> bool:
        """Return whether a zone differs from the global one at most in its name."""
        return await self._distance(zone) == 0

    async def diverging(self, writes: Iterable[Write]) -> Write | None:
        """Return a write to a table that these writes may cause and that would diverge, if there is one."""
        pending, seen = [(write, True) for write in writes], set[tuple[Write, bool]]()
        while pending:
            write, is_logged = item = pending.pop()
            if item in seen or not write.name.is_valid:
                continue
            seen.add(item)
            await trio.lowlevel.checkpoint()
            if write.verb in (Verb.PROCEDURE, Verb.FUNCTION):
                pending += [(each, True) for each in await self._of_routine(write)]
            elif (caused := await self._of_table(write, is_logged=is_logged)) is None:
                return write
            else:
                pending += caused
        return None

    async def _of_table(self, write: Write, *, is_logged: bool) -> list[tuple[Write, bool]] | None:
        """Return the writes that a write causes and whether they are logged, or None if it diverges."""
        catalog, name, verb, changed = Catalog(self.query), write.name, write.verb, write.columns
        caused: list[Write] = []
        if write.definition:
            columns, parts = declared(write.definition)
        else:
            columns = (await catalog.columns([name]))[name]
            # An UPDATE of several tables need not say to which a column belongs.
            if not any(not changed or folded(each.name) in changed for each in columns):
                return []
            if tables := await self._behind_view(name):
                return [(replace(write, name=table, columns=None), True) for table in tables]
            parts = (await catalog.indexes([name]))[name] if any(each.expression for each in columns) else []
            triggers = (await catalog.triggers([name]))[name] if is_logged else ()
            automatic = [folded(each.name) for each in columns if "on update" in each.extra.lower()]
            for trigger, timing, event, _, sql_mode, *_ in triggers:
                if verb.name in (event or ""):
                    body = await self._trigger_body(name.schema, trigger or "")
                    caused += await program_writes(body, sql_mode or "", name.schema, write.zone)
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

    async def _of_routine(self, call: Write) -> list[Write]:
        routines = f"FROM mysql.proc WHERE db = {literal(call.name.schema)} AND type = '{call.verb.name}'"
        for (name,) in await self._rows(f"SELECT name {routines}"):
            if collated(name) == collated(call.name.name):
                sql = f"SELECT body, sql_mode {routines} AND name = {literal(name)}"
                for body, sql_mode in await self._rows(sql):
                    return await program_writes(body, sql_mode, call.name.schema, call.zone)
        return []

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


async def program_writes(body: str, sql_mode: str, schema: str, zone: str) -> list[Write]:
    """Return the writes of a stored program that begins in a zone; an expression is taken to restore that."""
    mode = LexerMode.of(sql_mode, sys.maxsize)
    finder = WriteFinder(schema, zone, mode, computed=zone)
    # Commits would wait while the node's own thread read a long body.
    return await trio.to_thread.run_sync(lambda: list(finder.writes(tokenize(body, mode).tokens)))


def _assigned_to_new(body: str) -> list[str]:
    names = re.findall(
        rf'\bnew`?\s*\.\s*(?:`((?:[^`]|``)++)`|"([^"]+)"|({WORD_CHARACTER}+))\s*:?=', folded(body)
    )
    return ["".join(forms).replace("``", "`") for forms in names]
