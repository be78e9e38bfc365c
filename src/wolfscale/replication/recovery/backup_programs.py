"""This module streams a running server's files with `mariadb-backup`, and unpacks and prepares the stream."""

import contextlib
import fcntl
import os
import re
import subprocess
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import IO

import trio

from wolfscale.replication.mariadb.children import Child, Owner, run_to_end, spawn
from wolfscale.replication.mariadb.managed import find_program
from wolfscale.replication.mariadb.process import Account, excerpt
from wolfscale.replication.recovery.backup_stages import joined_stages
from wolfscale.replication.recovery.clone_files import BACKUP_OPTIONS, private_options_file
from wolfscale.replication.server_errors import CloneFailed, FileCorrupt

CHUNK_BYTES = 256 * 1024
_POSITION = re.compile(r"GTID of the last change '([^']*)'")
_CORRUPT = re.compile(r"retries\. File (.+?) seems to be corrupted")
_LOG_OVERRUN = "Was only able to copy log"
_LOG_ADVICE = (
    "\nMore was written meanwhile than InnoDB's log on this server holds. Try again while less is written, "
    "or enlarge that log: add --innodb-log-file-size=1G to [database] options, and restart the node"
)
_DDL_LOG = "ddl.log"
"""The server logs each DDL statement during a backup to this file in its data directory.

It starts the file anew for each backup, and writes one line for each statement.
"""
_RENAMED = re.compile(rb"^[^\t\n]*\tRENAME\tAria\t[^\t]*\t([^\t]*)\t([^\t]*)\t.*\n", re.MULTILINE)


@dataclass(frozen=True, slots=True, kw_only=True)
class RunningServer:
    """These values describe a running server whose files `mariadb-backup` is to copy.

    Attributes:
        socket_path: the server's unix socket.
        account: a MariaDB account that has all privileges.
        data_directory: the server's data directory.
        owner: the system user that may read the files; None for this process's own user.
        program: the server's mariadbd, beside which the backup program is looked for; with None, only the
            usual program directories are searched.
    """

    socket_path: str
    account: Account
    data_directory: Path
    owner: Owner | None
    program: Path | None = None


class _DdlLog:
    """This class follows the server's `ddl.log` during a backup, with blocking reads."""

    def __init__(self, data_directory: Path) -> None:
        self._path = data_directory / _DDL_LOG
        self._read = 0

    def check(self) -> None:
        """Check the new lines of `ddl.log` for a renamed Aria table.

        Raises:
            CloneFailed: the backup would lack rows. An Aria table that is renamed before mariadb-backup
                reaches it is copied under neither name. If it was also altered, it is copied in its old
                state.
        """
        try:
            with self._path.open("rb") as file:
                if file.seek(0, os.SEEK_END) < self._read:
                    self._read = 0
                file.seek(self._read)
                text = file.read()
        except FileNotFoundError:
            return
        self._read += text.rfind(b"\n") + 1
        if found := _RENAMED.search(text):
            name = b".".join(found.groups()).decode(errors="replace")
            raise CloneFailed(
                f"the Aria table {name} was renamed while it was copied, and mariadb-backup loses rows then: "
                "try again while no such table is renamed"
            )


