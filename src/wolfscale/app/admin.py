"""Tools beside a node reach its MariaDB by a file in the data directory that only its owner can read."""

from pathlib import Path

import msgspec

FILE_NAME = "database-access"


class DatabaseAccess(msgspec.Struct, frozen=True, kw_only=True):
    """Tools log in to a node's MariaDB through this socket, with the node's own account."""

    socket_path: str
    user: str
    password: str


def admin_connection_info(data_dir: Path) -> tuple[str, str, str]:
    """Return the socket path, user and password of a node's account on its own MariaDB.

    Raises:
        OSError: the node has not been started yet, or its files are not readable.
    """
    access = msgspec.json.decode((data_dir / FILE_NAME).read_bytes(), type=DatabaseAccess)
    return access.socket_path, access.user, access.password
