"""A promotion kills the sessions whose locks keep the server from becoming primary.

On a follower a backup disturbs nobody, and may hold its lock for hours. But a server that is chosen as
primary must apply the rest of the log and write rows of its own, so all clients would wait for that backup.
The backup fails instead, and can be repeated on another follower. While the server still catches up, another
member may take writes first, so a backup is ended only if the server waits for it.
"""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager

import trio

from wolfscale.common import logs
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.lock_waits import LockHolder, backups, is_backup_awaited, lock_holders

log = logs.logger("wolfscale.replication.obstacles")

POLL_SECONDS = 0.25
"""The node polls this often for blocking sessions, and kills any that it finds twice in a row."""


@asynccontextmanager
async def ending_obstacles(
    database: Database, has_caught_up: Callable[[], bool] = lambda: True
) -> AsyncIterator[None]:
    """Kill the sessions whose locks block a promotion, for as long as the context lasts.

    Args:
        database: the elected member's server.
        has_caught_up: returns whether the server has applied the whole log.

    Raises:
        ServerError, ConnectionLost: the server refused a query or is gone; raised in an exception group.
    """
    async with trio.open_nursery() as nursery:
        nursery.start_soon(_end_obstacles, database, has_caught_up)
        yield
        nursery.cancel_scope.cancel()


async def _end_obstacles(database: Database, has_caught_up: Callable[[], bool]) -> None:
    before: set[int] = set()
    while True:
        await trio.sleep(POLL_SECONDS)
        found = await _obstacles(database, has_caught_up=has_caught_up())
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


async def _obstacles(database: Database, *, has_caught_up: bool) -> list[LockHolder]:
    applier = await database.replica.applier_connection_id()
    in_its_way = await lock_holders(database.query, applier) if applier else None
    clients = [holder for holder in in_its_way or () if holder.user != database.account.user]
    # Clones and `wolfscale backup` use the node's account; the node's own sessions take no such locks.
    found = await backups(database.query)
    if found and not (has_caught_up or await is_backup_awaited(database.query, database.account.user)):
        found = [holder for holder in found if holder in (in_its_way or ())]
    return list(dict.fromkeys([*clients, *found, *await database.binlog_server_lock.awaited_holders()]))
