"""The check reads what it needs to know about the source and the cluster in the same way from both."""

from collections.abc import Mapping
from dataclasses import dataclass

from wolfscale.importing.source import is_mysql
from wolfscale.mysql.client import Connection
from wolfscale.mysql.errors import ServerError


@dataclass(frozen=True, slots=True, kw_only=True)
class Server:
    """A server shows these facts to any account; the names of variables are in lower case."""

    version: str
    is_mysql: bool
    variables: Mapping[str, str]
    status: Mapping[str, str]
    databases: frozenset[str]
    has_named_zones: bool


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
    return Server(
        version=connection.server_version,
        is_mysql=is_mysql(connection),
        variables=await shown("VARIABLES"),
        status=await shown("STATUS"),
        databases=frozenset(name for (name,) in databases),
        has_named_zones=bool(await rows_if_allowed(connection, "SELECT 1 FROM mysql.time_zone_name LIMIT 1")),
    )
