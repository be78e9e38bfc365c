"""`POST /query` and `POST /write/*` pass their requests to a proxy worker, which runs `api.data.requests`."""

from collections.abc import Callable, Coroutine
from typing import Annotated, Any

from fastapi import APIRouter, Header, Request, Response
from fastapi.routing import APIRoute

from wolfscale.api.data.idempotency import HEADER
from wolfscale.api.data.messages import DataRequest
from wolfscale.api.data.query_models import QueryAnswer, QueryRequest
from wolfscale.api.data.write_models import (
    BatchAnswer,
    BatchRequest,
    DdlAnswer,
    DdlRequest,
    DeleteRequest,
    InsertRequest,
    Key,
    UpdateRequest,
    WriteAnswer,
)
from wolfscale.api.problems import Problem, ProblemBody
from wolfscale.api.services import Services
from wolfscale.api.serving.audit_trail import entry_of

_RESPONSES: dict[int | str, dict[str, object]] = {
    400: {"model": ProblemBody, "description": "The body is not JSON, or the SQL has a syntax error."},
    403: {"model": ProblemBody, "description": "Not allowed."},
    404: {"model": ProblemBody, "description": "No such table or database."},
    409: {"model": ProblemBody, "description": "The request conflicts with existing data."},
    413: {"model": ProblemBody, "description": "Too large."},
    415: {"model": ProblemBody, "description": "The body's Content-Type is not `application/json`."},
    422: {"model": ProblemBody, "description": "A field is wrong; `field` names it."},
    500: {"model": ProblemBody, "description": "The server failed; its error is passed on."},
    503: {"model": ProblemBody, "description": "There is no leader now; nothing was done."},
    504: {"model": ProblemBody, "description": "The request timed out."},
    507: {"model": ProblemBody, "description": "The server's disk is full."},
}
IdempotencyKey = Annotated[
    Key | None,
    Header(
        alias=HEADER,
        description=(
            "Makes the request safe to send again: it is executed only once. Keys are kept for 24 hours and "
            "are shared by all clients, so use a random UUID."
        ),
    ),
]


def router(services: Services) -> APIRouter:
    """Return the routes of the data API. Their functions only describe them for `/openapi.json`."""

    async def pass_on(request: Request) -> Response:
        await services.check_serving()
        if services.data is None:
            raise Problem(503, "no_database", "this process has no connection to a database")
        entry = entry_of(request)

        async def describe(what: dict[str, Any]) -> None:
            entry.describe(**what)

        passed = DataRequest(path=request["path"], body=await request.body(), key=request.headers.get(HEADER))
        response = await services.data.respond(passed, describe)
        entry.add(**response.audited)
        return Response(response.body, response.status, response.headers, media_type="application/json")

    routes = APIRouter(tags=["data"], route_class=_served_by(pass_on), responses=_RESPONSES)

    @routes.post("/write/insert", response_model=WriteAnswer)
    def insert(body: InsertRequest, key: IdempotencyKey = None) -> None:
        """Insert a row."""

    @routes.post("/write/update", response_model=WriteAnswer)
    def update(body: UpdateRequest, key: IdempotencyKey = None) -> None:
        """Update the row with a primary or unique key; if there is none, `matched_rows` is 0."""

    @routes.post("/write/delete", response_model=WriteAnswer)
    def delete(body: DeleteRequest, key: IdempotencyKey = None) -> None:
        """Delete the row with a primary or unique key; if there is none, `affected_rows` is 0."""

    @routes.post("/write/batch", response_model=BatchAnswer)
    def batch(body: BatchRequest, key: IdempotencyKey = None) -> None:
        """Execute several writes in one transaction: all of them, or none."""

    @routes.post("/write/ddl", response_model=DdlAnswer)
    def ddl(body: DdlRequest, key: IdempotencyKey = None) -> None:
        """Execute one CREATE, ALTER, DROP, RENAME or TRUNCATE statement."""

    @routes.post("/query", response_model=QueryAnswer)
    def query(request: QueryRequest) -> None:
        """Run one read-only statement with bound parameters."""

    return routes


def _served_by(handler: Callable[[Request], Coroutine[Any, Any, Response]]) -> type[APIRoute]:
    class Route(APIRoute):
        def get_route_handler(self) -> Callable[[Request], Coroutine[Any, Any, Response]]:
            return handler

    return Route
