"""This module executes `/write/ddl`: it runs one DDL statement on the leader, under the DDL marker."""

import contextlib

import msgspec

from wolfscale.api.data import idempotency
from wolfscale.api.data.gateway import LeaderSession, OutcomeUnknown, SqlGateway
from wolfscale.api.data.idempotency import RetryKey
from wolfscale.api.data.sql_problems import SERVER_GOES, problem_of
from wolfscale.api.data.write_models import DdlRequest, RowResult
from wolfscale.api.data.write_statements import SYSTEM_SCHEMAS, refuse_system_schema
from wolfscale.api.data.writing import (
    Written,
    commit,
    is_retryable,
    present_gtid,
    roll_back,
    run_on_leader,
)
from wolfscale.api.problems import Problem
from wolfscale.errors import WolfScaleError
from wolfscale.mysql.client import Result
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError

_READABLE = frozenset({"information_schema"})


def check_ddl(gateway: SqlGateway, request: DdlRequest) -> None:
    """Check that a request holds exactly one DDL statement on an application's database.

    The account that runs the statement has no privileges on the system databases. This check reports that
    early and with a clear message.

    Raises:
        Problem: 4xx, the statement is not acceptable.
    """
    seen = gateway.summarize(request.ddl)
    if not seen.complete:
        raise Problem(400, "syntax", "a quote or a comment is not closed", field="ddl")
    if seen.statements != 1:
        raise Problem(
            422,
            "one_statement",
            f"`ddl` takes one statement, not {seen.statements}: send one request for each",
            field="ddl",
        )
    if seen.refusal is not None:
        raise Problem(403, "refused", f"the cluster does not allow this: {seen.refusal}", field="ddl")
    if not seen.is_schema_ddl:
        raise Problem(
            422,
            "no_definition",
            "`ddl` takes CREATE, ALTER, DROP, RENAME or TRUNCATE, except for accounts: change rows with "
            "/write/insert, /write/update or /write/delete, read with /query, and use the MySQL port for "
            "the rest",
            field="ddl",
        )
    if seen.is_temporary:
        raise Problem(
            422,
            "temporary_table",
            "a temporary table would be dropped at the end of this request: create an ordinary table",
            field="ddl",
        )
    for name in sorted(seen.schemas & (SYSTEM_SCHEMAS - _READABLE)):
        refuse_system_schema(name, "ddl")
    if request.database is not None:
        refuse_system_schema(request.database, "database")


async def define(gateway: SqlGateway, request: DdlRequest, key: RetryKey | None) -> Written:
    """Execute the request's DDL statement on the leader, at most once.

    Raises:
        Problem: the error response for the client.
    """
    check_ddl(gateway, request)
    database = request.database or gateway.default_database

    async def attempt(session: LeaderSession) -> Written:
        session.check_open(database, request.ddl)
        await session.check_zone(request.ddl, database)
        return await _attempt(session, await gateway.checked_ddl(session.connection, request.ddl), key)

    return await run_on_leader(gateway, attempt, sql=request.ddl, retries_unknown=False, database=database)


async def _attempt(session: LeaderSession, ddl: str, key: RetryKey | None) -> Written:
    if key is not None:
        stored = await _claim(session, key)
        if stored is not None:
            results = [RowResult.model_validate(item) for item in msgspec.json.decode(stored)]
            return Written(results=results, gtid=await present_gtid(session), replayed=True)
    try:
        result = await _run(session, ddl)
    except ServerError as error:
        if key is not None:
            await _forget(session, key)
        if is_retryable(error):
            raise
        raise problem_of(error, field="ddl") from error
    results = [RowResult(affected_rows=result.affected_rows)]
    if key is not None:
        await _remember(session, key, results)
    return Written(results=results, gtid=result.gtid)


async def _run(session: LeaderSession, ddl: str) -> Result:
    async with session.marked_ddl():
        try:
            result = await session.connection.query(ddl)
        except (ConnectionLost, RemoteProtocolError) as error:
            raise OutcomeUnknown("the connection to the leader broke before it responded") from error
        except ServerError as error:
            if error.errno in SERVER_GOES:
                raise OutcomeUnknown("the leader ended the session before it responded") from error
            raise
    if result.gtid is not None and not await session.wait_committed(result.gtid):
        raise OutcomeUnknown("the leader changed before a majority had confirmed the change")
    return result


async def _claim(session: LeaderSession, key: RetryKey) -> bytes | None:
    """Commit the idempotency key's row on a majority before the DDL runs, or return a stored response."""
    connection = session.connection
    await connection.query("START TRANSACTION")
    try:
        stored = await idempotency.claim(connection, key)
        if stored is None:
            await _commit_claim(session)
        return stored
    except Problem, ServerError:
        await roll_back(connection)
        raise


async def _commit_claim(session: LeaderSession) -> None:
    try:
        await commit(session)
    except OutcomeUnknown as error:
        # The DDL has not been sent, and a retry recognises this request's own row if it was committed.
        raise ConnectionLost(str(error)) from error


async def _forget(session: LeaderSession, key: RetryKey) -> None:
    with contextlib.suppress(WolfScaleError):
        await idempotency.forget(session.connection, key)


async def _remember(session: LeaderSession, key: RetryKey, results: list[RowResult]) -> None:
    """Store the DDL's response, ignoring errors: a key left pending only makes a retry's outcome unknown."""
    response = msgspec.json.encode([result.model_dump() for result in results])
    with contextlib.suppress(WolfScaleError):
        await idempotency.remember(session.connection, key, response)
