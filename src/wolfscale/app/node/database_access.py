"""The node writes the file by which tools reach its MariaDB."""

from functools import partial
from pathlib import Path

import msgspec
import trio

from wolfscale.app.admin import FILE_NAME, DatabaseAccess
from wolfscale.common.tasks.changes import Changes
from wolfscale.host.durability import replace_file
from wolfscale.replication.mariadb.database import Database


def save_database_access(data_dir: Path, access: DatabaseAccess) -> None:
    """Write the file with MariaDB's socket path and the node's credentials, with mode 0600."""
    replace_file(data_dir / FILE_NAME, msgspec.json.encode(access), mode=0o600)


async def keep_database_access(data_dir: Path, database: Database, changes: Changes) -> None:
    """Write the database access file, and rewrite it whenever MariaDB's socket moves, until cancelled."""
    while True:
        account, socket = database.account, database.socket_path
        access = DatabaseAccess(socket_path=socket, user=account.user, password=account.password)
        await trio.to_thread.run_sync(save_database_access, data_dir, access)
        await changes.wait_until(partial(_has_moved, database, socket))


def _has_moved(database: Database, socket: str) -> bool:
    return database.socket_path != socket
