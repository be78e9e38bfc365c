"""The cluster gets the source's scheduled events disabled, and enables them at the finish.

An event is changed only by DROP EVENT IF EXISTS and CREATE EVENT. Unlike ALTER EVENT, these cannot fail on
the old server when that replicates from the cluster, and they leave the event SLAVESIDE_DISABLED there.
"""

import time
from collections.abc import Sequence
from dataclasses import dataclass, field, replace

import trio

from wolfscale.cluster.client.target import SESSION, Target, is_transient, on_leader
from wolfscale.importing.errors import ImportFailed
from wolfscale.importing.from_mysql import COLLATIONS, sql_mode_of, translated
from wolfscale.importing.grant_tables import account_of, named
from wolfscale.importing.records import Events, locked, storing
from wolfscale.importing.source import is_mysql
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.client import Connection
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.lexer import LexerMode, tokenize
from wolfscale.mysql.lexer import quoted as quoted_text
from wolfscale.mysql.literals import identifier, literal
from wolfscale.replication.comparison.reader import quoted
from wolfscale.replication.mariadb.scheduled_events import IS_SCHEDULER_WANTED, scheduler_setting
from wolfscale.replication.mariadb.schema import INSTALLED_SCHEMAS, SCHEMA

_REPLICATED = "SLAVESIDE_DISABLED"
"""An event with this status was defined on another server, and its status there is unknown."""
_TIMES = {"AT": "execute_at", "STARTS": "starts", "ENDS": "ends"}
_IN_UTC = "CONVERT_TZ({}, time_zone, '+00:00')"
_CLOCK = "SELECT CONCAT(CONVERT_TZ('2036-01-15', '+00:00', {0}), CONVERT_TZ('2036-07-15', '+00:00', {0}))"
"""This query reads a zone's clock in winter and in summer."""
_EVENTS = (
    "SELECT event_name, definer, time_zone, sql_mode, character_set_client, collation_connection, "
    "event_comment, on_completion, status, "
    f"{_IN_UTC.format('IFNULL(execute_at, ends)')} <= UTC_TIMESTAMP() + INTERVAL 1 SECOND, "
    f"{', '.join(map(_IN_UTC.format, _TIMES.values()))} FROM information_schema.events WHERE event_schema = "
)


@dataclass(frozen=True, slots=True, kw_only=True)
class _Event:
    """This record holds a scheduled event.

    Attributes:
        every: the clause EVERY, or "" for a one-time event.
        times: the keyword and the time in UTC of each further clause, since SYSTEM may be another zone here.
        body: the bytes of the statement, in the event's character set and with `surrogateescape`.
        is_over: whether its last time has passed.
        status: its status as MariaDB names it.
    """

    definer: str
    time_zone: str
    modes: frozenset[str]
    character_set: str
    collation: str
    comment: str
    every: str
    times: tuple[tuple[str, str], ...]
    body: str
    is_preserved: bool
    is_enabled: bool
    is_over: bool = field(compare=False)
    status: str = field(compare=False)


async def event_findings(source: Connection, databases: Sequence[str]) -> list[tuple[str, str, bool]]:
    """Return a problem, its remedy and False for events that will not run on the cluster as they do now."""
    events = await _read(source, databases)
    is_idle = await source.value("SELECT @@event_scheduler") != "ON"
    notes = {
        (
            "these events were defined on another server, and will stay disabled",
            "note which are enabled there; `wolfscale import finish` prints the statements that enable them",
        ): [name for name, each in events.items() if each.status == _REPLICATED],
        (
            "the time of these events has passed, so they will be kept disabled",
            "if one has yet to run, give it a new time with ALTER EVENT after the finish",
        ): [name for name, each in events.items() if each.is_enabled and each.is_over],
        (
            "the source's event scheduler is off, as always for a dump, so these events will not run",
            "`wolfscale import finish` prints how to start them",
        ): [name for name, each in events.items() if each.is_enabled and not each.is_over and is_idle],
    }
    return [
        (f"{problem}: {', '.join(map(quoted, names))}", remedy, False)
        for (problem, remedy), names in notes.items()
        if names
    ]


