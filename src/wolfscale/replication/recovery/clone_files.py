"""These functions build a clone in its own directory, read its position, and swap it for the old data."""

import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import trio

from wolfscale.host.children import Owner
from wolfscale.replication.log.gtid_position import parse_position
from wolfscale.replication.mariadb.data_files import (
    LOG_TABLES,
    has_log_table,
    has_logged_rows,
    is_data,
    log_table_files,
    move_entries,
    other_directories,
    remove_data,
)
from wolfscale.replication.mariadb.directory_sync import SCHEMA_OPTIONS, make_asynchronous
from wolfscale.replication.mariadb.filesystem import give_tree, remove_entry, sync_file_system_now
from wolfscale.replication.mariadb.schema import INSTALLED_SCHEMAS, SCHEMA
from wolfscale.replication.mariadb.server.data_directory import run_statements
from wolfscale.replication.server_errors import CloneFailed, DataDirectoryUnusable

CLONE_DIRECTORY = "#wolfscale-clone"
"""A clone is built inside the data directory, which may be a mount point, to stay on its file system."""

ASIDE = ".before-wolfscale"
"""The data that a server had before it joined is moved to a directory with this suffix."""
_EMPTY_SCHEMA = "test"
"""An installation may create this database; it is ignored while it holds only its options file."""
BACKUP_OPTIONS = "backup-my.cnf"
"""mariadb-backup writes the options that a server needs to read a backup into this file."""
_BACKUP_ONLY = (BACKUP_OPTIONS, "xtrabackup_*", "mariadb_backup_*")
_BINLOG_INFO = ("xtrabackup_binlog_info", "mariadb_backup_binlog_info")


@contextmanager
def private_options_file(user: str, owner: Owner | None) -> Iterator[tuple[Path, Path]]:
    """Yield the paths of an options file and a socket for mariadb-backup, in a private directory.

    Raises:
        OSError: the files cannot be written.
    """
    directory = Path(tempfile.mkdtemp(prefix="wolfscale-backup-"))
    try:
        options, socket = directory / "options.cnf", directory / "server.sock"
        options.touch(mode=0o600)
        options.write_text(
            "[mariadb-backup]\n"
            f"user={_quoted(user)}\n"
            # `backup_stages` offers no TLS on that socket, and newer programs would ask for it.
            f"socket={_quoted(str(socket))}\nloose-skip-ssl\n"
        )
        if owner is not None:
            for path in (directory, options):
                os.chown(path, owner.uid, owner.gid)
        yield options, socket
    finally:
        shutil.rmtree(directory, ignore_errors=True)


def _quoted(value: str) -> str:
    escaped = value.replace("\\", "\\\\").replace('"', '\\"')
    return f'"{escaped}"'


def discard(target: Path) -> None:
    """Remove a leftover clone directory, which a server would take for a schema. This call blocks.

    Raises:
        OSError: the directory cannot be removed.
    """
    if target.exists():
        shutil.rmtree(target)


def begin(target: Path) -> None:
    """Create the empty directory for a clone, and the data directory around it. This call blocks.

    Raises:
        OSError: a directory cannot be created.
    """
    discard(target)
    target.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    target.mkdir(mode=0o700)
    make_asynchronous(target)


