"""A proxy worker parses a request for data, runs it, and encodes its response."""

import json
from collections import Counter
from collections.abc import Sequence
from functools import partial
from typing import Any

import msgspec
from pydantic import TypeAdapter, ValidationError

from wolfscale.api.bodies import Body, parse_body
from wolfscale.api.data.ddl import define
from wolfscale.api.data.gateway import SqlGateway
from wolfscale.api.data.idempotency import HEADER, REPLAY_HEADER, RetryKey, retry_key
from wolfscale.api.data.messages import DataRequest, DataResponse, Describe
from wolfscale.api.data.query_models import QueryRequest
from wolfscale.api.data.querying import read
from wolfscale.api.data.write_models import (
    BatchRequest,
    DdlRequest,
    Delete,
    DeleteRequest,
    Insert,
    InsertRequest,
    Integers,
    Key,
    RowResult,
    Update,
    UpdateRequest,
)
from wolfscale.api.data.writing import Placed, Writer, Written
from wolfscale.api.problems import Problem, internal_error, invalid_request
from wolfscale.common import logs

log = logs.logger("wolfscale.api.gate")

_MODELS: dict[str, type[Body]] = {
    "/query": QueryRequest,
    "/write/insert": InsertRequest,
    "/write/update": UpdateRequest,
    "/write/delete": DeleteRequest,
    "/write/batch": BatchRequest,
    "/write/ddl": DdlRequest,
}
_KEY = TypeAdapter[str](Key)


class Requests:
    """This `DataService` runs requests in the sessions of a gateway."""

    def __init__(self, gateway: SqlGateway) -> None:
        self._gateway = gateway
        self._writer = Writer(gateway)

    async def respond(self, request: DataRequest, describe: Describe) -> DataResponse:
        """Run a request, and return its response, which may be an error."""
        try:
            return await self._run(request, describe)
        except Problem as error:
            problem = error
        except Exception as error:
            # This is a bug. It must not end the worker, which has other clients' transactions.
            log.error("a request failed", error=error, method="POST", path=request.path)
            problem = internal_error()
        # A message may quote a name that has an unpaired surrogate.
        body = json.dumps(problem.body.model_dump(), separators=(",", ":")).encode()
        return DataResponse(status=problem.status, body=body, headers=problem.headers)

    async def _run(self, request: DataRequest, describe: Describe) -> DataResponse:
        gateway = self._gateway
        body, key = await gateway.apart(request.body, partial(parse, request))
        match body:
            case QueryRequest():
                return DataResponse(body=await read(gateway, body))
            case DdlRequest():
                database = body.database or gateway.default_database
                statement = gateway.without_values(body.ddl)
                await describe({"action": "DDL", "database": database, "statement": statement})
                written = await define(gateway, body, key)
                return _response(written, {"affected_rows": written.results[0].affected_rows})
            case BatchRequest():
                placed = [Placed(write=write, field=f"writes.{n}.") for n, write in enumerate(body.writes)]
                written = await self._write(placed, key, describe)
                return _response(
                    written, {"results": [_row(each, body.integers) for each in written.results]}
                )
        assert isinstance(body, Insert | Update | Delete)
        written = await self._write([Placed(write=body)], key, describe)
        integers = body.integers if isinstance(body, InsertRequest) else Integers.NUMBER
        return _response(written, _row(written.results[0], integers))

    async def _write(self, placed: Sequence[Placed], key: RetryKey | None, describe: Describe) -> Written:
        kinds = Counter(_kind_and_table(each.write, self._gateway.default_database) for each in placed)
        named = (kind if count == 1 else f"{kind} ({count} times)" for kind, count in kinds.items())
        await describe({"writes": ", ".join(named)})
        return await self._writer.write(placed, key)


def parse(request: DataRequest) -> tuple[Body, RetryKey | None]:
    """Return a request's body as its model, and its retry key.

    Raises:
        Problem: 400 or 422, with the first part that is wrong.
    """
    parsed, key = parse_body(request.body), request.key if request.writes else None
    place: tuple[str, ...] = ("header", HEADER)
    try:
        if key is not None:
            _KEY.validate_python(key)
        place = ("body",)
        return _MODELS[request.path].model_validate(parsed), retry_key(key, request.path, request.body)
    except ValidationError as error:
        first = error.errors(include_url=False, include_input=False)[0]
        raise invalid_request({**first, "loc": (*place, *first["loc"])}) from error


def _kind_and_table(write: Insert | Update | Delete, default_database: str | None) -> str:
    kind = "insert" if isinstance(write, Insert) else "update" if isinstance(write, Update) else "delete"
    database = write.database or default_database
    return f"{kind} {database}.{write.table}" if database else f"{kind} {write.table}"


def _row(result: RowResult, integers: Integers) -> dict[str, Any]:
    row = result.model_dump(exclude_none=True)
    if integers is Integers.STRING and "id" in row:
        row["id"] = str(row["id"])
    return row


def _response(written: Written, fields: dict[str, Any]) -> DataResponse:
    rows = sum(result.affected_rows for result in written.results)
    return DataResponse(
        body=msgspec.json.encode({**fields, "gtid": written.gtid}),
        headers={REPLAY_HEADER: "true"} if written.replayed else {},
        audited={"affected_rows": rows, "gtid": written.gtid, "replayed": written.replayed or None},
    )
