"""This module executes `/write/*` in one transaction for each request.

A failure before COMMIT is sent leaves nothing behind. A COMMIT whose outcome the proxy cannot find may have
been executed. With an Idempotency-Key the write is then retried, and finds the key if it was executed.
Without a key the client gets an error saying that the outcome is unknown.
"""

import itertools
import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

import msgspec
import trio

from wolfscale.api.data import idempotency
from wolfscale.api.data.attempts import keep_apart, run_attempts
from wolfscale.api.data.gateway import OutcomeUnknown, Purpose, SqlGateway, SqlSession, TransactionLost
from wolfscale.api.data.idempotency import RetryKey
from wolfscale.api.data.sql_problems import CONFLICTS, RETRY_AFTER, SERVER_GOES, field_of, problem_of
from wolfscale.api.data.tables import Table, Tables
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
from wolfscale.errors import WolfScaleError
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.client import Result
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.prepared_client import Bound, TypedResult

_MATCHED = re.compile(r"Rows matched: (\d+)")
_WRITES_A_TURN = 64
"""Other sessions run after the statements of this many writes have been built."""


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


class _Planned(NamedTuple):
    placed: Placed
    table: Table
    statement: RowStatement


class Writer:
    """A writer inserts, updates and deletes rows for HTTP requests."""

    def __init__(self, gateway: SqlGateway) -> None:
        self._gateway = gateway
        self._tables = Tables()

    async def write(self, writes: Sequence[Placed], key: RetryKey | None) -> Written:
        """Execute all the writes in one transaction, or none of them.

        Raises:
            Problem: the error response for the client.
        """
        names = [TableName(self._database(placed), placed.write.table) for placed in writes]

        async def attempt(session: SqlSession) -> Written:
            if key is not None and (stored := await idempotency.claim(session, key)) is not None:
                return await replay(session, stored)
            tables = await self._read_tables(session, writes, names)
            is_plain = all(table.is_plain for table in tables)
            if not is_plain:
                keep_apart(session)
            planned = await self._plan(writes, tables)
            results: list[RowResult] = []
            # The writes that are sent behind one that fails still run, so a rollback must undo them.
            for part in itertools.batched(planned, len(planned) if is_plain else 1, strict=True):
                statements = [Bound(each.statement.sql, each.statement.parameters) for each in part]
                results += map(_result, part, await session.execute_each(statements), strict=True)
            if key is not None:
                await idempotency.remember(session, key, encoded(results))
            return Written(results=results, gtid=(await run_committing(session, "COMMIT")).gtid)

        return await run_attempts(self._gateway, Purpose(), attempt, retries_unknown=key is not None)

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

    async def _read_tables(
        self, session: SqlSession, writes: Sequence[Placed], names: Sequence[TableName]
    ) -> list[Table]:
        """Return the table of each write."""
        tables: dict[TableName, Table] = {}
        for placed, name in zip(writes, names, strict=True):
            if name not in tables:
                try:
                    tables[name] = await self._tables.read(session, name)
                except ServerError as error:
                    raise _problem_or_error(error, f"{placed.field}table") from error
        return [tables[name] for name in names]

    async def _plan(self, writes: Sequence[Placed], tables: Sequence[Table]) -> list[_Planned]:
        needs_id = [
            isinstance(placed.write, Insert) and missing_key(table, placed.write) is not None
            for placed, table in zip(writes, tables, strict=True)
        ]
        try:
            ids = iter(await self._gateway.take_ids(sum(needs_id)) if any(needs_id) else ())
        except WolfScaleError as error:
            raise Problem(503, "no_ids", str(error), headers=RETRY_AFTER) from error
        planned = []
        for placed, table, takes_id in zip(writes, tables, needs_id, strict=True):
            match write := placed.write:
                case Update():
                    statement = update_statement(table, write, placed.field)
                case Delete():
                    statement = delete_statement(table, write, placed.field)
                case Insert():
                    statement = insert_statement(table, write, placed.field, next(ids) if takes_id else None)
            planned.append(_Planned(placed, table, statement))
            if not len(planned) % _WRITES_A_TURN:
                await trio.lowlevel.checkpoint()
        return planned


def _result(planned: _Planned, outcome: TypedResult | ServerError) -> RowResult:
    placed, table, statement = planned
    write, field = placed.write, placed.field
    if isinstance(outcome, ServerError):
        raise _problem_or_error(outcome, field_of(outcome, table, _places(write, field)))
    found = _MATCHED.search(outcome.info) if isinstance(write, Update) else None
    matched = int(found[1]) if found else None
    if not isinstance(write, Insert) and (matched or outcome.affected_rows) > 1:
        # Two values that differ in the key's character set may be equal in the request's.
        raise Problem(
            422,
            "key_is_ambiguous",
            f"where_key matches {matched or outcome.affected_rows} rows of {table.label}, so nothing was "
            "changed",
            field=f"{field}where_key",
        )
    new_id = statement.id if statement.id is not None else outcome.last_insert_id or None
    return RowResult(
        affected_rows=outcome.affected_rows,
        matched_rows=matched,
        id=new_id if isinstance(write, Insert) else None,
    )


def _places(write: Insert | Update | Delete, field: str) -> dict[str, dict[str, object]]:
    match write:
        case Insert():
            return {f"{field}values": write.values}
        case Update():
            return {f"{field}set": write.set, f"{field}where_key": write.where_key}
    return {f"{field}where_key": write.where_key}


def _problem_or_error(error: ServerError, field: str | None) -> Problem | ServerError:
    """Convert a server error into the client's problem, unless the attempt is to be retried."""
    return error if error.errno in CONFLICTS else problem_of(error, field=field)


def encoded(results: Sequence[RowResult]) -> bytes:
    """Return results in the form in which they are stored with an idempotency key."""
    return msgspec.json.encode([result.model_dump() for result in results])


async def replay(session: SqlSession, stored: bytes) -> Written:
    """Commit what `idempotency.claim` has begun, and return the earlier request's results with that GTID."""
    results = [RowResult.model_validate(item) for item in msgspec.json.decode(stored)]
    return Written(results=results, gtid=(await run_committing(session, "COMMIT")).gtid, replayed=True)


async def run_committing(session: SqlSession, sql: str) -> Result:
    """Run COMMIT or DDL.

    Raises:
        OutcomeUnknown: it may or may not be committed.
        ServerError, TransactionLost: it is not committed.
    """
    try:
        return await session.query(sql)
    except TransactionLost:
        raise
    except ConnectionLost as error:
        raise OutcomeUnknown("the session ended before the commit was confirmed") from error
    except ServerError as error:
        if error.errno in SERVER_GOES:
            raise OutcomeUnknown("the leader ended the session during the commit") from error
        raise
