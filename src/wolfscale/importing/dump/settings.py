"""A dump is loaded with the cluster's settings, so that its statements do what they would do there."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

from wolfscale.importing.check.differences import DECIDING
from wolfscale.importing.check.servers import rows_of
from wolfscale.importing.errors import ImportFailed
from wolfscale.mysql.client import Connection
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.literals import literal
from wolfscale.mysql.time_zones import UTC_OFFSETS
from wolfscale.mysql.variables import Names, may_matter

# An engine that is not set is shown as '', and taken only as NULL.
_VARIABLES = (
    "SELECT LOWER(variable_name), IF(variable_name LIKE '%ENGINE', NULLIF(global_value, ''), global_value), "
    "variable_type RLIKE 'INT|DOUBLE' FROM information_schema.system_variables "
    "WHERE variable_scope = 'SESSION' ORDER BY 1"
)
_AT_START = ("aria_page_checksum", "explicit_defaults_for_timestamp", "innodb_autoinc_lock_mode")
"""These variables shape tables or rows, although a session has no value of its own in some versions."""
_NOT_TAKEN = Names(
    # With the cluster's values, these could only stop the load, roll it back, or change its messages.
    "*_timeout max_statement_time max_allowed_packet max_heap_table_size max_join_size max_session_mem_used",
    "max_user_connections max_tmp_* tmp_disk_table_size innodb_strict_mode innodb_ft_* autocommit *read_only",
    "lc_messages max_error_count sql_notes redirect_url",
)
_ZONE_TABLES = ("time_zone", "time_zone_name", "time_zone_transition", "time_zone_transition_type")
_ROWS_AT_ONCE = 10_000


@dataclass(frozen=True, slots=True, kw_only=True)
class Settings:
    """The settings are what a server adds to the statements of a session.

    Attributes:
        options: the arguments of mariadbd for the variables that a session cannot set.
        values: the global value of each variable of sessions, as SQL.
        zones: the rows of each table of time zones.
        utc_offsets: the result of `UTC_OFFSETS`.
    """

    options: Sequence[str]
    values: Mapping[str, str]
    zones: Mapping[str, Sequence[tuple[str, ...]]]
    utc_offsets: Sequence[tuple[str, ...]]


async def read_settings(session: Connection) -> Settings:
    """Read the settings of the server to which a session leads."""
    started = await rows_of(session, f"SHOW GLOBAL VARIABLES WHERE variable_name IN {_AT_START}")
    return Settings(
        options=[f"--{name}={value}" for name, value in started],
        values=await _values(session),
        zones={name: await rows_of(session, f"SELECT * FROM mysql.{name}") for name in _ZONE_TABLES},
        utc_offsets=await rows_of(session, UTC_OFFSETS),
    )


async def _values(session: Connection) -> dict[str, str]:
    return {
        name: value if value and is_number == "1" else literal(value)
        for name, value, is_number in (await session.query(_VARIABLES)).rows
        if name and may_matter(name) and name not in _NOT_TAKEN
    }


async def adopt(session: Connection, cluster: Settings, note: Callable[[str], None]) -> dict[str, str]:
    """Give an empty server the cluster's time zones and variables, and return the values that it had.

    Raises:
        ImportFailed: the server cannot have the cluster's `time_zone` or `sql_mode`.
    """
    own = await _values(session)
    for table, rows in cluster.zones.items():
        for at in range(0, len(rows), _ROWS_AT_ONCE):
            listed = ",".join(f"({','.join(map(literal, row))})" for row in rows[at : at + _ROWS_AT_ONCE])
            await session.query(f"INSERT INTO mysql.{table} VALUES {listed}")
    for name, value in cluster.values.items():
        try:
            # Setting a character set resets its collation, which follows it in the alphabet.
            if own.get(name, value) != value or name == "collation_server":
                await session.query(f"SET GLOBAL {name} = {value}")
        except ServerError as error:
            if name in DECIDING:
                raise ImportFailed(
                    f"the dump cannot be loaded with the cluster's {name} = {value}: {error.message}. Run "
                    "the command on the leader's machine, or set another value on the cluster"
                ) from error
            note(f"the dump is loaded without the cluster's {name} = {value}: {error.message}")
    # The zone SYSTEM is that of a process, and the leader's may be another than this command's.
    if await rows_of(session, UTC_OFFSETS) != cluster.utc_offsets:
        if len(set(cluster.utc_offsets)) == 1:
            hours, minutes = divmod(abs(offset := int(cluster.utc_offsets[0][0])), 60)
            await session.query(f"SET GLOBAL time_zone = '{'-' if offset < 0 else '+'}{hours}:{minutes:02}'")
        else:
            raise ImportFailed(
                "this command has another time zone than the leader's machine, so it could load other times: "
                "run it on that machine, or with TZ set to the name that `timedatectl` shows there"
            )
    return own


async def put_back(session: Connection, own: Mapping[str, str]) -> None:
    """Give a server the values that `adopt` has returned, since mariadb-upgrade needs MariaDB's defaults."""
    for name, value in (await _values(session)).items():
        if own[name] != value:
            await session.query(f"SET GLOBAL {name} = {own[name]}")
