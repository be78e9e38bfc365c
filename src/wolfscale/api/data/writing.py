"""This module executes `/write/*` on the leader, in one transaction for each request.

No write is acknowledged that could still be lost. A failure before COMMIT is sent leaves nothing behind, so
the write is retried on the next leader. A COMMIT that gets no response may have been executed. With an
Idempotency-Key the write is then retried as well, and finds the key if it was executed. Without a key the
client gets an error saying that the outcome is unknown.
"""

import contextlib
import re
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass

import msgspec
import trio

from wolfscale.api.data import idempotency
from wolfscale.api.data.gateway import LeaderSession, NoLeaderError, OutcomeUnknown, SqlGateway
from wolfscale.api.data.idempotency import RetryKey
from wolfscale.api.data.leader_wait import LeaderWait
from wolfscale.api.data.lost_servers import LostServers
from wolfscale.api.data.sql_problems import (
    CONFLICTS,
    READ_ONLY_SERVER,
    SERVER_GOES,
    UNKNOWN_DATABASE,
    field_of,
    problem_of,
)
from wolfscale.api.data.tables import Table, read_table
from wolfscale.api.data.write_models import Delete, Insert, RowResult, Update
from wolfscale.api.data.write_statements import (
    RowStatement,
    delete_statement,
    insert_statement,
    missing_key,
    refuse_system_schema,
    update_statement,
)
from wolfscale.api.problems import Problem
from wolfscale.api.services import IdSource
from wolfscale.errors import WolfScaleError
from wolfscale.mysql.client import Connection
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.mysql.literals import identifier
from wolfscale.mysql.prepared_client import execute

CONFLICT_RETRIES = 5
_RETRY_PAUSE_SECONDS = 0.02
_MATCHED = re.compile(r"Rows matched: (\d+)")


@dataclass(frozen=True, slots=True, kw_only=True)
class Placed:
    """This class pairs one write with the prefix of its fields in the request, e.g. `writes.3.`."""

    write: Insert | Update | Delete
    field: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Written:
    """This result describes a write request that has been executed.

    Attributes:
        results: one result for each write.
        gtid: the transaction's GTID.
        replayed: true if an earlier request with the same key executed the writes; `gtid` is then a later
            GTID that covers them.
    """

    results: list[RowResult]
    gtid: str | None
    replayed: bool = False


