"""This module executes `/query` on this node's MariaDB if that is fresh enough, and else on the leader."""

from collections.abc import Sequence
from typing import Any

import msgspec
import trio

from wolfscale.api.data.gateway import NoLeaderError, NoReplicaError, SqlGateway, StatementSummary
from wolfscale.api.data.leader_wait import LeaderWait
from wolfscale.api.data.lost_servers import REPLICA, LostServers
from wolfscale.api.data.query_models import (
    MAX_RESULT_BYTES,
    MAX_RESULT_VALUES,
    ColumnBody,
    QueryRequest,
    ReadConsistency,
    RowForm,
)
from wolfscale.api.data.sql_problems import READ_ONLY_SERVER, SERVER_GOES, UNKNOWN_DATABASE, problem_of
from wolfscale.api.data.values import ValueRefused, encoding, free_parameter, from_value, type_name
from wolfscale.api.data.write_models import Integers
from wolfscale.api.data.write_statements import OWN_SCHEMA
from wolfscale.api.problems import Problem
from wolfscale.mysql.binary import Parameter
from wolfscale.mysql.binlog.errors import BinlogError
from wolfscale.mysql.binlog.gtid import parse_gtid
from wolfscale.mysql.client import Connection
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.mysql.names import folded
from wolfscale.mysql.prepared_client import ParameterCountError, TypedResult, execute

_RETRY_PAUSE_SECONDS = 0.02
_VALUES_AT_ONCE = 2000
_GRACE_SECONDS = 2.0
"""The node waits this much longer than the statement timeout for a server that does not enforce it."""


class Reader:
    """A reader executes the read-only statements of `/query` requests.

    Args:
        gateway: the gateway to this node's and the leader's MariaDB.
    """

    def __init__(self, gateway: SqlGateway) -> None:
        self._gateway = gateway

    async def query(self, request: QueryRequest) -> bytes:
        """Execute a query, and return its response encoded as JSON.

        Raises:
            Problem: the error response for the client.
        """
        sql, parameters = self._bind(request)
        result, source = await self._read(request, sql, parameters)
        return await _encode(request, result, source)

    def _bind(self, request: QueryRequest) -> tuple[str, list[Parameter]]:
        """Check the statement; return it with only `?` placeholders, and its values in order."""
        seen = self._gateway.summarize(request.sql)
        if not seen.complete:
            raise Problem(400, "syntax", "a quote or a comment is not closed", field="sql")
        if seen.statements != 1:
            raise Problem(
                422, "one_statement", f"`sql` takes one statement, not {seen.statements}", field="sql"
            )
        if seen.refusal is not None or not seen.is_query:
            raise Problem(
                422,
                "no_query",
                "`sql` takes SELECT, WITH, VALUES, SHOW, DESCRIBE or EXPLAIN: change rows with "
                "/write/insert, /write/update or /write/delete, and tables with /write/ddl",
                field="sql",
            )
        self._refuse_own_schema(request, seen)
        given = request.parameters
        if isinstance(given, list):
            return request.sql, [_value(value, f"parameters.{n}") for n, value in enumerate(given)]
        values = []
        text = request.sql.encode()
        pieces, end = [], 0
        for place in seen.parameters:
            if place.name not in given:
                raise Problem(
                    422,
                    "missing_parameter",
                    f"the statement has the placeholder :{place.name}, which is missing from `parameters`",
                    field=f"parameters.{place.name}",
                )
            values.append(_value(given[place.name], f"parameters.{place.name}"))
            pieces += [text[end : place.start], b"?"]
            end = place.end
        unused = sorted(given.keys() - {place.name for place in seen.parameters})
        if unused:
            raise Problem(
                422,
                "unknown_parameter",
                f"the statement has no placeholder :{unused[0]}",
                field=f"parameters.{unused[0]}",
            )
        return b"".join((*pieces, text[end:])).decode(), values

    def _refuse_own_schema(self, request: QueryRequest, seen: StatementSummary) -> None:
        """Refuse a query on the cluster's own schema, which stores the responses to other clients' writes."""
        for field, names in (("sql", seen.schemas), ("database", {folded(request.database or "")})):
            if OWN_SCHEMA in names:
                raise Problem(
                    403,
                    "system_database",
                    f"the database {OWN_SCHEMA} belongs to the cluster; see GET /status",
                    field=field,
                )

    async def _read(
        self, request: QueryRequest, sql: str, parameters: Sequence[Parameter]
    ) -> tuple[TypedResult, str]:
        consistency = request.consistency
        if consistency is None:
            consistency = ReadConsistency.SESSION if request.after else ReadConsistency.STRONG
        wait = LeaderWait(self._gateway.write_wait_seconds)
        lost = LostServers(self._gateway, sql)
        if consistency is not ReadConsistency.LEADER and await self._is_seen(request, consistency):
            try:
                return await self._on_replica(request, sql, parameters, wait, lost), "replica"
            except NoReplicaError, ConnectionLost, RemoteProtocolError:
                pass  # this node's server is being cloned or restarted, so use the leader's
        return await self._on_leader(request, sql, parameters, wait, lost), "leader"

    async def _is_seen(self, request: QueryRequest, consistency: ReadConsistency) -> bool:
        """Return whether this node's MariaDB applies, in time, every write that the query must see."""
        gateway = self._gateway
        sequence = 0
        if request.after is not None:
            sequence = _sequence(request.after)
        elif consistency is ReadConsistency.SESSION:
            raise Problem(
                422,
                "missing_after",
                "consistency `session` needs `after`, the GTID of a write; without one ask for `strong`",
                field="after",
            )
        if consistency is ReadConsistency.STRONG:
            try:
                sequence = max(sequence, await gateway.confirmed_sequence())
            except NoLeaderError as error:
                raise _no_leader_problem(error) from error
        return await gateway.wait_applied(sequence, gateway.read_wait_seconds)

    async def _on_replica(
        self,
        request: QueryRequest,
        sql: str,
        parameters: Sequence[Parameter],
        wait: LeaderWait,
        lost: LostServers,
    ) -> TypedResult:
        try:
            async with self._gateway.replica(
                until=wait.until,
                database=request.database or self._gateway.default_database,
                read_only_seconds=request.timeout_ms / 1000,
                heeds_locks=request.consistency is not ReadConsistency.EVENTUAL,
            ) as connection:
                with lost.in_flight(REPLICA), wait.suspended():
                    return await _run(connection, request, sql, parameters)
        except ServerError as error:
            if error.errno in SERVER_GOES:
                raise ConnectionLost(error.message) from error
            raise _read_problem(error) from error

    async def _on_leader(
        self,
        request: QueryRequest,
        sql: str,
        parameters: Sequence[Parameter],
        wait: LeaderWait,
        lost: LostServers,
    ) -> TypedResult:
        while True:
            try:
                async with self._gateway.leader(
                    until=wait.until,
                    database=request.database or self._gateway.default_database,
                    read_only_seconds=request.timeout_ms / 1000,
                ) as session:
                    with lost.in_flight(session.term), wait.suspended():
                        return await _run(session.connection, request, sql, parameters)
            except NoLeaderError as error:
                raise _no_leader_problem(error) from error
            except (ConnectionLost, RemoteProtocolError) as error:
                if wait.is_over:
                    raise _no_leader_problem(error) from error
            except ServerError as error:
                goes = error.errno in SERVER_GOES or error.errno in READ_ONLY_SERVER
                if not goes or wait.is_over:
                    raise _read_problem(error) from error
            await trio.sleep(_RETRY_PAUSE_SECONDS)


