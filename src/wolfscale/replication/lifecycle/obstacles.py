"""Ends the sessions whose locks keep a server from becoming primary.

On a follower a backup disturbs nobody, and may hold its lock for hours. Chosen to take the cluster's writes,
the server must apply what is left and write rows of its own: everybody would wait for that backup. It fails
instead, and can be made again on another follower.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import trio

from wolfscale import logs
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.lock_waits import LockHolder, lock_holders

log = logs.logger("wolfscale.replication.obstacles")

POLL_SECONDS = 0.25
"""Whoever is in the way at two looks in a row is ended."""
_WAITING_BACKUPS = (
    "SELECT id, user, host FROM information_schema.processlist "
    "WHERE state = 'Waiting for backup lock' AND info REGEXP '^[[:space:]]*(BACKUP|FLUSH)[[:space:]]'"
)
"""A backup that waits for another one holds up all DDL, and the change of `gtid_slave_pos`."""
_BLOCKING_BACKUPS = (
    "SELECT p.id, p.user, p.host FROM information_schema.metadata_lock_info l "
    "JOIN information_schema.processlist p ON p.id = l.thread_id "
    "WHERE l.lock_mode REGEXP '^MDL_BACKUP_(FTWRL|FLUSH|WAIT)'"
)
"""So does one that is past BACKUP STAGE START, the stage in which it copies InnoDB's files."""


@asynccontextmanager
async def ending_obstacles(database: Database) -> AsyncIterator[None]:
    """End such sessions while the context lasts.

    Raises:
        ServerError, ConnectionLost: the server refused a question, or is gone; in a group.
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
    backups = [*await _sessions(database, _WAITING_BACKUPS), *await _sessions(database, _BLOCKING_BACKUPS)]
    return list(dict.fromkeys([*clients, *backups]))


async def _sessions(database: Database, query: str) -> list[LockHolder]:
    """Return the sessions that a query finds; none where the server lacks the plugin that it asks."""
    try:
        rows = (await database.query(query)).rows
    except ServerError as error:
        if error.errno != Errno.UNKNOWN_TABLE:
            raise
        return []
    return [
        LockHolder(connection_id=int(id or 0), user=user or "", host=host or "") for id, user, host in rows
    ]
