"""The node repairs or reports data files that belong to the wrong user, as after a copy made by root."""

import os
from pathlib import Path

from wolfscale.common import logs
from wolfscale.host.children import Owner
from wolfscale.replication.mariadb.filesystem import give_tree
from wolfscale.replication.server_errors import DataDirectoryUnusable

log = logs.logger("wolfscale.replication.mariadb.data_owner")

_OF_ROOT = frozenset({"lost+found", "mariadb_upgrade_info", "mysql_upgrade_info"})
"""These entries may belong to root, since a root node runs mariadb-upgrade, which writes the info files."""


def claim_data(directory: Path, owner: Owner | None) -> None:
    """Make the server's user the owner of the data, or raise an error that asks the operator to do so.

    Otherwise the server would start without the tables that it may not open, or fail as it does on damaged
    data, which a clone would then replace.

    Args:
        directory: the data directory, which need not exist.
        owner: the server's user if the node is root; None if the server runs as the node's user.

    Raises:
        DataDirectoryUnusable: the node may not change the owner.
        OSError: the data directory cannot be read.
    """
    if not directory.exists():
        return
    if owner is not None:
        if (foreign := _foreign(directory, owner)) is not None:
            give_tree(directory, owner.uid, owner.gid)
            log.warning(
                "changed the owner of MariaDB's data files, because some belonged to another user",
                user=owner.name,
                foreign=foreign,
            )
        return
    if (closed := _closed(directory)) is not None:
        raise DataDirectoryUnusable(
            f"{closed} does not belong to this node's user, as after a copy by root. As root run `chown -R "
            f"{os.geteuid()}:{os.getegid()} {directory.parent}`; the node then continues by itself"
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
