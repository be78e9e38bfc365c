"""How tools beside a node reach its MariaDB: a file in the data directory that only its owner reads."""

from functools import partial
from pathlib import Path

import msgspec
import trio

from wolfscale.changes import Changes
from wolfscale.host.durability import replace_file
from wolfscale.replication.mariadb.database import Database

FILE_NAME = "database-access"


class DatabaseAccess(msgspec.Struct, frozen=True, kw_only=True):
    """The node's account on its own MariaDB."""

    socket_path: str
    user: str
    password: str


def save_database_access(data_dir: Path, access: DatabaseAccess) -> None:
    """Write the file (0600)."""
    replace_file(data_dir / FILE_NAME, msgspec.json.encode(access), mode=0o600)


async def keep_database_access(data_dir: Path, database: Database, changes: Changes) -> None:
    """Write the file, and again whenever the server is found at another socket, until cancelled."""
    while True:
        account, socket = database.account, database.socket_path
        access = DatabaseAccess(socket_path=socket, user=account.user, password=account.password)
        await trio.to_thread.run_sync(save_database_access, data_dir, access)
        await changes.wait_until(partial(_has_moved, database, socket))


def _has_moved(database: Database, socket: str) -> bool:
    return database.socket_path != socket


def admin_connection_info(data_dir: Path) -> tuple[str, str, str]:
    """Return socket path, user and password of a node's account on its own MariaDB.

    Raises:
        OSError: the node has not been started yet, or its files may not be read.
    """
    access = msgspec.json.decode((data_dir / FILE_NAME).read_bytes(), type=DatabaseAccess)
    return access.socket_path, access.user, access.password
