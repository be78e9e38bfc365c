"""This ASGI middleware counts requests by route and status, outside every layer that may refuse one."""

import time
from collections import Counter

from wolfscale.api.serving.gate import App, Message, Receive, Scope, Send
from wolfscale.api.serving.scopes import rule_of
from wolfscale.common.reports.histogram import Histogram

OTHER = "other"
"""This label replaces any path or method without a route, so that callers cannot invent labels."""


class RequestCounts:
    """These counters record the HTTP requests since the node started.

    Attributes:
        responses: the number of responses, by method, route and status.
        seconds: a histogram of the requests' durations.
    """

    def __init__(self) -> None:
        self.responses: Counter[tuple[str, str, int]] = Counter()
        self.seconds = Histogram()

    def note(self, method: str, path: str, status: int, seconds: float) -> None:
        """Count one response and its duration."""
        rule = rule_of(method, path)
        route = (rule.method, rule.path) if rule is not None else (OTHER, OTHER)
        self.responses[(*route, status)] += 1
        self.seconds.observe(seconds)


class CountedRequests:
    """This middleware passes requests on to an application and counts the responses.

    Args:
        app: the application that handles the requests.
        counts: the counters to update.
    """

    def __init__(self, app: App, counts: RequestCounts) -> None:
        self._app = app
        self._counts = counts

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Handle and count one request; a request whose response never started counts as status 0."""
        if scope["type"] != "http":
            await self._app(scope, receive, send)
            return
        started = time.perf_counter()
        status = 0

        async def watched_send(message: Message) -> None:
            nonlocal status
            if message["type"] == "http.response.start":
                status = message["status"]
            await send(message)

        try:
            await self._app(scope, receive, watched_send)
        finally:
            seconds = time.perf_counter() - started
            self._counts.note(scope["method"], scope["path"], status, seconds)
