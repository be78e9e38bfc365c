"""This ASGI middleware knows the open requests for data, so that a node that stops can let them finish."""

import trio

from wolfscale.api.serving.gate import App, Message, Receive, Scope, Send
from wolfscale.api.serving.scopes import DATA_PATHS
from wolfscale.common.tasks.changes import Changes


class DataRequests:
    """This record holds the applications' requests that are under way.

    Attributes:
        total: the number of requests so far.
        keeps_alive: whether a connection may be used for another request.
        draining: set when idle connections are to be closed.
    """

    def __init__(self) -> None:
        self.total = 0
        self.keeps_alive = True
        self.draining = trio.Event()
        self._open: set[int] = set()
        self._ends = Changes()

    @property
    def open(self) -> int:
        """Return the number of requests that are under way."""
        return len(self._open)

    async def drain(self) -> None:
        """Have idle connections closed, and wait for the requests that are under way now."""
        self.draining.set()
        awaited = set(self._open)
        await self._ends.wait_until(lambda: awaited.isdisjoint(self._open))

    async def serve(self, app: App, scope: Scope, receive: Receive, send: Send) -> None:
        """Pass one request on to an application."""
        # A stop does not wait for the operator's requests, since one of them may wait for the stop.
        if scope["type"] != "http" or not scope["path"].startswith(DATA_PATHS):
            await app(scope, receive, send)
            return

        async def send_closing(message: Message) -> None:
            if message["type"] == "http.response.start" and not self.keeps_alive:
                message = {**message, "headers": [*message.get("headers", ()), (b"connection", b"close")]}
            await send(message)

        self.total = number = self.total + 1
        self._open.add(number)
        try:
            await app(scope, receive, send_closing)
        finally:
            self._open.remove(number)
            self._ends.notify()
