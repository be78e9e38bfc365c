"""A node's HTTP side as far as the page uses it: the real page, and data that a test decides on."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import hypercorn.trio
import trio
from fastapi import FastAPI, Request, Response
from hypercorn.config import Config

from tests.dashboard.dashboard_values import data, healthy_node, published_at
from wolfscale.api.dashboard_models import DashboardData
from wolfscale.api.models import NodeStatus
from wolfscale.api.problems import ProblemBody
from wolfscale.api.routes import dashboard, statements
from wolfscale.api.services import Services
from wolfscale.common.reports.statements import StatementReport
from wolfscale.demo.plan import free_ports


class FakeNode:
    """Responds as told; may be changed while it is asked.

    Attributes:
        data: its response.
        token: what it wants to be sent; None: nothing.
        failure: a status with which it fails instead; None: it does not.
        unresponsive: it takes requests and never responds.
        asked: how often its data was asked for.
    """

    def __init__(self) -> None:
        self.data: DashboardData = data()
        self.token: str | None = None
        self.failure: int | None = None
        self.unresponsive = False
        self.asked = 0
        [self.port] = free_ports(1)

    @property
    def url(self) -> str:
        """Where its page is."""
        return f"http://127.0.0.1:{self.port}/"

    def status(self) -> NodeStatus:
        """What the routes' services want; the page's files do not ask for it."""
        return healthy_node()

    async def statements(self, _order, _limit, _user):
        return StatementReport(statements=[], missing=[])

    @asynccontextmanager
    async def served(self) -> AsyncIterator[None]:
        """Respond within the block, always on the same port; nobody listens there after it."""
        app = FastAPI()
        app.include_router(dashboard.router(Services(status=self)))
        app.include_router(statements.router(Services(status=self, statements=self)))
        app.add_api_route("/dashboard/data", self._respond, response_model=None)
        config = Config()
        config.bind = [f"127.0.0.1:{self.port}"]
        config.accesslog = None
        config.errorlog = None
        config.graceful_timeout = 0
        config.shutdown_timeout = 0
        stop = trio.Event()
        async with trio.open_nursery() as nursery:

            async def serve(task_status: trio.TaskStatus[object]) -> None:
                await hypercorn.trio.serve(
                    app,  # type: ignore[arg-type]
                    config,
                    shutdown_trigger=stop.wait,
                    mode="asgi",
                    task_status=task_status,
                )

            await nursery.start(serve)
            yield
            nursery.cancel_scope.cancel()

    async def _respond(self, request: Request) -> Response:
        self.asked += 1
        if self.unresponsive:
            await trio.sleep_forever()
        if self.failure is not None:
            return _problem(self.failure, "the log is being read, try again")
        if self.token is not None and request.headers.get("authorization") != f"Bearer {self.token}":
            return _problem(401, "this node does not know the token")
        status = published_at(self.url.rstrip("/"), self.data.status)
        return Response(
            self.data.model_copy(update={"status": status}).model_dump_json(), media_type="application/json"
        )


def _problem(status: int, message: str) -> Response:
    body = ProblemBody(error="failed", message=message)
    return Response(body.model_dump_json(), status_code=status, media_type="application/json")
