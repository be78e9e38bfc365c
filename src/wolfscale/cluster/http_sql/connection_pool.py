"""The HTTP API reuses a few pooled connections, each valid for one epoch only, such as a Raft term."""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from functools import partial
from typing import NamedTuple

import trio

from wolfscale.api.errors import ApiError
from wolfscale.mysql.client import Connection
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.mysql.session_reset import begin_first_session, begin_next_session, end_session
from wolfscale.replication.mariadb.server.process import Account


class _Opened(NamedTuple):
    epoch: int
    password: str


class Pool:
    """A pool holds a limited number of MariaDB connections and reuses the most recently used one first.

    Any number of tasks in one event loop may share a pool. A request takes a `slot`, obtains a connection
    with `get`, and holds the connection inside `using`.

    Args:
        open_connection: the function that opens a connection for an epoch, and logs in to an account.
        account: the one account that all connections log in to.
        size: the maximum number of connections.
    """

    def __init__(
        self, open_connection: Callable[[int, Account], Awaitable[Connection]], account: Account, *, size: int
    ) -> None:
        self._account = account
        self._open = open_connection
        self._slots = trio.Semaphore(size)
        self._idle: list[Connection] = []
        self._opened: dict[Connection, _Opened] = {}

    @asynccontextmanager
    async def slot(self, until: float) -> AsyncIterator[bool]:
        """Reserve a slot in the pool; yield False if no slot became free before the deadline."""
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
        """Return a connection with a clean session, in which the `setup` statement has been executed.

        Raises:
            ServerError: the server refused the login, the statement or the database.
            ConnectionLost, RemoteProtocolError, OSError: the server cannot be reached.
        """
        user = self._account.user
        while self._idle:
            connection = self._idle.pop()
            try:
                opened = self._opened[connection]
                if opened.epoch != epoch:
                    await self._drop(connection)
                elif await begin_next_session(
                    connection, setup, database, user=user, password=opened.password
                ):
                    return connection
            except ConnectionLost, RemoteProtocolError:
                continue  # the connection broke while it was idle
            except ServerError:
                break  # a new connection reports the error, and the other pooled ones are kept
            finally:
                self._forget_if_closed(connection)
        connection = await self._account.log_in(partial(self._open_as, epoch))
        try:
            await begin_first_session(connection, setup, database)
        finally:
            self._forget_if_closed(connection)
        return connection

    async def _open_as(self, epoch: int, account: Account) -> Connection:
        connection = await self._open(epoch, account)
        self._opened[connection] = _Opened(epoch, account.password)
        return connection

    def _forget_if_closed(self, connection: Connection) -> None:
        if connection.closed:
            self._opened.pop(connection, None)

    def epoch_of(self, connection: Connection) -> int:
        """Return the epoch in which a connection was opened."""
        return self._opened[connection].epoch

    @asynccontextmanager
    async def using(self, connection: Connection) -> AsyncIterator[None]:
        """Lend out a connection, then reset and pool it; close it instead after an unexpected error."""
        kept = False
        try:
            yield
            kept = True
        except ApiError, ServerError:
            kept = True
            raise
        finally:
            # The next session would log in within one round trip.
            kept = kept and not connection.had_login_dialogue
            if kept:
                # The statements may have been committed, which must be reported even if the reset fails.
                with suppress(ConnectionLost), trio.move_on_after(1, shield=True):
                    await end_session(connection)
            if kept and not connection.closed:
                self._idle.append(connection)
            else:
                await self._drop(connection)

    async def keep_only(self, epoch: int, *, idle: bool) -> None:
        """Abort the connections of other epochs, even those in use, and all idle ones unless `idle` is true.

        A task that waits for a response on an aborted connection gets `ConnectionLost`.
        """
        for connection, opened in list(self._opened.items()):
            if opened.epoch != epoch or (not idle and connection in self._idle):
                await connection.aclose_forcefully()

    async def close(self) -> None:
        """Abort all connections of the pool, even if the calling task is cancelled."""
        for connection in list(self._opened):
            await connection.aclose_forcefully()

    async def _drop(self, connection: Connection) -> None:
        self._opened.pop(connection, None)
        with trio.CancelScope(shield=True), trio.move_on_after(1):
            await connection.aclose()
