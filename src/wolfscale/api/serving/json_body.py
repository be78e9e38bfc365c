"""The routes that the node serves itself parse their bodies as the data API does."""

from collections.abc import Callable, Coroutine
from typing import Any

import trio
from fastapi import Request, Response
from fastapi.routing import APIRoute

from wolfscale.api.bodies import parse_body


class _StrictRequest(Request):
    parsed: Any = None

    async def json(self) -> Any:
        return self.parsed


class StrictJsonRoute(APIRoute):
    """This route class parses request bodies with `parse_body` instead of FastAPI's parser."""

    def get_route_handler(self) -> Callable[[Request], Coroutine[Any, Any, Response]]:
        """Return a handler that parses the body strictly before FastAPI validates it."""
        handle = super().get_route_handler()

        async def strict(request: Request) -> Response:
            request = _StrictRequest(request.scope, request.receive)
            request.parsed = await trio.to_thread.run_sync(parse_body, await request.body())
            return await handle(request)

        return strict if self.body_field is not None else handle
