"""The files of a clone: where it is built, its position, and how it takes the old data's place."""

import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from wolfscale.host.durability import sync_directory
from wolfscale.replication.log.gtid_position import parse_position
from wolfscale.replication.mariadb.children import Owner
from wolfscale.replication.mariadb.filesystem import give_tree, remove_entry, sync_file_system_now
from wolfscale.replication.mariadb.process import Account
from wolfscale.replication.mariadb.schema import SCHEMA
from wolfscale.replication.server_errors import CloneFailed

CLONE_DIRECTORY = "#wolfscale-clone"
"""Inside the data directory, so that it is on the same file system even where that is a mount of its own."""

ASIDE = ".before-wolfscale"
"""What the directory's name ends with that gets the data of a server that had some before it joined."""
_SYSTEM_SCHEMAS = frozenset({"mysql", "performance_schema", "sys", "lost+found"})
_EMPTY_SCHEMA = "test"
"""An installation may make it. Nobody misses it as long as nothing is in it but its options."""
_SCHEMA_OPTIONS = "db.opt"
BACKUP_OPTIONS = "backup-my.cnf"
"""What mariadb-backup writes into a copy: the options that its server needs to read it."""
_BACKUP_ONLY = (BACKUP_OPTIONS, "xtrabackup_*", "mariadb_backup_*")
_BINLOG_INFO = ("xtrabackup_binlog_info", "mariadb_backup_binlog_info")


@contextmanager
def private_options_file(account: Account, owner: Owner | None) -> Iterator[tuple[Path, Path, Path]]:
    """Give an options file for mariadb-backup, a file for its errors and a place for the socket that it uses.

    They are in a directory of their own. The password stands in the file, since other users see arguments.

    Raises:
        OSError: the files cannot be written.
    """
    directory = Path(tempfile.mkdtemp(prefix="wolfscale-backup-"))
    try:
        options, errors, socket = directory / "options.cnf", directory / "errors", directory / "server.sock"
        options.touch(mode=0o600)
        options.write_text(
            "[mariadb-backup]\n"
            f"user={_quoted(account.user)}\npassword={_quoted(account.password)}\n"
            # `backup_stages` offers no TLS there, and newer programs would ask for it.
            f"socket={_quoted(str(socket))}\nloose-skip-ssl\n"
        )
        errors.touch(mode=0o600)
        if owner is not None:
            for path in (directory, options):
                os.chown(path, owner.uid, owner.gid)
        yield options, errors, socket
    finally:
        shutil.rmtree(directory, ignore_errors=True)


def _quoted(value: str) -> str:
    escaped = value.replace("\\", "\\\\").replace('"', '\\"')
    return f'"{escaped}"'


def discard(target: Path) -> None:
    """Remove what an attempt left behind: a server would take the directory for a schema. Blocks.

    Raises:
        OSError: it cannot be removed.
    """
    if target.exists():
        shutil.rmtree(target)


def begin(target: Path) -> None:
    """Make the empty directory that a clone is unpacked into, and the data directory around it. Blocks.

    Raises:
        OSError: it cannot be made.
    """
    discard(target)
    target.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    target.mkdir(mode=0o700)


def position_in_backup(target: Path) -> str:
    """Return the GTID at which a primary's data was copied: the third field of the binlog info.

    Raises:
        CloneFailed: the file is missing or says nothing of the kind.
    """
    for name in _BINLOG_INFO:
        path = target / name
        if path.exists():
            fields = path.read_text().split()
            position = parse_position(fields[2] if len(fields) > 2 else "")
            if position is None:
                break
            return str(position)
    raise CloneFailed(
        "the donor was primary but its copy does not say at which GTID: was its binlog switched off?"
    )


def finish(target: Path, owner: Owner | None) -> None:
    """Make an unpacked and prepared copy a data directory, on the disk."""
    for pattern in _BACKUP_ONLY:
        for path in target.glob(pattern):
            remove_entry(path)
    if owner is not None:
        give_tree(target, owner.uid, owner.gid)
    sync_file_system_now(target)


def databases_in(directory: Path) -> list[str]:
    """Return the databases in a data directory that a new server does not have. Blocks.

    Raises:
        OSError: it cannot be read.
    """
    names = {path.name for path in directory.iterdir() if path.is_dir() and path.name[0] not in "#."}
    if _EMPTY_SCHEMA in names and not set(os.listdir(directory / _EMPTY_SCHEMA)) - {_SCHEMA_OPTIONS}:
        names.remove(_EMPTY_SCHEMA)
    return sorted(names - _SYSTEM_SCHEMAS)


def move_aside(directory: Path) -> Path:
    """Give a data directory another name, and make an empty one of the same owner and rights. Blocks.

    Returns:
        Where the data is now.

    Raises:
        OSError: it cannot be moved, as where it is a mount point, or something is at the other place.
    """
    aside = directory.with_name(f"{directory.name}{ASIDE}")
    status = directory.stat()
    directory.rename(aside)
    directory.mkdir()
    os.chown(directory, status.st_uid, status.st_gid)
    directory.chmod(status.st_mode & 0o7777)
    return aside


def set_aside(directory: Path) -> Path | None:
    """Move a data directory whose databases never were a cluster's out of a copy's way; return where to.

    A machine that joins with a server of its own may have the only copy of what is in it. A new directory
    takes its place. Blocks.

    Raises:
        CloneFailed: it cannot be moved; nothing was changed.
    """
    if not (directory / "mysql").is_dir() or (directory / SCHEMA).exists():
        return None
    own = databases_in(directory)
    if not own:
        return None
    try:
        return move_aside(directory)
    except OSError as error:
        raise CloneFailed(
            f"{directory} holds databases that are not the cluster's ({', '.join(own)}), and cannot "
            f"be moved to {directory}{ASIDE} to make room for a copy of the cluster's data "
            f"({error.strerror}): save what is needed of them, and empty the directory"
        ) from error


def empty(directory: Path, target: Path) -> None:
    """Remove the old data around a copy. Blocks.

    The directory itself stays, since it may be a mount point.
    """
    for path in directory.iterdir():
        if path != target:
            remove_entry(path)
    sync_file_system_now(directory)


def move_in(directory: Path, target: Path, owner: Owner | None) -> None:
    """Move the copy, or what is left of it, to where the old data was. Blocks."""
    if target.exists():
        for path in list(target.iterdir()):
            path.rename(directory / path.name)
        target.rmdir()
    if owner is not None:
        os.chown(directory, owner.uid, owner.gid)
    sync_directory(directory)
    sync_file_system_now(directory)
