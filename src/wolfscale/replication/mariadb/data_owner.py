"""Data that belongs to another user than the one who runs the server, as after a copy that root has made."""

import os
from pathlib import Path

from wolfscale import logs
from wolfscale.replication.mariadb.children import Owner
from wolfscale.replication.mariadb.filesystem import give_tree
from wolfscale.replication.server_errors import DataDirectoryUnusable

log = logs.logger("wolfscale.replication.mariadb.data_owner")

_OF_ROOT = frozenset({"lost+found", "mariadb_upgrade_info", "mysql_upgrade_info"})
"""Where the node is root, so is mariadb-upgrade, which writes these."""


def claim_data(directory: Path, owner: Owner | None) -> None:
    """Give the data to the server's user, or say that somebody must.

    A server starts without the tables that it may not open, or fails as it does on damaged data, which a copy
    of another member's would then replace.

    Args:
        directory: the data; it need not exist.
        owner: the server's user if the node is root; None: the server runs as the node does.

    Raises:
        DataDirectoryUnusable: the node may not give it.
        OSError: the data cannot be looked at.
    """
    if not directory.exists():
        return
    if owner is not None:
        if (foreign := _foreign(directory, owner)) is not None:
            give_tree(directory, owner.uid, owner.gid)
            log.warning("gave MariaDB's data back to its user", user=owner.name, foreign=foreign)
        return
    if (closed := _closed(directory)) is not None:
        raise DataDirectoryUnusable(
            f"{closed} belongs to somebody else than this node's user, as after a copy by root. As "
            f"root run `chown -R {os.geteuid()}:{os.getegid()} {directory.parent}`; the node then goes on by "
            "itself"
        )


def _entries(directory: Path) -> list[Path]:
    found = [entry for entry in directory.iterdir() if entry.name not in _OF_ROOT]
    return [directory, *(entry for entry in found if not entry.is_symlink())]


def _foreign(directory: Path, owner: Owner) -> Path | None:
    return next(
        (path for path in _entries(directory) if path.exists() and path.stat().st_uid != owner.uid), None
    )


def _closed(directory: Path) -> Path | None:
    if not _may(directory, os.R_OK | os.W_OK | os.X_OK):
        return directory
    return next((path for path in _entries(directory) if path.exists() and not _may(path, os.W_OK)), None)


def _may(path: Path, rights: int) -> bool:
    return os.access(path, rights, effective_ids=True)
