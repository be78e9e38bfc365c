"""`POST /query` runs a read-only statement with bound parameters at a chosen consistency level."""

from fastapi import APIRouter, Response

from wolfscale.api.data.query_models import QueryAnswer, QueryRequest
from wolfscale.api.data.querying import Reader
from wolfscale.api.problems import Problem, ProblemBody
from wolfscale.api.services import Services
from wolfscale.api.serving.json_body import StrictJsonRoute

RESPONSES: dict[int | str, dict[str, object]] = {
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


def router(services: Services) -> APIRouter:
    """Return the route that runs queries through the SQL gateway."""
    routes = APIRouter(tags=["data"], route_class=StrictJsonRoute)
    reader = Reader(services.sql) if services.sql is not None else None

    @routes.post("/query", response_model=QueryAnswer, responses=RESPONSES)
    async def query(request: QueryRequest) -> Response:
        """Run one read-only statement with bound parameters."""
        if reader is None:
            raise Problem(503, "no_database", "this process has no connection to a database")
        return Response(await reader.query(request), media_type="application/json")

    return routes
