"""`POST /write/*` changes rows, singly or in batches, and runs DDL; any node passes it to the leader."""

from collections import Counter
from collections.abc import Sequence
from typing import Annotated, Any

import msgspec
from fastapi import APIRouter, Header, Request, Response

from wolfscale.api.data.ddl import define
from wolfscale.api.data.gateway import SqlGateway
from wolfscale.api.data.idempotency import HEADER, REPLAY_HEADER, RetryKey, retry_key
from wolfscale.api.data.write_models import (
    BatchAnswer,
    BatchRequest,
    DdlAnswer,
    DdlRequest,
    Delete,
    DeleteRequest,
    Insert,
    InsertRequest,
    Integers,
    RowResult,
    Update,
    UpdateRequest,
    WriteAnswer,
)
from wolfscale.api.data.writing import Placed, Writer, Written
from wolfscale.api.problems import Problem
from wolfscale.api.routes.query import RESPONSES
from wolfscale.api.services import Services
from wolfscale.api.serving.audit_trail import entry_of
from wolfscale.api.serving.json_body import StrictJsonRoute

IdempotencyKey = Annotated[
    str | None,
    Header(
        alias=HEADER,
        min_length=1,
        max_length=255,
        pattern=r"^[\x21-\x7e]+$",
        description=(
            "Makes the request safe to send again: it is executed only once. Keys are kept for 24 hours and "
            "are shared by all clients, so use a random UUID."
        ),
    ),
]


def router(services: Services) -> APIRouter:
    """Return the routes that write through the SQL gateway."""
    routes = APIRouter(prefix="/write", tags=["data"], route_class=StrictJsonRoute, responses=RESPONSES)
    gateway = services.sql
    writer = Writer(gateway, services.ids) if gateway is not None else None

    def present() -> tuple[SqlGateway, Writer]:
        if gateway is None or writer is None:
            raise Problem(503, "no_database", "this process has no connection to a database")
        return gateway, writer

    async def write(placed: Sequence[Placed], request: Request, key: str | None) -> Written:
        gateway, writer = present()
        kinds = Counter(_kind_and_table(each.write, gateway.default_database) for each in placed)
        named = (kind if count == 1 else f"{kind} ({count} times)" for kind, count in kinds.items())
        entry_of(request).describe(writes=", ".join(named))
        return _audited(request, await writer.write(placed, await _key(request, key)))

    @routes.post("/insert", response_model=WriteAnswer)
    async def insert(body: InsertRequest, request: Request, key: IdempotencyKey = None) -> Response:
        """Insert a row."""
        written = await write([Placed(write=body)], request, key)
        return _response(written, _one(written, body.integers))

    @routes.post("/update", response_model=WriteAnswer)
    async def update(body: UpdateRequest, request: Request, key: IdempotencyKey = None) -> Response:
        """Update the row with a primary or unique key; if there is none, `matched_rows` is 0."""
        written = await write([Placed(write=body)], request, key)
        return _response(written, _one(written))

    @routes.post("/delete", response_model=WriteAnswer)
    async def delete(body: DeleteRequest, request: Request, key: IdempotencyKey = None) -> Response:
        """Delete the row with a primary or unique key; if there is none, `affected_rows` is 0."""
        written = await write([Placed(write=body)], request, key)
        return _response(written, _one(written))

    @routes.post("/batch", response_model=BatchAnswer)
    async def batch(body: BatchRequest, request: Request, key: IdempotencyKey = None) -> Response:
        """Execute several writes in one transaction: all of them, or none."""
        placed = [Placed(write=write, field=f"writes.{n}.") for n, write in enumerate(body.writes)]
        written = await write(placed, request, key)
        results = [_row(result, body.integers) for result in written.results]
        return _response(written, {"results": results, "gtid": written.gtid})

    @routes.post("/ddl", response_model=DdlAnswer)
    async def ddl(body: DdlRequest, request: Request, key: IdempotencyKey = None) -> Response:
        """Execute one CREATE, ALTER, DROP, RENAME or TRUNCATE statement."""
        gateway, _ = present()
        database = body.database or gateway.default_database
        entry_of(request).describe(
            action="DDL", database=database, statement=gateway.without_values(body.ddl)
        )
        written = _audited(request, await define(gateway, body, await _key(request, key)))
        affected = written.results[0].affected_rows
        return _response(written, {"affected_rows": affected, "gtid": written.gtid})

    return routes


def _kind_and_table(write: Insert | Update | Delete, default_database: str | None) -> str:
    kind = "insert" if isinstance(write, Insert) else "update" if isinstance(write, Update) else "delete"
    database = write.database or default_database
    return f"{kind} {database}.{write.table}" if database else f"{kind} {write.table}"


def _audited(request: Request, written: Written) -> Written:
    rows = sum(result.affected_rows for result in written.results)
    entry_of(request).add(affected_rows=rows, gtid=written.gtid, replayed=written.replayed or None)
    return written


async def _key(request: Request, key: str | None) -> RetryKey | None:
    return retry_key(key, request.url.path, await request.body())


def _row(result: RowResult, integers: Integers) -> dict[str, Any]:
    row = result.model_dump(exclude_none=True)
    if integers is Integers.STRING and "id" in row:
        row["id"] = str(row["id"])
    return row


def _one(written: Written, integers: Integers = Integers.NUMBER) -> dict[str, Any]:
    [result] = written.results
    return {**_row(result, integers), "gtid": written.gtid}


def _response(written: Written, body: dict[str, Any]) -> Response:
    headers = {REPLAY_HEADER: "true"} if written.replayed else None
    return Response(msgspec.json.encode(body), media_type="application/json", headers=headers)
