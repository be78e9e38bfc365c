"""The cluster replicates the variables that clients set with SET GLOBAL by storing them as rows.

MariaDB does not replicate SET GLOBAL, but it does replicate the rows of `wolfscale.global_settings`. They are
written on the primary like any row, so a majority holds them before the client gets its OK, every clone
includes them, and a server that was down has them once it has caught up. Each node applies the rows to its
server before that applies the log or is announced as primary, before the group after a change, before DDL,
when the primary's node reports a change and, in case that report is lost, within a second of having applied
more groups. A separate type of log entry would need all of that again, and a position of its own in each
server's data.

The node remembers the values that the server started with, so that a setting which is reset returns to the
value that it will have at the next start.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

import trio

from wolfscale.common import logs
from wolfscale.common.tasks.changes import Changes
from wolfscale.host.resources import machine_memory_bytes
from wolfscale.mysql.client import Connection
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.literals import identifier, literal
from wolfscale.mysql.mariadb_versions import SNAPSHOT_ISOLATION as SNAPSHOT_ISOLATION_BY_DEFAULT
from wolfscale.mysql.mariadb_versions import other_names, parse_version
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.hardening import hardening_of
from wolfscale.replication.mariadb.scheduled_events import SCHEDULER
from wolfscale.replication.mariadb.schema import GLOBAL_SETTINGS, SCHEMA
from wolfscale.replication.mariadb.settings import SNAPSHOT_ISOLATION, TWO_PHASE_ALTER
from wolfscale.replication.members.settings import ServerVariables, must_agree
from wolfscale.replication.recovery.marked_sessions import MarkedSessions

log = logs.logger("wolfscale.replication.global_settings")

_NUMBERS = frozenset({"BOOLEAN", "INT", "INT UNSIGNED", "BIGINT", "BIGINT UNSIGNED", "DOUBLE"})
"""Variables of these types (information_schema.SYSTEM_VARIABLES) take unquoted values."""
_NO_VALUE = frozenset({"", "DEFAULT"})
"""information_schema shows these strings for an unset variable; some variables reject them in a SET."""
_BUFFER_POOL = "innodb_buffer_pool_size"
_NO_SUCH_TABLE = frozenset({Errno.NO_SUCH_TABLE, Errno.BAD_DB_ERROR})
_ALL = (
    "SELECT LOWER(variable_name), global_value, variable_type FROM information_schema.system_variables "
    "WHERE variable_scope <> 'SESSION ONLY' AND read_only = 'NO'"
)

_ISOLATION_ORIGIN = (
    "SELECT global_value_origin FROM information_schema.system_variables "
    f"WHERE variable_name = '{SNAPSHOT_ISOLATION}'"
)
_CHOSEN_BY_VERSION = "<the default of the oldest MariaDB>"


@dataclass(frozen=True, slots=True)
class Value:
    """A global variable's value is kept as a string, with a flag that says whether SQL must quote it.

    Attributes:
        text: the value as SHOW GLOBAL VARIABLES shows it.
        quoted: whether the value is written in quotes.
    """

    text: str | None
    quoted: bool

    @property
    def sql(self) -> str:
        """Return the value as it is written on the right-hand side of a SET."""
        return literal(self.text) if self.quoted or self.text is None else self.text


class GlobalSettings:
    """The node stores the cluster's global variables and applies them to its own server.

    Any task may call the methods, which run one at a time. They raise `ServerError` and `ConnectionLost` as
    those of `Database` do.

    Attributes:
        hardening: the server's security variables that are in effect; None until they have been read.
        hardening_changes: the broadcast for each change of `hardening`.
        variables: the variables that should be equal on all members, as last read; None while unknown.
    """

    def __init__(
        self, database: Database, marked_sessions: MarkedSessions, *, keeps_buffer_pool: bool = False
    ) -> None:
        """Start without any knowledge of the server's variables.

        Args:
            database: the server.
            marked_sessions: sets the DDL marker while the table is created, in a cluster whose data predates
                it.
            keeps_buffer_pool: whether the buffer pool keeps its size, as on a machine outside the cluster.
        """
        self.hardening: dict[str, str] | None = None
        self.hardening_changes = Changes()
        self.variables: ServerVariables | None = None
        self._database = database
        self._marked_sessions = marked_sessions
        self._lock = trio.Lock()
        self._started = True
        self._configured: dict[str, Value] = {}
        self._applied: dict[str, Value] = {}
        self._isolation_is_open = False
        self._is_reading_stale = False
        self._ignored = {SCHEDULER, TWO_PHASE_ALTER, *([_BUFFER_POOL] if keeps_buffer_pool else [])}

    def on_start(self) -> None:
        """Note that the server has restarted, and so has its configured values again."""
        self._started = True
        self.variables = None

    async def apply(self) -> None:
        """Set the server's global variables from the stored rows, and log each refused value once."""
        async with self._lock:
            if self._started:
                self._is_reading_stale = True
                self._configured = await self._values()
                self._applied = {}
                self._started = False
                self._isolation_is_open = await self._database.value(_ISOLATION_ORIGIN) == "COMPILE-TIME"
                await self._database.read_time_zone()
            rows = await self._rows()
            for name in sorted(self._applied.keys() - rows.keys()):
                await self._reset(name)
                del self._applied[name]
            for name, value in rows.items():
                if self._applied.get(name) != value:
                    await self._set(name, value)
                    self._applied[name] = value
            if self._is_reading_stale:
                await self._read_variables()

    async def refresh(self) -> None:
        """Read the variables again, since somebody may have set one on the server's own socket."""
        async with self._lock:
            await self._read_variables()

    async def follow_versions(self, versions: Sequence[str], *, complete: bool) -> None:
        """Set `innodb_snapshot_isolation` to the default of the oldest MariaDB version in the cluster.

        A session that continues on another leader would otherwise see different errors, or lose updates. A
        value chosen by an option or by a client's SET GLOBAL takes precedence.

        Args:
            versions: the versions of the cluster's servers, as far as they are known.
            complete: whether all versions are known; if not, only an older version changes anything.
        """
        known = [version for version in map(parse_version, versions) if version is not None]
        if not known or self._started or not self._isolation_is_open:
            return
        on = SNAPSHOT_ISOLATION_BY_DEFAULT.is_in(min(known))
        wanted = Value("ON" if on else "OFF", quoted=False)
        async with self._lock:
            if self._configured.get(SNAPSHOT_ISOLATION) == wanted or (on and not complete):
                return
            if SNAPSHOT_ISOLATION not in self._applied:
                await self._set(SNAPSHOT_ISOLATION, wanted)
            self._configured[SNAPSHOT_ISOLATION] = wanted

    async def follow_members(self, two_phase_alter: bool, *, complete: bool) -> None:
        """Set `binlog_alter_two_phase`, which no client can change for the cluster.

        Args:
            two_phase_alter: whether all known members can run an ALTER beside the leader.
            complete: whether all members are known; if not, the variable is only ever switched off.
        """
        wanted = Value("ON" if two_phase_alter else "OFF", quoted=False)
        async with self._lock:
            is_due = not self._started and self._configured.get(TWO_PHASE_ALTER, wanted) != wanted
            if is_due and (complete or not two_phase_alter):
                await self._set(TWO_PHASE_ALTER, wanted)
                self._configured[TWO_PHASE_ALTER] = wanted

    async def assign(self, values: Mapping[str, str]) -> None:
        """Set global variables on this server alone, in one statement; `values` has trusted SQL by name."""
        if not values:
            return
        assignments = ", ".join(f"GLOBAL {identifier(name)} = {sql}" for name, sql in values.items())
        async with self._lock, await self._database.connect() as connection:
            if _BUFFER_POOL in values:
                await _check_buffer_pool(connection, values[_BUFFER_POOL])
            # No client would see a warning, so a value that is out of range must be an error.
            await connection.query("SET SESSION sql_mode = 'STRICT_ALL_TABLES'")
            await connection.query(f"SET {assignments}")

    async def record(self, names: Sequence[str], defaults: Sequence[str], user: str) -> None:
        """Store the primary's current values of these variables for the whole cluster.

        The method runs only on the primary, and returns when a majority holds the rows.

        Args:
            names: the variables that a client has set.
            defaults: the variables to reset to their configured values.
            user: the user who set them.
        """
        if own := [name for name in names if name.lower() == TWO_PHASE_ALTER]:
            names, defaults = [name for name in names if name not in own], [*defaults, *own]
        async with self._lock:
            for name in defaults:
                await self._reset(name.lower())
            present = await self._values(names)
            await self._read_variables()
            # Until the rows are stored, the new values would look like this server's own.
            self.variables, self._is_reading_stale = None, True
            try:
                await self._write(present, defaults, user)
            except ServerError as error:
                if error.errno not in _NO_SUCH_TABLE:
                    raise
                await self._marked_sessions.run(GLOBAL_SETTINGS)
                await self._write(present, defaults, user)
            self._applied |= present
            if "time_zone" in present:
                await self._database.read_time_zone()
            for name in _gone(present, defaults):
                self._applied.pop(name, None)

    async def listed(self) -> list[dict[str, str]]:
        """Return the stored global settings as rows of strings, ordered by name."""
        try:
            result = await self._database.query(
                f"SELECT name, value, set_by, changed_at FROM {SCHEMA}.global_settings ORDER BY name"
            )
        except ServerError as error:
            if error.errno in _NO_SUCH_TABLE:
                return []
            raise
        columns = ("Name", "Value", "Set_by", "Changed_at")
        return [
            dict(zip(columns, (text or "" for text in row), strict=True)) | {"Value": _shown(row[1])}
            for row in result.rows
        ]

    async def _read_variables(self) -> None:
        rows = (await self._database.query("SHOW GLOBAL VARIABLES")).rows
        values = {name or "": value or "" for name, value in rows}
        self._is_reading_stale = False
        self.variables = None if self._started else self._compared(values)
        if (hardening := hardening_of(values)) != self.hardening:
            self.hardening = hardening
            self.hardening_changes.notify()

    def _compared(self, values: Mapping[str, str]) -> ServerVariables:
        compared = {name: value for name, value in values.items() if must_agree(name)}
        # The members do not run `follow_versions` at the same moment.
        is_chosen = self._isolation_is_open and SNAPSHOT_ISOLATION not in self._applied
        if is_chosen and compared[SNAPSHOT_ISOLATION] == self._configured[SNAPSHOT_ISOLATION].text:
            compared[SNAPSHOT_ISOLATION] = _CHOSEN_BY_VERSION
        replicated = {name: value.sql for name, value in self._applied.items() if must_agree(name)}
        return ServerVariables(version=self._database.version, values=compared, replicated=replicated)

    async def _rows(self) -> dict[str, Value]:
        try:
            rows = (
                await self._database.query(f"SELECT name, value, quoted FROM {SCHEMA}.global_settings")
            ).rows
        except ServerError as error:
            if error.errno in _NO_SUCH_TABLE:
                return {}
            raise
        return {
            name or "": Value(text, quoted == "1") for name, text, quoted in rows if name not in self._ignored
        }

    async def _values(self, names: Sequence[str] | None = None) -> dict[str, Value]:
        chosen = _ALL
        if names is not None:
            chosen += f" AND variable_name IN ({', '.join(map(literal, names)) or 'NULL'})"
        rows = (await self._database.query(chosen)).rows
        return {name or "": Value(text, (kind or "") not in _NUMBERS) for name, text, kind in rows}

    async def _set(self, name: str, value: Value | None) -> None:
        """Set a global variable to a value, or to MariaDB's own default if the value is None."""
        self._is_reading_stale = True
        sql = "DEFAULT" if value is None else value.sql
        try:
            await self._database.query(f"SET GLOBAL {identifier(name)} = {sql}")
        except ServerError as error:
            if value is not None and value.text in _NO_VALUE:
                await self._set(name, None)
                return
            log.warning(
                "this MariaDB refused a SET GLOBAL that the cluster replicates",
                variable=name,
                value=sql,
                reason=str(error),
            )
        if name == "time_zone":
            await self._database.read_time_zone()

    async def _reset(self, name: str) -> None:
        await self._set(name, self._configured.get(name))

    async def _write(self, present: Mapping[str, Value], defaults: Sequence[str], user: str) -> None:
        async with await self._database.connect() as connection:
            await connection.query("BEGIN")
            for name, value in sorted(present.items()):
                await _write_row(connection, name, value, user)
            for name in _gone(present, defaults):
                await connection.query(f"DELETE FROM {SCHEMA}.global_settings WHERE name={literal(name)}")
            await connection.query("COMMIT")


