"""Keepalives stop a session's connections from timing out while the client does not use them.

MariaDB closes a connection that is idle for `wait_timeout` (in a transaction, for `idle_transaction_timeout`
and its variants), and drops its locks, transaction and temporary tables. A server sees no traffic while the
client pings the proxy, reads from the other server or waits there for a long response. So as long as the
session lives, each connection gets a command that has no response and no effect before its timeout.
Keepalives are sent only while the session's task declares that it sends nothing itself (`while_away`), so
they add no cost to a client's command.
"""

from collections.abc import Awaitable, Iterator
from contextlib import contextmanager

import trio

from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.execution.connections import Connections

KEPT_PART = 0.4
"""A keepalive is sent after this fraction of the time at which the server would close an idle connection."""
MAX_SECONDS = 3600.0


class Keepalive:
    """This class sends keepalives on the backend connections of one session."""

    def __init__(self, connections: Connections) -> None:
        self._connections = connections
        self._away = False
        self._in_use: BackendConnection | None = None
        self._ended: trio.Event | None = None
        """This event is set when the keepalives in progress have been sent, or a loan has ended."""

    async def while_away[Result](
        self, waiting: Awaitable[Result], in_use: BackendConnection | None = None
    ) -> Result:
        """Allow keepalives while awaiting an operation that sends on no connection other than `in_use`."""
        self._away, self._in_use = True, in_use
        try:
            return await waiting
        finally:
            self._away, self._in_use = False, None
            if self._ended is not None:
                await self._ended.wait()

    def can_lend(self, connection: BackendConnection) -> bool:
        """Return whether the session's task leaves a connection alone for now."""
        return self._away and self._ended is None and connection is not self._in_use

    @contextmanager
    def lent(self, connection: BackendConnection) -> Iterator[None]:
        """Let another task run commands on a connection that `can_lend`; the session's task waits for it."""
        ended = self._ended = trio.Event()
        connection.is_lent = True
        try:
            yield
        finally:
            connection.is_lent, self._ended = False, None
            ended.set()

    def due(self, now: float) -> float:
        """Return the time at which the next keepalive is due, on the monotonic clock."""
        times = [connection.used + _longest_silence(connection) for connection in self._kept()]
        return min(times, default=now + MAX_SECONDS)

    def _kept(self) -> Iterator[BackendConnection]:
        for connection in (self._connections.writer, self._connections.reader):
            if connection is None or connection.closed:
                continue
            least, most = connection.timeouts.limits(in_transaction=connection.in_transaction)
            # If only the server knows which idle transaction timeout applies, its timer must not be reset.
            if least == most:
                yield connection

    async def tell(self, now: float) -> None:
        """Send the keepalives that are due, unless the session's task may be sending something itself."""
        if not self._away or self._ended is not None:
            return
        due = [
            connection
            for connection in self._kept()
            # A connection that runs a statement is not idle, and may be waiting for a LOAD DATA file.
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