def position_in_backup(target: Path) -> str:
    """Return the GTID at which a primary was cloned, from the third field of the binlog info file.

    Raises:
        CloneFailed: the file is missing or has no GTID.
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
        "the donor was the primary, but its clone has no GTID position: check whether its binary log was "
        "switched off"
    )


async def forget_donors_logs(directory: Path, target: Path, program: Path, owner: Owner | None) -> None:
    """Empty each log table of a finished clone for which the data directory has none of its own.

    A server truncates the table, since its engine may have been changed. That server gets only the table's
    files: the first boot on the clone's InnoDB data is the recovery's.

    Raises:
        CloneFailed: the table cannot be truncated.
        OSError: a file cannot be moved.
    """
    scratch = target / "#log-table"

    def take_out(table: str) -> bool:
        if has_log_table(directory, table) or not has_logged_rows(target, table):
            return False
        (scratch / "mysql").mkdir(parents=True)
        for path in log_table_files(target, table):
            path.rename(scratch / "mysql" / path.name)
        if owner is not None:
            os.chown(directory, owner.uid, owner.gid)  # `begin` may have created it
            give_tree(scratch, owner.uid, owner.gid)
        return True

    def put_back() -> None:
        move_entries(scratch / "mysql", target / "mysql")
        discard(scratch)
        sync_file_system_now(target)

    options = ("--skip-innodb", "--default-storage-engine=MyISAM", f"--tmpdir={scratch}")
    for table in LOG_TABLES:
        if await trio.to_thread.run_sync(take_out, table):
            try:
                statements = [f"TRUNCATE mysql.{table};"]
                await run_statements(scratch, statements, program=program, options=options, owner=owner)
            except DataDirectoryUnusable as error:
                raise CloneFailed(
                    f"the copy of the donor's mysql.{table} cannot be emptied: {error}"
                ) from error
            await trio.to_thread.run_sync(put_back)


def finish(target: Path, owner: Owner | None) -> None:
    """Turn an unpacked and prepared clone into a data directory, and sync it to disk."""
    for pattern in _BACKUP_ONLY:
        for path in target.glob(pattern):
            remove_entry(path)
    if owner is not None:
        give_tree(target, owner.uid, owner.gid)
    sync_file_system_now(target)


def databases_in(directory: Path) -> list[str]:
    """Return the databases in a data directory that a new server does not have. This call blocks.

    Raises:
        OSError: the directory cannot be read.
    """
    found = (path for path in directory.iterdir() if path.is_dir() and path.name[0] not in "#.")
    names = {path.name for path in found if is_data(path)}
    if _EMPTY_SCHEMA in names and not set(os.listdir(directory / _EMPTY_SCHEMA)) - {SCHEMA_OPTIONS}:
        names.remove(_EMPTY_SCHEMA)
    return sorted(names - INSTALLED_SCHEMAS)


def move_aside(directory: Path) -> Path:
    """Rename a data directory, and create one without data with the same owner and mode. This call blocks.

    The directories that hold no data are moved to the new one, since the server's options may name them.

    Returns:
        The new path of the data.

    Raises:
        OSError: the directory cannot be renamed, as when it is a mount point or the new name is taken.
    """
    aside = directory.with_name(f"{directory.name}{ASIDE}")
    status = directory.stat()
    directory.rename(aside)
    directory.mkdir()
    os.chown(directory, status.st_uid, status.st_gid)
    directory.chmod(status.st_mode & 0o7777)
    for name in other_directories(aside):
        with suppress(OSError):  # a mount point stays with the old data
            (aside / name).rename(directory / name)
    return aside


def set_aside(directory: Path) -> Path | None:
    """Move a data directory aside if its databases never belonged to a cluster; return its new path.

    A machine that joins with its own server may hold the only copy of those databases. An empty directory
    takes the old one's place for the clone. This call blocks.

    Raises:
        CloneFailed: the directory cannot be moved; nothing was changed.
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
            f"{directory} holds databases that are not the cluster's ({', '.join(own)}), and cannot be "
            f"moved to {directory}{ASIDE} to make room for a clone of the cluster's data "
            f"({error.strerror}): save what is needed of them, and empty the directory"
        ) from error


def empty(directory: Path, target: Path) -> None:
    """Remove the data that a complete clone replaces, and leave the operator's logs. This call blocks.

    The directory itself stays, since it may be a mount point.
    """
    make_asynchronous(directory)
    remove_data(directory, target)
    sync_file_system_now(directory)


def move_in(directory: Path, target: Path, owner: Owner | None) -> None:
    """Move the clone's remaining files into the data directory. This call blocks."""
    if target.exists():
        move_entries(target, directory)
    if owner is not None:
        os.chown(directory, owner.uid, owner.gid)
    sync_file_system_now(directory)
