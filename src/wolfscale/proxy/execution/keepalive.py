"""Keeps a session's connections from timing out while its client uses another one, or the proxy alone.

A server counts only what comes to itself, and ends a connection after its `wait_timeout`, with the locks,
transactions and temporary tables on it. So each gets a command without an answer or an effect before, for as
long as the session lives. The session's task says when it sends nothing to any of them (`while_away`).
"""

from collections.abc import Awaitable, Iterator
from typing import TypeVar

import trio

from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.execution.connections import Connections

KEPT_PART = 0.4
"""Of the time after which a server would end a connection: when it is told of the session."""
MAX_SECONDS = 3600.0

_Result = TypeVar("_Result")


class Keepalive:
    """Keeps the connections of one session."""

    def __init__(self, connections: Connections) -> None:
        self._connections = connections
        self._away = False
        self._in_use: BackendConnection | None = None
        self._ended: trio.Event | None = None
        """Set once what is being sent is sent."""

    async def while_away(
        self, waiting: Awaitable[_Result], in_use: BackendConnection | None = None
    ) -> _Result:
        """Wait for something that sends nothing to the servers, but perhaps on this connection."""
        self._away, self._in_use = True, in_use
        try:
            return await waiting
        finally:
            self._away, self._in_use = False, None
            if self._ended is not None:
                await self._ended.wait()

    def due(self, now: float) -> float:
        """When a server is to be told next, by the monotonic clock."""
        times = [connection.used + _longest_silence(connection) for connection in self._kept()]
        return min(times, default=now + MAX_SECONDS)

    def _kept(self) -> Iterator[BackendConnection]:
        for connection in (self._connections.writer, self._connections.reader):
            if connection is None or connection.closed:
                continue
            least, most = connection.timeouts.limits(in_transaction=connection.in_transaction)
            # Where only the server knows how long its transaction may be idle, it must count undisturbed.
            if least == most:
                yield connection

    async def tell(self, now: float) -> None:
        """Tell the servers that are due, if the session's task sends them nothing now."""
        if not self._away or self._ended is not None:
            return
        due = [
            connection
            for connection in self._kept()
            # What runs something is not idle; it may be waiting for a file as well.
            if connection is not self._in_use
            and connection.tracker.done
            and now - connection.used >= _longest_silence(connection)
        ]
        ended = self._ended = trio.Event()
        try:
            for connection in due:
                await connection.keep()
        finally:
            self._ended = None
            ended.set()


def _longest_silence(connection: BackendConnection) -> float:
    return KEPT_PART * connection.timeouts.limits(in_transaction=connection.in_transaction)[0]
