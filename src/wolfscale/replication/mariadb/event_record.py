"""The cluster's record of enabled events, together with the log after it, says which events are to run.

A replica disables every event that it is sent, so its own `mysql.event` cannot tell (MARIADB.md, 30.3). The
record is changed by the logged statements, and holds the GTID sequence number up to which it has them.
Whoever takes the data into use first adds the statements that follow, so none is lost with a primary.
"""

import time
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterable, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass

from wolfscale.mysql.binlog.event_statements import Altered, Created, Dropped, EventChange, EventName
from wolfscale.mysql.client import Connection
from wolfscale.mysql.literals import literal
from wolfscale.mysql.names import lower_case
from wolfscale.replication.log.event_history import EventHistory
from wolfscale.replication.mariadb.scheduled_events import ENABLED, ScheduledEvents
from wolfscale.replication.mariadb.schema import SCHEMA

_KNOWN = f"{SCHEMA}.known_event"
_TABLES = (_KNOWN, ENABLED)
FORGET_MARK = f"DELETE FROM {ENABLED} WHERE schema_name = ''"
"""The mark is a row without a schema. A primary that takes its record from elsewhere deletes it as stale."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Mark:
    """A mark says how far the record goes.

    Attributes:
        sequence: the record has the statements up to this GTID sequence number.
        is_final: whether the scheduler was off, and the record had each event that had run for the last time.
        at: when the record was written, in seconds since 1970.
    """

    sequence: int
    is_final: bool
    at: int


class EventRecord:
    """This class reads and changes the record on a server that may write; query errors propagate.

    Args:
        events: the server's events.
        connect: opens a dedicated connection.
    """

    def __init__(self, events: ScheduledEvents, connect: Callable[[], Awaitable[Connection]]) -> None:
        self._events = events
        self._connect = connect

    async def mark(self) -> Mark | None:
        """Return the record's mark; None if it has none, and so counts as complete."""
        async with await self._connect() as connection:
            return await _mark(connection)

    async def doubtful(self) -> list[EventName]:
        """Return the events that are kept disabled until a statement gives them a status, sorted."""
        async with await self._connect() as connection:
            sql = f"SELECT schema_name, event_name FROM {_KNOWN} WHERE is_doubtful ORDER BY 1, 2"
            rows = (await connection.query(sql)).rows
        return [EventName(schema=schema or "", name=name or "") for schema, name in rows]

    async def advance(
        self,
        changes: Mapping[int, EventChange],
        sequence: int,
        *,
        ended: Collection[EventName] = (),
        doubtful: Collection[EventName] = (),
        is_final: bool = False,
    ) -> None:
        """Add the statements up to a GTID sequence number; it does no harm to give one again.

        Args:
            changes: the statements, by GTID sequence number.
            sequence: the number up to which no statement is missing.
            ended: the events that the server has disabled by itself.
            doubtful: the events whose last run has begun, but may never end.
            is_final: as in `Mark`.
        """
        async with self._transaction() as connection:
            if (mark := await _mark(connection)) is not None:
                await _apply(connection, changes, mark)
            await connection.query(f"DELETE FROM {ENABLED} WHERE {_among(ended)}")
            await _doubt(connection, doubtful)
            await _write_mark(connection, sequence, is_final=is_final)

    async def take_over(self, history: EventHistory, sequence: int) -> int:
        """Complete the record after another primary, on data that has applied all of the history.

        Args:
            history: the groups after the mark, as far as they are at hand.
            sequence: the GTID sequence number of the new mark.

        Returns:
            The time up to which the former primary may have run events, in seconds since 1970.
        """
        present = await self._events.present()
        async with self._transaction() as connection:
            mark = await _mark(connection)
            has_changes = mark is not None and await _apply(connection, history.changes, mark)
            for table in _TABLES:
                await connection.query(f"DELETE FROM {table} WHERE NOT {_among(present)}")
            for event, state in present.items():
                is_new = await _insert(connection, _KNOWN, event)
                # The events of an adopted server have never been in the log.
                if state.is_enabled and is_new:
                    await _insert(connection, ENABLED, event)
            ran_until = max(history.latest_time, mark.at if mark else 0)
            if mark is None or has_changes or not mark.is_final:
                due = [event for event, state in present.items() if 0 < state.last_time <= ran_until]
                await _doubt(connection, due)
            if mark is not None and not has_changes and not 0 < history.first_sequence <= mark.sequence + 1:
                # A backup or a clone may have been taken between a statement and its record.
                unseen = [
                    event for event, state in present.items() if mark.at < state.modified <= time.time()
                ]
                await _doubt(connection, unseen, enabled_only=False)
            await _write_mark(connection, sequence, is_final=False)
        return ran_until

    @asynccontextmanager
    async def _transaction(self) -> AsyncIterator[Connection]:
        async with await self._connect() as connection:
            await connection.query("BEGIN")
            yield connection
            await connection.query("COMMIT")


