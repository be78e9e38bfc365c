"""The HTTP application combines all routers with the node's services, and knows nothing of sockets."""

from fastapi import FastAPI

from wolfscale import __version__
from wolfscale.api.problems import ProblemBody
from wolfscale.api.routes import (
    backups,
    dashboard,
    dashboard_data,
    data,
    docs,
    ids,
    leader,
    members,
    metrics,
    statements,
    status,
    verification,
)
from wolfscale.api.services import Services
from wolfscale.api.serving.openapi import describe_api
from wolfscale.api.serving.problem_responses import respond_with_problems

ROUTERS = (
    status.router,
    leader.router,
    members.router,
    verification.router,
    backups.router,
    statements.router,
    data.router,
    ids.router,
    dashboard.router,
    dashboard_data.router,
    metrics.router,
    docs.router,
)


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
    for router in ROUTERS:
        app.include_router(router(services))
    describe_api(app)
    return app