async def send_files(
    server: RunningServer,
    send: Callable[[bytes], Awaitable[None]],
    *,
    on_locking: Callable[[], None] = lambda: None,
) -> str:
    """Stream a consistent backup of a running server's files as an xbstream archive.

    The server keeps working. Its commits and DDL wait only while mariadb-backup reads the position.
    Cancelling ends the program.

    Args:
        server: the server to back up.
        send: receives each chunk of the archive; an exception from it ends the backup.
        on_locking: called from another thread before the backup takes a lock for which writes wait.

    Returns:
        The GTID of the last change in the backup as the server reported it, on primaries and replicas alike;
            empty if mariadb-backup recorded none.

    Raises:
        FileCorrupt: an InnoDB file has a corrupt page.
        CloneFailed: mariadb-backup failed, or would have lost rows silently.
        ServerUnsupported: mariadb-backup is not installed.
        OSError: mariadb-backup cannot be started.
    """
    program = find_program("mariadb-backup", server.program)
    with (
        private_options_file(server.account, server.owner) as (options, errors, socket),
        joined_stages(server.socket_path, socket, server.owner, on_locking),
    ):
        with errors.open("wb") as error_file:
            child = spawn(
                [
                    str(program),
                    f"--defaults-file={options}",
                    "--backup",
                    "--stream=xbstream",
                    f"--datadir={server.data_directory}",
                    f"--target-dir={options.parent}",
                    f"--tmpdir={options.parent}",
                    f"--extra-lsndir={options.parent}",
                ],
                owner=server.owner,
                stdout=subprocess.PIPE,
                stderr=error_file,
                own_group=True,
                working_directory="/",
            )
        try:
            await _forward(child, send, _DdlLog(server.data_directory))
            code = await child.wait()
        finally:
            await child.end()
        if code != 0:
            text = await trio.to_thread.run_sync(lambda: errors.read_text(errors="replace"))
            if corrupt := _CORRUPT.search(text):
                raise FileCorrupt(server.data_directory / corrupt[1])
            advice = _LOG_ADVICE if _LOG_OVERRUN in text else ""
            raise CloneFailed(f"mariadb-backup failed (exit code {code}):\n{excerpt(text)}{advice}")
        return await trio.to_thread.run_sync(_reported_position, options.parent)


async def _forward(child: Child, send: Callable[[bytes], Awaitable[None]], ddl_log: _DdlLog) -> None:
    assert child.stdout is not None
    _enlarge(child.stdout)
    async with trio.lowlevel.FdStream(os.dup(child.stdout.fileno())) as source:
        while chunk := await source.receive_some(CHUNK_BYTES):
            # One check at the end would be too late: a waiting backup has started a new log by then.
            await trio.to_thread.run_sync(ddl_log.check)
            await send(bytes(chunk))


def _enlarge(pipe: IO[bytes]) -> None:
    """Enlarge a pipe, so that the child keeps working while this process is busy; 64 KiB fill quickly."""
    # An unprivileged user with many open pipes may be refused.
    with contextlib.suppress(OSError):
        fcntl.fcntl(pipe, fcntl.F_SETPIPE_SZ, 4 * CHUNK_BYTES)


def _reported_position(directory: Path) -> str:
    """Return the backup's GTID from `xtrabackup_info`, or `mariadb_backup_info` in later versions."""
    for path in directory.glob("*backup_info"):
        if found := _POSITION.search(path.read_text(errors="replace")):
            return found[1]
    return ""


@asynccontextmanager
async def unpacking(program: Path, target: Path) -> AsyncIterator[trio.abc.SendStream]:
    """Yield a stream that unpacks an xbstream archive; the files are complete when the block ends.

    Args:
        program: the path of mbstream.
        target: the existing directory into which the files are unpacked.

    Raises:
        CloneFailed: mbstream failed. If a send fails because mbstream has ended, the caller should raise
            `cannot_unpack`.
        OSError: mbstream cannot be started.
    """
    child = spawn(
        [str(program), "-x", "-C", str(target)],
        stdin=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
        own_group=True,
        working_directory="/",
    )
    assert child.stdin is not None
    _enlarge(child.stdin)
    try:
        async with trio.lowlevel.FdStream(os.dup(child.stdin.fileno())) as sink:
            child.stdin.close()
            yield sink
        if await child.wait() != 0:
            raise cannot_unpack(target)
    finally:
        await child.end()


def cannot_unpack(target: Path) -> CloneFailed:
    """Return the error for an mbstream process that ended early, which itself gives no useful reason."""
    return CloneFailed(f"mbstream could not unpack the data into {target}: is the disk full?")


async def prepare_copy(program: Path, target: Path) -> None:
    """Make the unpacked files of a backup consistent, so that a server can start on them.

    Args:
        program: the path of mariadb-backup.
        target: the directory that holds the files.

    Raises:
        CloneFailed: mariadb-backup failed.
        OSError: mariadb-backup cannot be started.
    """
    # mariadb-backup finds this file itself, but loads the encryption plugin only if the file is named.
    options = f"--defaults-file={target / BACKUP_OPTIONS}"
    code, output = await run_to_end(
        [str(program), options, "--prepare", "--use-memory=128M", f"--target-dir={target}"]
    )
    if code != 0:
        raise CloneFailed(f"mariadb-backup --prepare failed (exit code {code}):\n{excerpt(output)}")
