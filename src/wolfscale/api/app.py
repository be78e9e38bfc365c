"""The HTTP application combines all routers with the node's services, and knows nothing of sockets."""

from fastapi import Depends, FastAPI

from wolfscale import __version__
from wolfscale.api.problems import Problem, ProblemBody, respond_with_problems
from wolfscale.api.routes import (
    dashboard,
    dashboard_data,
    docs,
    ids,
    leader,
    members,
    metrics,
    query,
    statements,
    status,
    verification,
    writes,
)
from wolfscale.api.services import Services
from wolfscale.api.serving.openapi import describe_api

ROUTERS = (
    status.router,
    leader.router,
    members.router,
    verification.router,
    statements.router,
    writes.router,
    query.router,
    ids.router,
    dashboard.router,
    dashboard_data.router,
    metrics.router,
    docs.router,
)
_DATA_ROUTERS = (writes.router, query.router, ids.router)


def build_app(services: Services) -> FastAPI:
    """Build the application with all routes, reporting every failure as a `problems.ProblemBody`."""
    app = FastAPI(
        title="WolfScale",
        version=__version__,
        docs_url=None,
        redoc_url=None,
        redirect_slashes=False,
        responses={422: {"model": ProblemBody}},
    )
    respond_with_problems(app)

    async def check_serving() -> None:
        if services.refusal is not None and (reason := await services.refusal()):
            raise Problem(503, "replaced", reason)

    for router in ROUTERS:
        checks = [Depends(check_serving)] if router in _DATA_ROUTERS else []
        app.include_router(router(services), dependencies=checks)
    describe_api(app)
    return app