async def _check_buffer_pool(connection: Connection, size: str) -> None:
    """Refuse a buffer pool beyond the machine's memory, which every server would get again at each start."""
    memory_bytes = machine_memory_bytes()
    if (await connection.query(f"SELECT {size} >= {memory_bytes}")).value == "1":
        raise ServerError(
            Errno.WRONG_VALUE_FOR_VAR,
            "42000",
            f"{_BUFFER_POOL} exceeds the leader's memory of {memory_bytes} bytes: give a size that fits "
            "every node",
        )


def _gone(present: Mapping[str, Value], defaults: Sequence[str]) -> list[str]:
    """Return the names whose rows are obsolete: variables that were reset, and aliases of changed ones."""
    taken_back = {name.lower() for name in defaults}
    others = {other for name in (*present, *taken_back) for other in other_names(name)}
    return sorted((taken_back | others) - present.keys())


async def _write_row(connection: Connection, name: str, value: Value, user: str) -> None:
    columns = f"{literal(name)}, {literal(value.text)}, {int(value.quoted)}, {literal(user)}, UTC_TIMESTAMP()"
    await connection.query(f"REPLACE INTO {SCHEMA}.global_settings VALUES ({columns})")


def _shown(text: str | None) -> str:
    return "NULL" if text is None else text
