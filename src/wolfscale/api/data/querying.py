"""This module executes `/query` in a read-only session, which the proxy routes by its consistency level."""

import itertools
from collections import Counter
from typing import Any

import msgspec
import trio

from wolfscale.api.data.attempts import keep_apart, run_attempts
from wolfscale.api.data.gateway import Purpose, SqlGateway, SqlSession, StatementSummary
from wolfscale.api.data.query_models import (
    MAX_RESULT_BYTES,
    MAX_RESULT_VALUES,
    QueryRequest,
    ReadConsistency,
    RowForm,
)
from wolfscale.api.data.values import ValueRefused, encoding, free_parameter, from_value, type_name
from wolfscale.api.data.write_models import Integers
from wolfscale.api.data.write_statements import OWN_SCHEMA
from wolfscale.api.problems import Problem
from wolfscale.mysql.binary import Parameter
from wolfscale.mysql.binlog.errors import BinlogError
from wolfscale.mysql.binlog.gtid import parse_gtid
from wolfscale.mysql.names import folded
from wolfscale.mysql.prepared_client import Bound, ParameterCountError, ResultLimits, TypedResult

_VALUES_AT_ONCE = 2000
_GRACE_SECONDS = 2.0
"""A request waits this much longer than it should, for a server that does not enforce the timeout."""


async def read(gateway: SqlGateway, request: QueryRequest) -> bytes:
    """Execute a query, and return its response encoded as JSON.

    Raises:
        Problem: the error response for the client.
    """
    statement = _bind(request, await gateway.summarize(request.sql))
    required = 0 if request.after is None else _sequence(request.after)
    limits = ResultLimits(request.max_rows, MAX_RESULT_BYTES, MAX_RESULT_VALUES)

    async def attempt(session: SqlSession) -> tuple[TypedResult, str]:
        session.require(required)
        with trio.move_on_after(gateway.write_wait_seconds + request.timeout_ms / 1000 + _GRACE_SECONDS):
            if not await session.is_stateless(statement.sql):
                keep_apart(session)
            try:
                return await session.execute(statement, limits), session.source
            except ParameterCountError as error:
                raise Problem(422, "parameter_count", str(error), field="parameters") from error
        raise Problem(
            504,
            "too_slow",
            f"the query did not finish within {request.timeout_ms} ms; see `timeout_ms`",
            field="timeout_ms",
        )

    purpose = Purpose(request.database or gateway.default_database, _level(request), request.timeout_ms)
    return await _encode(request, *await run_attempts(gateway, purpose, attempt, field="sql"))


def _level(request: QueryRequest) -> ReadConsistency:
    level = request.consistency
    if request.after is not None:
        return ReadConsistency.SESSION if level in (None, ReadConsistency.EVENTUAL) else level
    if level is ReadConsistency.SESSION:
        raise Problem(
            422,
            "missing_after",
            "consistency `session` needs `after`, the GTID of a write; without one ask for `strong`",
            field="after",
        )
    return level or ReadConsistency.STRONG


def _bind(request: QueryRequest, seen: StatementSummary) -> Bound:
    """Check the statement; return it with only `?` placeholders, and its values in order."""
    if not seen.complete:
        raise Problem(400, "syntax", "a quote or a comment is not closed", field="sql")
    if seen.statements != 1:
        raise Problem(422, "one_statement", f"`sql` takes one statement, not {seen.statements}", field="sql")
    if not seen.is_query:
        raise Problem(
            422,
            "no_query",
            "`sql` takes SELECT, WITH, VALUES, SHOW, DESCRIBE or EXPLAIN: change rows with "
            "/write/insert, /write/update or /write/delete, and tables with /write/ddl",
            field="sql",
        )
    _refuse_own_schema(request, seen)
    given = request.parameters
    if isinstance(given, list):
        return Bound(request.sql, [_value(value, f"parameters.{n}") for n, value in enumerate(given)])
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
    return Bound(b"".join((*pieces, text[end:])).decode(), values)


def _refuse_own_schema(request: QueryRequest, seen: StatementSummary) -> None:
    """Refuse a query on the cluster's own schema, which stores the responses to other clients' writes."""
    for field, names in (("sql", seen.schemas), ("database", {folded(request.database or "")})):
        if OWN_SCHEMA in names:
            raise Problem(
                403,
                "system_database",
                f"the database {OWN_SCHEMA} belongs to the cluster; see GET /status",
                field=field,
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


async def _encode(request: QueryRequest, result: TypedResult, source: str) -> bytes:
    as_text = request.integers is Integers.STRING
    names = [column.name.decode(errors="replace") for column in result.columns]
    encodings = [encoding(column, integers_as_text=as_text) for column in result.columns]
    as_objects = request.rows is RowForm.OBJECTS
    if as_objects and len(set(names)) != len(names):
        [(twice, _)] = Counter(names).most_common(1)
        raise Problem(
            422,
            "duplicate_column",
            f'two columns are called {twice!r}: give one an alias, or ask for "rows": "arrays"',
            field="sql",
        )
    rows: list[Any] = []
    for part in itertools.batched(result.rows, 1 + _VALUES_AT_ONCE // max(1, len(names)), strict=False):
        if rows:
            await trio.lowlevel.checkpoint()  # let the worker's other sessions run
        converted = (map(from_value, encodings, row, strict=True) for row in part)
        rows += [
            dict(zip(names, values, strict=True)) if as_objects else list(values) for values in converted
        ]
    return msgspec.json.encode(
        {
            "columns": [
                {"name": name, "type": type_name(column), "encoding": how}
                for name, column, how in zip(names, result.columns, encodings, strict=True)
            ],
            "rows": rows,
            "row_count": len(rows),
            "truncated": result.truncated,
            "source": source,
        }
    )
