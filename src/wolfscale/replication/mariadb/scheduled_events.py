"""Scheduled events run only on the primary, and the cluster records which of them are enabled."""

import re
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from wolfscale.common import logs
from wolfscale.mysql.binlog.event_statements import EventName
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


SCHEDULER = "event_scheduler"
ENABLED = f"{SCHEMA}.enabled_event"
_SETTING = f"{SCHEMA}.global_settings"
IS_SCHEDULER_WANTED = f"SELECT COUNT(*) = 0 FROM {_SETTING} WHERE name = '{SCHEDULER}' AND value = 'OFF'"
"""This query returns 1 if the cluster's scheduler is on, which it is without a setting, and otherwise 0."""


def scheduler_setting(user: str, *, on: bool) -> str:
    """Return the statement that stores the cluster's `event_scheduler`, and who has set it."""
    if on:
        return f"DELETE FROM {_SETTING} WHERE name = '{SCHEDULER}'"
    return f"REPLACE INTO {_SETTING} VALUES ('{SCHEDULER}', 'OFF', TRUE, {literal(user)}, UTC_TIMESTAMP())"


@dataclass(frozen=True, slots=True, kw_only=True)
class EventState:
    """An event has this state on one server; times are in seconds since 1970.

    Attributes:
        is_enabled: whether the server would run it.
        is_disabled: whether it is DISABLED, as opposed to SLAVESIDE_DISABLED.
        is_preserved: whether it stays after its last run.
        is_recorded: whether the cluster has recorded it as enabled.
        last_time: its time if it runs once, or else the end of its schedule; 0 if there is none.
        modified: when a statement has last changed it.
    """

    is_enabled: bool
    is_disabled: bool
    is_preserved: bool
    is_recorded: bool
    last_time: int
    modified: int


class ScheduledEvents:
    """The node lists and enables one server's scheduled events; query errors propagate.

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

    async def is_scheduler_wanted(self) -> bool:
        """Return whether the cluster's `event_scheduler` is on."""
        return (await self._query(IS_SCHEDULER_WANTED)).value == "1"

    async def present(self) -> dict[EventName, EventState]:
        """Return the events of this server."""
        # The times of a schedule are stored in UTC.
        result = await self._query(
            "SELECT db, name, status, on_completion = 'PRESERVE', event_name IS NOT NULL, "
            "TIMESTAMPDIFF(SECOND, '1970-01-01', IFNULL(execute_at, ends)), UNIX_TIMESTAMP(modified) "
            f"FROM mysql.event LEFT JOIN {ENABLED} ON schema_name = db AND event_name = name "
            "COLLATE utf8mb3_general_ci"
        )
        return {
            EventName(schema=schema or "", name=name or ""): EventState(
                is_enabled=status == "ENABLED",
                is_disabled=status == "DISABLED",
                is_preserved=preserved == "1",
                is_recorded=recorded == "1",
                last_time=int(last_time or 0),
                modified=int(modified or 0),
            )
            for schema, name, status, preserved, recorded, last_time, modified in result.rows
        }

    async def enable(self) -> bool:
        """Enable exactly the events that the cluster has recorded, and return whether there are any.

        On a replica every event is SLAVESIDE_DISABLED, including those that a user has disabled. A former
        primary or its clone may have one enabled that has since run elsewhere.
        """
        present = await self.present()
        for event, state in sorted(present.items()):
            if state.is_enabled != state.is_recorded:
                await self._alter(event, state)
        return any(state.is_recorded for state in present.values())

    async def _alter(self, event: EventName, state: EventState) -> None:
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
        statement = f"ALTER DEFINER={owner} EVENT {name} {_ENABLE if state.is_recorded else 'DISABLE'}"
        connection = await self._connect()
        try:
            if not state.is_recorded:
                # No other server needs this, and an outside replica that lacks the event would stop at it.
                await connection.query(f"SET SESSION sql_log_bin=0, timestamp={state.modified}")
            # ALTER EVENT stores the session's sql_mode and takes the session's user for the definer.
            await connection.query(
                f"SET SESSION sql_mode={literal(sql_mode)}, character_set_client={literal(client)}, "
                f"collation_connection={literal(collation)}"
            )
            # The names are in UTF-8, whatever character set the event has.
            await connection.query(f"EXECUTE IMMEDIATE CONVERT(X'{statement.encode().hex()}' USING utf8mb4)")
        except ServerError as error:
            if error.errno not in _EVENT_IS_OVER and error.errno != _NO_SUCH_EVENT:
                if not state.is_recorded:
                    raise
                # A leader without this event is better than no leader.
                log.warning(
                    "an event could not be enabled", event=f"{event.schema}.{event.name}", reason=str(error)
                )
        finally:
            await connection.aclose()
