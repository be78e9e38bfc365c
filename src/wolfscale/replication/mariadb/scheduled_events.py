"""Scheduled events run only on the primary, and the cluster records which of them are enabled."""

import re
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass

from wolfscale.common import logs
from wolfscale.mysql.client import Connection, Result
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.literals import identifier, literal
from wolfscale.replication.mariadb.schema import SCHEMA

log = logs.logger("wolfscale.replication.events")

_EVENT_IS_OVER = frozenset(
    {
        Errno.EVENT_EXEC_TIME_IN_THE_PAST,
        Errno.EVENT_CANNOT_CREATE_IN_THE_PAST,
        Errno.EVENT_CANNOT_ALTER_IN_THE_PAST,
    }
)
_NO_SUCH_EVENT = Errno.EVENT_DOES_NOT_EXIST

_ENABLE = "/* on the new leader */ ENABLE"
_NAME = "(?:`[^`]*`)++"
ENABLED_AT_PROMOTION = re.compile(
    rf"ALTER DEFINER={_NAME}(?:@{_NAME})? EVENT {_NAME}\.{_NAME} {re.escape(_ENABLE)}".encode()
)
"""This pattern matches the logged statement with which a new primary enables an event."""


@dataclass(frozen=True, slots=True, kw_only=True, order=True)
class EventName:
    """A scheduled event is identified by its schema and its name."""

    schema: str
    name: str


class ScheduledEvents:
    """The node lists, records and enables one server's scheduled events; query errors propagate.

    Args:
        query: runs a statement on the server.
        connect: opens a dedicated connection.
    """

    def __init__(
        self, query: Callable[[str], Awaitable[Result]], connect: Callable[[], Awaitable[Connection]]
    ) -> None:
        self._query = query
        self._connect = connect

    async def set_scheduler(self, on: bool) -> None:
        """Turn the event scheduler on or off; it may run only on the primary."""
        await self._query(f"SET GLOBAL event_scheduler={'ON' if on else 'OFF'}")

    async def enabled(self) -> list[EventName]:
        """Return the events that are enabled on this server, sorted."""
        return await self._events(
            "SELECT event_schema, event_name FROM information_schema.events WHERE status = 'ENABLED'"
        )

    async def some_run_once(self) -> bool:
        """Return whether any enabled event is a one-time event."""
        where = "status = 'ENABLED' AND event_type = 'ONE TIME'"
        return bool(
            (await self._query(f"SELECT 1 FROM information_schema.events WHERE {where} LIMIT 1")).rows
        )

    async def recorded(self) -> list[EventName]:
        """Return the events that the cluster has recorded as enabled, sorted."""
        return await self._events(f"SELECT schema_name, event_name FROM {SCHEMA}.enabled_event")

    async def record(self, events: Sequence[EventName]) -> None:
        """Record exactly these events as enabled for the cluster; call this only on the primary."""
        known = set(await self.recorded())
        wanted = set(events)
        if known == wanted:
            return
        async with await self._connect() as connection:
            await connection.query("BEGIN")
            for event in sorted(known - wanted):
                await connection.query(
                    f"DELETE FROM {SCHEMA}.enabled_event WHERE schema_name={literal(event.schema)} "
                    f"AND event_name={literal(event.name)}"
                )
            for event in sorted(wanted - known):
                values = f"{literal(event.schema)}, {literal(event.name)}"
                await connection.query(f"INSERT INTO {SCHEMA}.enabled_event VALUES ({values})")
            await connection.query("COMMIT")

    async def enable(self) -> None:
        """Enable exactly the events that the cluster has recorded.

        On a replica every event is SLAVESIDE_DISABLED, including those that a user has disabled.
        """
        recorded = await self.recorded()
        enabled = set(await self.enabled())
        for event in recorded:
            if event not in enabled:
                await self._enable(event)

    async def _enable(self, event: EventName) -> None:
        rows = (
            await self._query(
                "SELECT definer, sql_mode, character_set_client, collation_connection FROM "
                f"information_schema.events WHERE event_schema={literal(event.schema)} "
                f"AND event_name={literal(event.name)}"
            )
        ).rows
        if not rows:
            return
        definer, sql_mode, client, collation = (value or "" for value in rows[0])
        user, _, host = definer.rpartition("@")
        # A role has no host.
        owner = f"{identifier(user)}@{identifier(host)}" if host else identifier(user)
        name = f"{identifier(event.schema)}.{identifier(event.name)}"
        statement = f"ALTER DEFINER={owner} EVENT {name} {_ENABLE}"
        connection = await self._connect()
        try:
            # ALTER EVENT stores the session's sql_mode and takes the session's user for the definer.
            await connection.query(
                f"SET SESSION sql_mode={literal(sql_mode)}, character_set_client={literal(client)}, "
                f"collation_connection={literal(collation)}"
            )
            # The names are in UTF-8, whatever character set the event has.
            await connection.query(f"EXECUTE IMMEDIATE CONVERT(X'{statement.encode().hex()}' USING utf8mb4)")
        except ServerError as error:
            if error.errno not in _EVENT_IS_OVER and error.errno != _NO_SUCH_EVENT:
                # A leader without this event is better than no leader.
                log.warning(
                    "an event could not be enabled", event=f"{event.schema}.{event.name}", reason=str(error)
                )
        finally:
            await connection.aclose()

    async def _events(self, sql: str) -> list[EventName]:
        rows = (await self._query(sql)).rows
        return sorted(EventName(schema=row[0] or "", name=row[1] or "") for row in rows)