async def copy_events(
    source: Connection, target: Target, databases: Sequence[str], *, enable: bool, is_dump: bool = False
) -> None:
    """Make the cluster's events those of the source; with `enable`, those that ran there begin to run.

    A dump names no `event_scheduler`, so none of its events counts as running, and the cluster keeps its own.

    Raises:
        ImportFailed: the cluster cannot have one of the events.
    """
    found = await _read(source, databases)
    is_scheduler_on = await source.value("SELECT @@event_scheduler") == "ON"
    system_clock = await source.value(_CLOCK.format("'SYSTEM'"))

    async def copy(cluster: Connection) -> None:
        earlier = await locked(cluster, Events)
        enabled = frozenset(quoted(name) for name, each in found.items() if each.is_enabled)
        record = Events(
            at=time.time(),
            statuses={quoted(name): each.status for name, each in found.items()},
            once_enabled=enabled.union(earlier.once_enabled if earlier else ()),
            # The scheduler is switched off before the finish, to stop the writers.
            is_scheduler_on=is_scheduler_on or (earlier is not None and earlier.is_scheduler_on),
        )
        await cluster.query(storing(record))
        if enable and not (record.is_scheduler_on or is_dump or await _serves_others(cluster, databases)):
            await cluster.query(scheduler_setting("import", on=False))
            await cluster.query("SET GLOBAL event_scheduler = OFF")
        keeps_status = enable and (record.is_scheduler_on or await cluster.value(IS_SCHEDULER_WANTED) == "0")
        wanted = {
            # MariaDB would drop an event that is over at once, though it may not have run.
            name: replace(each, is_enabled=False, is_preserved=True)
            if each.is_over
            else replace(each, is_enabled=each.is_enabled and keeps_status)
            for name, each in found.items()
        }
        present = await _read(cluster, databases)
        system_zone = await _zone_with(cluster, system_clock)
        for name in sorted(present.keys() | wanted.keys()):
            ours, theirs = present.get(name), wanted.get(name)
            if theirs is not None and theirs.time_zone == "SYSTEM":
                theirs = replace(theirs, time_zone=system_zone)
            if ours == theirs:
                continue
            try:
                await _change(target, cluster, name, ours, theirs, is_from_mysql=is_mysql(source))
            except (ServerError, ImportFailed) as error:
                if is_transient(error):
                    raise
                raise ImportFailed(
                    f"the event {quoted(name)} cannot be copied: {error}; change or drop it on the source"
                ) from error

    await on_leader(target, copy)


async def _serves_others(cluster: Connection, databases: Sequence[str]) -> bool:
    """Return whether the cluster has tables or events of other applications, which may need its scheduler."""
    own = ", ".join(map(literal, sorted({*databases, *INSTALLED_SCHEMAS, SCHEMA, "information_schema"})))
    others = (
        f"SELECT 1 FROM mysql.event WHERE db NOT IN ({own}) UNION ALL "
        f"SELECT 1 FROM information_schema.tables WHERE CAST(table_schema AS BINARY) NOT IN ({own}) LIMIT 1"
    )
    return await cluster.value(others) is not None


async def _zone_with(cluster: Connection, clock: str | None) -> str:
    """Return the cluster's name for the zone of the source's machine; an event runs in its own zone."""
    for zone in ("SYSTEM", await cluster.value("SELECT @@GLOBAL.time_zone") or "SYSTEM"):
        if await cluster.value(_CLOCK.format(literal(zone))) == clock:
            return zone
    return "SYSTEM"


async def event_notes(
    cluster: Connection, databases: Sequence[str], record: Events | None, *, is_dump: bool = False
) -> list[str]:
    """Return lines that name the events that are off on the cluster, with the statements that enable them."""
    events, lines = await _read(cluster, databases), []
    if await cluster.value(IS_SCHEDULER_WANTED) == "0":
        lines.append("the cluster's event_scheduler is OFF, so no event runs until SET GLOBAL sets it to ON")
    elif record is not None and not record.is_scheduler_on and "ENABLED" in record.statuses.values():
        why = "a dump does not say whether its server ran events" if is_dump else "the source ran no events"
        lines.append(f"{why}, and the cluster's event_scheduler is ON, so they were imported disabled")
    if not all(each.is_enabled for each in events.values()):
        lines.append("to enable an event, run its two statements as its definer or as a superuser")
    for name, event in sorted(events.items()):
        if event.is_enabled:
            continue
        over = "; its time has passed, so choose a new one" if event.is_over else ""
        schedule = f"ON SCHEDULE {event.every or 'AT NOW() + INTERVAL 1 MINUTE '}" if event.is_over else ""
        alter = f"ALTER DEFINER={event.definer} EVENT {quoted(name)} {schedule}ENABLE"
        if not (alter.isascii() or event.character_set.startswith("utf8")):
            alter = f"EXECUTE IMMEDIATE _utf8mb4 X'{alter.encode().hex()}'"
        lines += [
            f"the event {quoted(name)} is off ({_on_source(quoted(name), record)}){over}:",
            # ALTER EVENT stores the session's character set, in which the body is then read.
            f"    SET character_set_client={event.character_set}, collation_connection={event.collation};",
            f"    {alter};",
        ]
    return lines


