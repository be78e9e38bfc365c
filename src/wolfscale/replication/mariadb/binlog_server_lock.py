"""A backup holds back a replica's non-transactional groups with a named lock (MARIADB.md, 15.5).

The node takes the lock while it writes the marker of such groups, and a backup while it ends. It is a lock of
MariaDB, so any process can take it, it ends with its session, and a promotion can kill its holder.

STOP SLAVE would outlast a backup that is killed, roll back a large transaction, and leave the second
replication connection free to commit its ALTER.
"""

import hashlib
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager

import trio

from wolfscale.mysql.client import Connection
from wolfscale.replication.mariadb.lock_waits import LockHolder
from wolfscale.replication.mariadb.server.process import Account

_names: dict[str, str] = {}
"""This has the lock's name for each password."""


async def try_binlog_server_lock(connection: Connection, account: Account) -> bool:
    """Wait up to a second for the lock, and return whether the session has it.

    Raises:
        ServerError, ConnectionLost: the query failed.
    """
    return (await connection.query(f"SELECT GET_LOCK('{await _name(account)}', 1)")).value == "1"


class BinlogServerLock:
    """The node takes the lock through this object; query errors propagate.

    Args:
        session: lends a connection to the node's server.
        account: the node's account.
    """

    def __init__(
        self, session: Callable[[], AbstractAsyncContextManager[Connection]], account: Account
    ) -> None:
        self._session = session
        self._account = account
        self._waiters = 0

    @asynccontextmanager
    async def held(self, unless: Callable[[], Awaitable[bool]]) -> AsyncIterator[None]:
        """Hold the lock inside the context, or do without it once `unless` returns True."""
        async with self._session() as connection:
            self._waiters += 1
            try:
                while not (await try_binlog_server_lock(connection, self._account) or await unless()):
                    pass
            finally:
                self._waiters -= 1
            try:
                yield
                await connection.query("DO RELEASE_ALL_LOCKS()")
            except BaseException:
                await connection.aclose()
                raise

    async def awaited_holders(self) -> list[LockHolder]:
        """Return the session that has the lock, if the node waits for it."""
        if not self._waiters:
            return []
        name = await _name(self._account)
        async with self._session() as connection:
            # The node's own session may have just got the lock, and then none waits in the server.
            found = await connection.query(
                "SELECT id, user, host FROM information_schema.processlist "
                f"WHERE id = IS_USED_LOCK('{name}') AND EXISTS (SELECT 1 FROM information_schema.processlist "
                f"WHERE state = 'User lock' AND info LIKE '%{name}%')"
            )
        return [
            LockHolder(connection_id=int(number or 0), user=user or "", host=host or "")
            for number, user, host in found.rows
        ]


async def _name(account: Account) -> str:
    """Return a name that clients cannot guess; the hash is slow, since the process list shows it."""
    password = account.password
    if password not in _names:
        digest = await trio.to_thread.run_sync(
            hashlib.pbkdf2_hmac, "sha256", password.encode(), b"feed lock", 50_000, 16
        )
        _names[password] = "wolfscale feed " + digest.hex()
    return _names[password]
