"""These queries find the backups whose locks are in the way of DDL."""

from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.lock_waits import LockHolder

_WAITING_BACKUPS = (
    "SELECT id, user, host FROM information_schema.processlist "
    "WHERE state = 'Waiting for backup lock' AND info REGEXP '^[[:space:]]*(BACKUP|FLUSH)[[:space:]]'"
)
"""The query finds backups that wait for another backup; they block all DDL and setting `gtid_slave_pos`."""
_BLOCKING_BACKUPS = (
    "SELECT p.id, p.user, p.host FROM information_schema.metadata_lock_info l "
    "JOIN information_schema.processlist p ON p.id = l.thread_id "
    "WHERE l.lock_mode REGEXP '^MDL_BACKUP_(FTWRL|FLUSH|WAIT)'"
)
"""The query finds backups past BACKUP STAGE START, in which InnoDB's files are copied; they block DDL too."""


async def backups(database: Database) -> list[LockHolder]:
    """Return the sessions that block DDL with a backup's lock, or wait for that lock.

    Raises:
        ServerError, ConnectionLost: the server refused a query, or is gone.
    """
    return [*await _sessions(database, _WAITING_BACKUPS), *await _sessions(database, _BLOCKING_BACKUPS)]


async def _sessions(database: Database, query: str) -> list[LockHolder]:
    """Return the sessions that a query finds, or none if the server lacks the plugin that the query needs."""
    try:
        rows = (await database.query(query)).rows
    except ServerError as error:
        if error.errno != Errno.UNKNOWN_TABLE:
            raise
        return []
    return [
        LockHolder(connection_id=int(id or 0), user=user or "", host=host or "") for id, user, host in rows
    ]
