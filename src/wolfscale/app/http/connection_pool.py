"""A few connections that are used again and again; each belongs to an epoch and ends with it."""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress

import trio

from wolfscale.api.errors import ApiError
from wolfscale.mysql.client import Connection
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.mysql.session_reset import begin_first_session, begin_next_session, end_session
from wolfscale.replication.mariadb.process import Account


class Pool:
    """Bounded, last used first. One event loop, any number of tasks.

    A request takes a `slot`, then a connection by `get`, and holds it in `using`.

    Args:
        open_connection: logs in, for an epoch.
        account: the only one that they log in to.
        size: connections at most.
    """

    def __init__(
        self, open_connection: Callable[[int], Awaitable[Connection]], account: Account, *, size: int
    ) -> None:
        self._account = account
        self._open = open_connection
        self._slots = trio.Semaphore(size)
        self._idle: list[Connection] = []
        self._epochs: dict[Connection, int] = {}

    @asynccontextmanager
    async def slot(self, until: float) -> AsyncIterator[bool]:
        """A place among the connections; false when none came free in time."""
        with trio.move_on_at(until) as scope:
            await self._slots.acquire()
        if scope.cancelled_caught:
            yield False
            return
        try:
            yield True
        finally:
            self._slots.release()

    async def get(self, epoch: int, setup: str, database: str | None) -> Connection:
        """A connection as good as new, in which a statement has been run.

        Raises:
            ServerError: the server refused the login, the statement or the database.
            ConnectionLost, RemoteProtocolError, OSError: there is no server.
        """
        user, password = self._account.user, self._account.password
        while self._idle:
            connection = self._idle.pop()
            try:
                if self._epochs[connection] != epoch:
                    await self._drop(connection)
                elif await begin_next_session(connection, setup, database, user=user, password=password):
                    return connection
            except (ConnectionLost, RemoteProtocolError):
                continue  # it had ended while nobody looked
            except ServerError:
                break  # a new connection says why, and the others stay
            finally:
                self._forget_if_closed(connection)
        connection = await self._open(epoch)
        self._epochs[connection] = epoch
        try:
            await begin_first_session(connection, setup, database)
        finally:
            self._forget_if_closed(connection)
        return connection

    def _forget_if_closed(self, connection: Connection) -> None:
        if connection.closed:
            self._epochs.pop(connection, None)

    def epoch_of(self, connection: Connection) -> int:
        """The epoch in which a connection was opened."""
        return self._epochs[connection]

    @asynccontextmanager
    async def using(self, connection: Connection) -> AsyncIterator[None]:
        """Use a connection, then reset it and keep it; not after an error that nobody answers with."""
        kept = False
        try:
            yield
            kept = True
        except (ApiError, ServerError):
            kept = True
            raise
        finally:
            if kept:
                # Its statements may have been committed, which must be reported whatever happens here.
                with suppress(ConnectionLost), trio.move_on_after(1, shield=True):
                    await end_session(connection)
            if kept and not connection.closed:
                self._idle.append(connection)
            else:
                await self._drop(connection)

    async def keep_only(self, epoch: int, *, idle: bool) -> None:
        """Break the connections of other epochs, those in use too; and idle ones unless they are wanted.

        Whoever waits for an answer on one gets `ConnectionLost`.
        """
        for connection, opened in list(self._epochs.items()):
            if opened != epoch or (not idle and connection in self._idle):
                await connection.aclose_forcefully()

    async def close(self) -> None:
        """Break everything; also when cancelled."""
        for connection in list(self._epochs):
            await connection.aclose_forcefully()

    async def _drop(self, connection: Connection) -> None:
        self._epochs.pop(connection, None)
        with trio.CancelScope(shield=True), trio.move_on_after(1):
            await connection.aclose()
