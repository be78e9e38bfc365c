"""The check reads what it needs to know about the source and the cluster in the same way from both."""

from collections.abc import Mapping
from dataclasses import dataclass

from wolfscale.importing.source import is_mysql
from wolfscale.mysql.client import Connection
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.literals import identifier, literal
from wolfscale.mysql.time_zones import UTC_OFFSETS

_DEFAULTS = (
    "SELECT LOWER(variable_name), IF(global_value_origin IN ('COMPILE-TIME', 'AUTO'), global_value, "
    "default_value), read_only FROM information_schema.system_variables"
)
# Other rules name the accounts, tables and variables that need the plugins which are left out.
_PLUGINS = (
    "SELECT plugin_name, plugin_library FROM information_schema.plugins WHERE plugin_status = 'ACTIVE' "
    "AND plugin_type NOT IN ('AUTHENTICATION', 'REPLICATION', 'GROUP REPLICATION', 'CLONE') "
    "AND plugin_library NOT RLIKE '^(provider|wsrep)_'"
)
_FUNCTIONS = (
    "SELECT name, IF(type = 'aggregate', 'AGGREGATE FUNCTION', 'FUNCTION'), "
    "ELT(ret + 1, 'STRING', 'REAL', 'INTEGER', '', 'DECIMAL'), dl FROM mysql.func"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Server:
    """A server shows these facts to any account; the names of variables are in lower case.

    Attributes:
        defaults: the values that a MariaDB's variables have if nobody sets them.
        read_only: the variables of a MariaDB that only an option can set.
        plugins: the library of each loaded plugin.
        functions: the statement that creates each loadable function.
        utc_offsets: the offset of the global time zone in minutes, for each week from 1970 to 2036.
    """

    version: str
    is_mysql: bool
    variables: Mapping[str, str]
    status: Mapping[str, str]
    databases: frozenset[str]
    has_named_zones: bool
    defaults: Mapping[str, str]
    read_only: frozenset[str]
    plugins: Mapping[str, str]
    functions: Mapping[str, str]
    utc_offsets: tuple[int, ...]


async def rows_of(connection: Connection, query: str) -> list[tuple[str, ...]]:
    """Return a query's rows, with "" for NULL."""
    return [tuple(value or "" for value in row) for row in (await connection.query(query)).rows]


async def rows_if_allowed(connection: Connection, query: str) -> list[tuple[str, ...]]:
    """Return a query's rows, or none if the server refuses it for a reason that has a finding of its own."""
    try:
        return await rows_of(connection, query)
    except ServerError:
        return []


async def read_server(connection: Connection) -> Server:
    """Read the facts of the server to which a connection leads."""

    async def shown(what: str) -> dict[str, str]:
        return {name.lower(): value for name, value in await rows_of(connection, f"SHOW GLOBAL {what}")}

    databases = await rows_of(connection, "SELECT schema_name FROM information_schema.schemata")
    described = await rows_if_allowed(connection, _DEFAULTS)
    return Server(
        version=connection.server_version,
        is_mysql=is_mysql(connection),
        variables=await shown("VARIABLES"),
        status=await shown("STATUS"),
        databases=frozenset(name for (name,) in databases),
        has_named_zones=bool(await rows_if_allowed(connection, "SELECT 1 FROM mysql.time_zone_name LIMIT 1")),
        defaults={name: value for name, value, _ in described},
        read_only=frozenset(name for name, _, read_only in described if read_only == "YES"),
        plugins={row[0]: row[1] for row in await rows_of(connection, _PLUGINS)},
        functions={
            name: f"CREATE {kind} {identifier(name)} RETURNS {result} SONAME {literal(library)}"
            for name, kind, result, library in await rows_if_allowed(connection, _FUNCTIONS)
        },
        utc_offsets=tuple(int(each) for (each,) in await rows_if_allowed(connection, UTC_OFFSETS)),
    )