def _on_source(name: str, record: Events | None) -> str:
    if record is None or name not in record.statuses:
        return "its status on the source is not known"
    if record.statuses[name] == _REPLICATED:
        return "the source had it from another server, where it may have run"
    if record.statuses[name] == "ENABLED":
        return "it was enabled on the source"
    return "it was disabled on the source" + (" during the import" if name in record.once_enabled else "")


async def _read(connection: Connection, databases: Sequence[str]) -> dict[TableName, _Event]:
    events = {}
    for database in databases:
        for row in (await connection.query(_EVENTS + literal(database))).rows:
            event, definer, zone, modes, client, collation, comment, completion, status, over, *times = (
                value or "" for value in row
            )
            name = TableName(database, event)
            if not (shown := await _shown(connection, name)):
                continue
            tokens = tokenize(shown, LexerMode()).tokens
            first = {token.word: token for token in reversed(tokens)}
            is_recurring = "EVERY" in first and first["EVERY"].start < first["DO"].start
            collation = collation.replace("utf8_", "utf8mb3_")
            events[name] = _Event(
                definer=named(account_of(definer)),
                time_zone=zone,
                modes=frozenset((sql_mode_of(modes) if is_mysql(connection) else modes).split(",")) - {""},
                character_set="utf8mb3" if client == "utf8" else client,
                collation=COLLATIONS.get(collation, collation),
                comment=comment,
                every=shown[first["EVERY"].start : first["STARTS"].start] if is_recurring else "",
                times=tuple((word, at[:19]) for word, at in zip(_TIMES, times, strict=True) if at),
                body=shown[first["DO"].end :].strip(" "),
                is_preserved=completion == "PRESERVE",
                is_enabled=status == "ENABLED",
                is_over=over == "1",
                status=_REPLICATED if status.endswith("SIDE_DISABLED") else status,
            )
    return events


async def _shown(connection: Connection, name: TableName) -> str:
    """Return an event's CREATE statement with the body's own bytes, or "" if the event has just gone."""
    await connection.query("SET SESSION character_set_results=binary")
    try:
        return (await connection.query(f"SHOW CREATE EVENT {quoted(name)}")).rows[0][3] or ""
    except ServerError as error:
        if error.errno != Errno.EVENT_DOES_NOT_EXIST:
            raise
        return ""
    finally:
        if not connection.closed:
            await connection.query("SET SESSION character_set_results=utf8mb4")


async def _change(
    target: Target,
    cluster: Connection,
    name: TableName,
    present: _Event | None,
    event: _Event | None,
    *,
    is_from_mysql: bool,
) -> None:
    statements = [f"DROP EVENT IF EXISTS {quoted(name)}"]
    if event is not None:
        await cluster.query(f"USE {identifier(name.schema)}")
        head = await _head(cluster, name.name, event)
        create = f"{head} DO {event.body}"
        create = await target.checked(cluster, translated(create) if is_from_mysql else create)
        if present and replace(present, body=event.body) == event and create == f"{head} DO {present.body}":
            return  # only the rewrites have made the bodies differ
        settings = (
            f"SET SESSION time_zone={literal(event.time_zone)}, sql_mode={literal(','.join(event.modes))}, "
            f"character_set_client={literal(event.character_set)}, "
            f"collation_connection={literal(event.collation)}"
        )
        statements += [settings, create, SESSION]
    async with target.marked_ddl(cluster, ()):
        # If the source is lost, nothing could bring back an event that is only dropped.
        with trio.CancelScope(shield=True):
            for statement in statements:
                await cluster.query(statement)


async def _head(cluster: Connection, name: str, event: _Event) -> str:
    """Return the part of CREATE EVENT before the body, in the event's character set."""
    head = f"CREATE DEFINER={event.definer} EVENT {identifier(name)} ON SCHEDULE {event.every}"
    for word, at in event.times:
        local = await cluster.value(f"SELECT CONVERT_TZ({literal(at)}, '+00:00', {literal(event.time_zone)})")
        if local is None:
            raise ImportFailed(f"the cluster does not know the time zone {event.time_zone}")
        head += f"{word} {literal(local)} "
    head += f"ON COMPLETION {'' if event.is_preserved else 'NOT '}PRESERVE "
    head += "ENABLE" if event.is_enabled else "DISABLE"
    if event.comment:
        mode = LexerMode.of(",".join(event.modes))
        head += f" COMMENT {quoted_text(event.comment, mode)}"
    converted = await cluster.value(
        f"SELECT CAST(CONVERT({literal(head)} USING {identifier(event.character_set)}) AS BINARY)"
    )
    if converted is None or converted.count("?") != head.count("?"):
        raise ImportFailed(f"its name, definer or comment cannot be written in {event.character_set}")
    return converted