async def _mark(connection: Connection) -> Mark | None:
    if (text := await connection.value(f"SELECT event_name FROM {ENABLED} WHERE schema_name = ''")) is None:
        return None
    sequence, is_final, at = map(int, text.split()[:3])
    return Mark(sequence=sequence, is_final=bool(is_final), at=at)


async def _write_mark(connection: Connection, sequence: int, *, is_final: bool) -> None:
    await connection.query(FORGET_MARK)
    await _insert(
        connection, ENABLED, EventName(schema="", name=f"{sequence} {is_final:d} {int(time.time())}")
    )


async def _apply(connection: Connection, changes: Mapping[int, EventChange], mark: Mark) -> bool:
    """Apply the statements after a mark, and return whether there are any.

    The tables compare names as `mysql.event` does.
    """
    due = [change for sequence, change in sorted(changes.items()) if sequence > mark.sequence]
    folds = bool(due) and await connection.value("SELECT @@lower_case_table_names") != "0"

    def stored(schema: str, name: str) -> EventName:
        return EventName(schema=lower_case(schema) if folds else schema, name=name)

    for change in due:
        match change:
            case Dropped(schema=schema, name=name):
                event = stored(schema, name or "")
                where = f"schema_name = {literal(event.schema)}" if name is None else _among([event])
                for table in _TABLES:
                    await connection.query(f"DELETE FROM {table} WHERE {where}")
            case Created():
                event = stored(change.event.schema, change.event.name)
                if await _insert(connection, _KNOWN, event) or not change.if_missing:
                    await _set_status(connection, event, is_enabled=change.is_enabled)
            case Altered():
                event, new = (stored(each.schema, each.name) for each in (change.event, change.new_name))
                for table in _TABLES if new != event else ():
                    await connection.query(
                        f"UPDATE IGNORE {table} SET schema_name = {literal(new.schema)}, "
                        f"event_name = {literal(new.name)} WHERE {_among([event])}"
                    )
                if change.is_enabled is not None:
                    await _set_status(connection, new, is_enabled=change.is_enabled)
    return bool(due)


async def _set_status(connection: Connection, event: EventName, *, is_enabled: bool) -> None:
    await connection.query(f"UPDATE {_KNOWN} SET is_doubtful = FALSE WHERE {_among([event])}")
    if is_enabled:
        await _insert(connection, ENABLED, event)
    else:
        await connection.query(f"DELETE FROM {ENABLED} WHERE {_among([event])}")


async def _doubt(connection: Connection, events: Collection[EventName], *, enabled_only: bool = True) -> None:
    if events:
        tables = f"{_KNOWN} JOIN {ENABLED} USING (schema_name, event_name)" if enabled_only else _KNOWN
        await connection.query(f"UPDATE {tables} SET is_doubtful = TRUE WHERE {_among(events)}")
        await connection.query(f"DELETE FROM {ENABLED} WHERE {_among(events)}")


async def _insert(connection: Connection, table: str, event: EventName) -> bool:
    """Add an event to a table, and return whether it was missing there."""
    sql = f"INSERT IGNORE INTO {table} (schema_name, event_name) VALUES {_row(event)}"
    return bool((await connection.query(sql)).affected_rows)


def _among(events: Iterable[EventName]) -> str:
    rows = ", ".join(map(_row, events))
    return f"((schema_name, event_name) IN ({rows}))" if rows else "FALSE"


def _row(event: EventName) -> str:
    return f"({literal(event.schema)}, {literal(event.name)})"
