"""`GET /cluster/statements` lists the statements that load the cluster most."""

from typing import Annotated

from fastapi import APIRouter, Query

from wolfscale.api.problems import Problem, ProblemBody
from wolfscale.api.services import Services
from wolfscale.common.reports.statements import MAX_ROWS, StatementOrder, StatementReport


def router(services: Services) -> APIRouter:
    """Return the route for the statistics by digest."""
    routes = APIRouter(tags=["cluster"])

    @routes.get("/cluster/statements", responses={503: {"model": ProblemBody, "description": "Starting."}})
    async def statements(
        sort: StatementOrder = StatementOrder.TOTAL_SECONDS,
        limit: Annotated[int, Query(ge=1, le=MAX_ROWS)] = 100,
    ) -> StatementReport:
        """Return the statements of all accounts and nodes by digest and schema, without their literals."""
        if services.statements is None:
            raise Problem(503, "starting", "this node is starting; try again")
        return await services.statements.statements(sort, limit, None)

    return routes
