"""This module executes `/write/ddl`: it checks one DDL statement, and runs it at most once."""

import contextlib
from collections.abc import Awaitable

from wolfscale.api.data import idempotency
from wolfscale.api.data.attempts import keep_apart, run_attempts
from wolfscale.api.data.gateway import (
    OutcomeUnknown,
    Purpose,
    SqlGateway,
    SqlSession,
    TransactionLost,
)
from wolfscale.api.data.idempotency import RetryKey
from wolfscale.api.data.write_models import DdlRequest, RowResult
from wolfscale.api.data.write_statements import SYSTEM_SCHEMAS, refuse_system_schema
from wolfscale.api.data.writing import Written, encoded, replay, run_committing
from wolfscale.api.problems import Problem
from wolfscale.errors import WolfScaleError
from wolfscale.mysql.errors import ServerError

_READABLE = frozenset({"information_schema"})


async def check_ddl(gateway: SqlGateway, request: DdlRequest) -> None:
    """Check that a request holds exactly one DDL statement on an application's database.

    The account that runs the statement has no privileges on the system databases. This check reports that
    early and with a clear message.

    Raises:
        Problem: 4xx, the statement is not acceptable.
    """
    seen = await gateway.summarize(request.ddl)
    if not seen.complete:
        raise Problem(400, "syntax", "a quote or a comment is not closed", field="ddl")
    if seen.statements != 1:
        raise Problem(
            422,
            "one_statement",
            f"`ddl` takes one statement, not {seen.statements}: send one request for each",
            field="ddl",
        )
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
    await check_ddl(gateway, request)

    async def attempt(session: SqlSession) -> Written:
        keep_apart(session)
        if key is not None:
            if (stored := await idempotency.claim(session, key)) is not None:
                return await replay(session, stored)
            await _commit_claim(session)
        try:
            result = await run_committing(session, request.ddl)
        except ServerError:
            if key is not None:
                await _try_to_commit(session, idempotency.forget(session, key))
            raise
        results = [RowResult(affected_rows=result.affected_rows)]
        if key is not None:
            await _try_to_commit(session, idempotency.remember(session, key, encoded(results)))
        return Written(results=results, gtid=result.gtid)

    purpose = Purpose(request.database or gateway.default_database)
    return await run_attempts(gateway, purpose, attempt, field="ddl")


async def _commit_claim(session: SqlSession) -> None:
    try:
        await run_committing(session, "COMMIT")
    except OutcomeUnknown as error:
        # The DDL has not been sent, and a retry recognises this request's own row if it was committed.
        raise TransactionLost(str(error)) from error


async def _try_to_commit(session: SqlSession, change: Awaitable[None]) -> None:
    """Change the key's row, ignoring errors: a key left pending only makes a retry's outcome unknown."""
    with contextlib.suppress(WolfScaleError):
        await change
        await session.query("COMMIT")
