"""A promotion kills the sessions whose locks keep the server from becoming primary.

On a follower a backup disturbs nobody, and may hold its lock for hours. But a server that is chosen as
primary must apply the rest of the log and write rows of its own, so all clients would wait for that backup.
The backup fails instead, and can be repeated on another follower.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import trio

from wolfscale import logs
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.lock_waits import LockHolder, backups, lock_holders

log = logs.logger("wolfscale.replication.obstacles")

POLL_SECONDS = 0.25
"""The node polls this often for blocking sessions, and kills any that it finds twice in a row."""


@asynccontextmanager
async def ending_obstacles(database: Database) -> AsyncIterator[None]:
    """Kill the sessions whose locks block a promotion, for as long as the context lasts.

    Raises:
        ServerError, ConnectionLost: the server refused a query or is gone; raised in an exception group.
    """
    async with trio.open_nursery() as nursery:
        nursery.start_soon(_end_obstacles, database)
        yield
        nursery.cancel_scope.cancel()


async def _end_obstacles(database: Database) -> None:
    before: set[int] = set()
    while True:
        await trio.sleep(POLL_SECONDS)
        found = await _obstacles(database)
        for holder in found:
            if holder.connection_id in before:
                log.warning(
                    "ended a session whose lock kept MariaDB from becoming primary",
                    connection=holder.connection_id,
                    user=holder.user,
                    host=holder.host,
                )
                await database.sessions.kill(holder.connection_id)
        before = {holder.connection_id for holder in found}


async def _obstacles(database: Database) -> list[LockHolder]:
    applier = await database.replica.applier_connection_id()
    in_its_way = await lock_holders(database.query, applier) if applier else None
    clients = [holder for holder in in_its_way or () if holder.user != database.account.user]
    # Clones and `wolfscale backup` use the node's account; the node's own sessions take no such locks.
    return list(dict.fromkeys([*clients, *await backups(database.query)]))