class Writer:
    """A writer inserts, updates and deletes rows on the leader for HTTP requests.

    Args:
        gateway: the gateway to the leader's MariaDB.
        ids: the source of snowflake ids.
    """

    def __init__(self, gateway: SqlGateway, ids: IdSource | None) -> None:
        self._gateway = gateway
        self._ids = ids

    async def write(self, writes: Sequence[Placed], key: RetryKey | None) -> Written:
        """Execute all the writes in one transaction, or none of them.

        Raises:
            Problem: the error response for the client.
        """
        databases = {self._database(placed) for placed in writes}

        async def attempt(session: LeaderSession) -> Written:
            for database in databases:
                session.check_open(database)
            return await self._attempt(session, writes, key)

        heads = (f"{type(each.write).__name__.upper()} {identifier(each.write.table)}" for each in writes)
        sql = "; ".join(dict.fromkeys(heads))
        return await run_on_leader(self._gateway, attempt, sql=sql, retries_unknown=key is not None)

    def _database(self, placed: Placed) -> str:
        name = placed.write.database or self._gateway.default_database
        field = f"{placed.field}database"
        if name is None:
            raise Problem(
                422,
                "no_database",
                "no database is selected for the table: name one in `database`. Only a node with a MariaDB "
                "can have a default (`database` in [database] of its configuration); a witness cannot",
                field=field,
            )
        refuse_system_schema(name, field)
        return name

    async def _attempt(
        self, session: LeaderSession, writes: Sequence[Placed], key: RetryKey | None
    ) -> Written:
        connection = session.connection
        await connection.query("START TRANSACTION")
        try:
            if key is not None:
                stored = await idempotency.claim(connection, key)
                if stored is not None:
                    return await _replay(session, stored)
            tables: dict[tuple[str, str], Table] = {}
            results = [await self._write_one(session, placed, tables) for placed in writes]
            if key is not None:
                await idempotency.remember(connection, key, msgspec.json.encode(_plain(results)))
        except Problem, ServerError:
            await roll_back(connection)
            raise
        return Written(results=results, gtid=await commit(session))

    async def _write_one(
        self, session: LeaderSession, placed: Placed, tables: dict[tuple[str, str], Table]
    ) -> RowResult:
        connection, write, field = session.connection, placed.write, placed.field
        name = (self._database(placed), write.table)
        table = tables.get(name)
        if table is None:
            try:
                table = tables[name] = await read_table(connection, *name)
            except ServerError as error:
                raise _problem_or_error(error, f"{field}table") from error
        statement = await self._statement(table, write, field)
        await session.check_zone(statement.sql, None)
        try:
            result = await execute(connection, statement.sql, statement.parameters)
        except ServerError as error:
            raise _problem_or_error(error, field_of(error, table, _places(write, field))) from error
        found = _MATCHED.search(result.info) if isinstance(write, Update) else None
        matched = int(found[1]) if found else None
        if not isinstance(write, Insert) and (matched or result.affected_rows) > 1:
            # Two values that differ in the key's character set may be equal in the request's.
            raise Problem(
                422,
                "key_is_ambiguous",
                f"where_key matches {matched or result.affected_rows} rows of {table.label}, so nothing was "
                "changed",
                field=f"{field}where_key",
            )
        new_id = statement.id if statement.id is not None else result.last_insert_id or None
        return RowResult(
            affected_rows=result.affected_rows,
            matched_rows=matched,
            id=new_id if isinstance(write, Insert) else None,
        )

    async def _statement(self, table: Table, write: Insert | Update | Delete, field: str) -> RowStatement:
        match write:
            case Update():
                return update_statement(table, write, field)
            case Delete():
                return delete_statement(table, write, field)
        snowflake = None
        if self._ids is not None and missing_key(table, write) is not None:
            try:
                [snowflake] = await self._ids.take(1)
            except WolfScaleError as error:
                raise Problem(503, "no_ids", str(error), headers={"Retry-After": "1"}) from error
        return insert_statement(table, write, field, snowflake)


def _places(write: Insert | Update | Delete, field: str) -> dict[str, dict[str, object]]:
    match write:
        case Insert():
            return {f"{field}values": write.values}
        case Update():
            return {f"{field}set": write.set, f"{field}where_key": write.where_key}
    return {f"{field}where_key": write.where_key}


def _plain(results: Sequence[RowResult]) -> list[dict[str, object]]:
    return [result.model_dump() for result in results]


async def _replay(session: LeaderSession, stored: bytes) -> Written:
    """Return an earlier request's stored results with a current GTID, once a majority holds them."""
    gtid = await present_gtid(session)
    results = [RowResult.model_validate(item) for item in msgspec.json.decode(stored)]
    return Written(results=results, gtid=gtid, replayed=True)


async def present_gtid(session: LeaderSession) -> str | None:
    """Return the GTID of the leader's newest transaction, once a majority is known to hold it.

    Raises:
        OutcomeUnknown: the transaction was not known to be committed in time.
    """
    gtid = await session.connection.value("SELECT @@GLOBAL.gtid_binlog_pos")
    if gtid and not await session.wait_committed(gtid):
        raise OutcomeUnknown("the cluster's leader changed while an earlier response was being looked up")
    return gtid or None