def _no_leader_problem(error: Exception) -> Problem:
    return Problem(
        503,
        "no_leader",
        f"no leader has confirmed or run the query ({error}): ask another node or try again, or read rows "
        'that may be old with "consistency": "eventual"',
        headers={"Retry-After": "1"},
    )


def _sequence(gtid: str) -> int:
    try:
        return parse_gtid(gtid).sequence
    except BinlogError as error:
        raise Problem(422, "wrong_gtid", str(error), field="after") from error


def _value(value: Any, field: str) -> Parameter:
    try:
        return free_parameter(value)
    except ValueRefused as error:
        raise Problem(422, "wrong_type", f"{field}: {error}", field=field) from error


async def _run(
    connection: Connection, request: QueryRequest, sql: str, parameters: Sequence[Parameter]
) -> TypedResult:
    with trio.move_on_after(request.timeout_ms / 1000 + _GRACE_SECONDS):
        try:
            return await execute(
                connection,
                sql,
                parameters,
                max_rows=request.max_rows,
                max_bytes=MAX_RESULT_BYTES,
                max_values=MAX_RESULT_VALUES,
            )
        except ParameterCountError as error:
            raise Problem(422, "parameter_count", str(error), field="parameters") from error
    raise Problem(
        504,
        "too_slow",
        f"the query did not finish within {request.timeout_ms} ms; see `timeout_ms`",
        field="timeout_ms",
    )


def _read_problem(error: ServerError) -> Problem:
    return problem_of(error, field="database" if error.errno == UNKNOWN_DATABASE else "sql")


async def _encode(request: QueryRequest, result: TypedResult, source: str) -> bytes:
    as_text = request.integers is Integers.STRING
    columns = [
        ColumnBody(
            name=column.name.decode(errors="replace"),
            type=type_name(column),
            encoding=encoding(column, integers_as_text=as_text),
        )
        for column in result.columns
    ]
    names = [column.name for column in columns]
    if request.rows is RowForm.OBJECTS and len(set(names)) != len(names):
        twice = next(name for name in names if names.count(name) > 1)
        raise Problem(
            422,
            "duplicate_column",
            f'two columns are called {twice!r}: give one an alias, or ask for "rows": "arrays"',
            field="sql",
        )
    rows: list[Any] = []
    for number, row in enumerate(result.rows):
        if number * len(columns) % _VALUES_AT_ONCE < len(columns):
            await trio.lowlevel.checkpoint()  # let the node's other tasks run
        values = [
            from_value(column, value, integers_as_text=as_text)
            for column, value in zip(result.columns, row, strict=True)
        ]
        rows.append(values if request.rows is RowForm.ARRAYS else dict(zip(names, values, strict=True)))
    return msgspec.json.encode(
        {
            "columns": [column.model_dump() for column in columns],
            "rows": rows,
            "row_count": len(rows),
            "truncated": result.truncated,
            "source": source,
        }
    )