async def run_on_leader[Result](
    gateway: SqlGateway,
    attempt: Callable[[LeaderSession], Awaitable[Result]],
    *,
    sql: str,
    retries_unknown: bool,
    database: str | None = None,
) -> Result:
    """Retry an operation on the leader until it succeeds, is refused, or has an unknown outcome.

    Args:
        gateway: the gateway to the leader's MariaDB.
        attempt: the operation; it must leave nothing behind when it raises `ConnectionLost` or `ServerError`.
        sql: the SQL that names the operation, should it end servers.
        retries_unknown: true to retry after `OutcomeUnknown` as well.
        database: the default database.

    Raises:
        Problem: the error response for the client.
    """
    wait = LeaderWait(gateway.write_wait_seconds)
    conflicts, lost = 0, LostServers(gateway, sql)
    unknown: OutcomeUnknown | None = None
    while True:
        try:
            async with gateway.leader(until=wait.until, database=database, sql=sql) as session:
                with lost.in_flight(session.term), wait.suspended():
                    return await attempt(session)
        except NoLeaderError as error:
            if unknown is not None:
                raise unknown_problem(unknown, retry_is_safe=retries_unknown) from error
            raise no_leader_problem(error) from error
        except OutcomeUnknown as error:
            if not retries_unknown or wait.is_over:
                raise unknown_problem(error, retry_is_safe=retries_unknown) from error
            unknown = error
        except (ConnectionLost, RemoteProtocolError) as error:
            if wait.is_over:
                if unknown is not None:
                    raise unknown_problem(unknown, retry_is_safe=retries_unknown) from error
                raise no_leader_problem(error) from error
        except ServerError as error:
            conflicts += error.errno in CONFLICTS
            again = is_retryable(error) or (error.errno in CONFLICTS and conflicts <= CONFLICT_RETRIES)
            if not again or wait.is_over:
                field = "database" if error.errno == UNKNOWN_DATABASE else None
                raise problem_of(error, field=field) from error
        await trio.sleep(_RETRY_PAUSE_SECONDS)


def is_retryable(error: ServerError) -> bool:
    """Return whether an error means that the leader is stepping down, so that the next one can retry."""
    return error.errno in READ_ONLY_SERVER or error.errno in SERVER_GOES


def _problem_or_error(error: ServerError, field: str | None) -> Problem | ServerError:
    """Convert a server error into the client's problem, unless the attempt is to be retried."""
    if is_retryable(error) or error.errno in CONFLICTS:
        return error
    return problem_of(error, field=field)


async def commit(session: LeaderSession) -> str | None:
    """Commit the transaction and wait until a majority holds it; return its GTID, or None if it is empty.

    Raises:
        OutcomeUnknown: the transaction may or may not be committed.
        ServerError: the transaction is not committed.
    """
    try:
        gtid = (await session.connection.query("COMMIT")).gtid
    except (ConnectionLost, RemoteProtocolError) as error:
        raise OutcomeUnknown("the connection to the leader broke before it confirmed the commit") from error
    except ServerError as error:
        if error.errno in SERVER_GOES:
            raise OutcomeUnknown("the leader ended the session during the commit") from error
        raise
    if gtid is not None and not await session.wait_committed(gtid):
        raise OutcomeUnknown("the leader changed before a majority had confirmed the change")
    return gtid


async def roll_back(connection: Connection) -> None:
    """Roll back the transaction, ignoring errors, since a lost connection has rolled back already."""
    with contextlib.suppress(ConnectionLost, RemoteProtocolError, ServerError):
        await connection.query("ROLLBACK")


def unknown_problem(error: OutcomeUnknown, *, retry_is_safe: bool) -> Problem:
    """Return the error response for a write whose outcome is unknown."""
    advice = (
        f"send it again with the same {idempotency.HEADER}: it is executed only once"
        if retry_is_safe
        else f"check the data before you send it again; an {idempotency.HEADER} would make a retry safe"
    )
    return Problem(
        504, "outcome_unknown", f"{error}, so whether the change is committed is unknown; {advice}"
    )


def no_leader_problem(error: Exception) -> Problem:
    """Return the error response for a request that was not executed because there is no leader."""
    return Problem(
        503,
        "no_leader",
        f"no node accepts writes now, so nothing was changed ({error}): try again",
        headers={"Retry-After": "1"},
    )
