"""These helpers sync and probe file systems, explain their errors, and chown or remove directory trees."""

import contextlib
import ctypes
import errno
import os
import shutil
import tempfile
from pathlib import Path

import trio

from wolfscale.host.durability import sync_directory, sync_file
from wolfscale.host.system_calls import O_TMPFILE

_libc = ctypes.CDLL(None, use_errno=True)

CLOCK_SECONDS = 0.05
"""Files get their times from a clock that may be one tick of the kernel behind."""

_FULL_BYTES = 1 << 30
_DDL_BYTES = 1 << 20
"""DDL begins only with this much free space, which is enough for several empty tablespaces."""

_ADVICE = {
    errno.EACCES: "give it back to the node's user (chown -R); the node then continues by itself",
    errno.ENOSPC: "free some space on this file system; the node then continues by itself",
    errno.EDQUOT: "raise the quota; the node then continues by itself",
    errno.EIO: "check the disk",
    errno.EROFS: "check the disk, since its file system no longer accepts writes",
}


def describe_fault(error: OSError, directory: Path) -> str:
    """Return a message that names a file operation's error, its path, and the remedy.

    Args:
        error: the exception, which may lack a file name.
        directory: the path to name if the exception has no file name.
    """
    text = str(error) if error.filename else f"{directory}: {error}"
    advice = _ADVICE.get(error.errno or 0)
    return f"{text}: {advice}" if advice else text


async def has_room(directory: Path) -> bool:
    """Return whether so much space is free that a full disk cannot be the cause of a server's failure."""
    with contextlib.suppress(OSError):
        usage = await trio.to_thread.run_sync(shutil.disk_usage, directory, abandon_on_cancel=True)
        return usage.free > _FULL_BYTES
    return False


async def check_room_for_ddl(directory: Path) -> None:
    """Refuse DDL on a nearly full disk, where a TRUNCATE can cost all of InnoDB's data (MARIADB.md, 16.9).

    Raises:
        OSError: the disk is nearly full, or cannot be examined.
    """
    usage = await trio.to_thread.run_sync(shutil.disk_usage, directory, abandon_on_cancel=True)
    if usage.free < _DDL_BYTES:
        reason = f"{os.strerror(errno.ENOSPC)} (less than {_DDL_BYTES >> 20} MiB is free)"
        raise OSError(errno.ENOSPC, reason, str(directory))


def sync_file_system_now(path: Path) -> None:
    """Sync the whole file system that contains a path to its disk (syncfs). Blocks.

    Raises:
        OSError: the sync failed or, since Linux 5.8, an earlier background write did.
    """
    descriptor = os.open(path, os.O_RDONLY)
    try:
        if _libc.syncfs(descriptor) != 0:
            number = ctypes.get_errno()
            raise OSError(number, os.strerror(number), str(path))
    finally:
        os.close(descriptor)


async def sync_file_system(path: Path) -> None:
    """Sync the file system that contains a path, in a thread; cancellation waits for the sync.

    Raises:
        OSError: the sync failed.
    """
    await trio.to_thread.run_sync(sync_file_system_now, path)


async def write_unnamed_file(directory: Path) -> None:
    """Probe a directory's file system by writing a few bytes to an unnamed temporary file.

    The call returns only when the write has succeeded or failed: a full file system responds, but one with a
    stalled disk does not. On cancellation the waiting thread is abandoned.
    """

    def write() -> None:
        with contextlib.suppress(OSError):
            descriptor = os.open(directory, O_TMPFILE | os.O_WRONLY, 0o600)
            try:
                os.write(descriptor, b"wolfscale")
            finally:
                os.close(descriptor)

    await trio.to_thread.run_sync(write, abandon_on_cancel=True)


def replace_servers_file(target: Path, data: bytes) -> None:
    """Replace a small file in a data directory atomically, for the directory's owner. This call blocks.

    Raises:
        OSError: the file cannot be written.
    """
    # DROP DATABASE removes a file with this suffix if a crash leaves it, and would fail on any other.
    descriptor, draft = tempfile.mkstemp(suffix=".BAK", dir=target.parent)
    try:
        with open(descriptor, "wb") as file:
            if os.geteuid() == 0:
                owner = target.parent.stat()
                os.fchown(descriptor, owner.st_uid, owner.st_gid)
            os.fchmod(descriptor, 0o660)
            file.write(data)
            file.flush()
            sync_file(descriptor)
        Path(draft).replace(target)
    finally:
        Path(draft).unlink(missing_ok=True)
    sync_directory(target.parent)


def give_tree(path: Path, uid: int, gid: int) -> None:
    """Change the owner of a directory and of everything in it."""
    os.chown(path, uid, gid)
    for directory, names, files in os.walk(path):
        for name in (*names, *files):
            os.chown(Path(directory) / name, uid, gid, follow_symlinks=False)


def remove_entry(path: Path) -> None:
    """Remove a file, or a directory with all its contents."""
    if path.is_dir() and not path.is_symlink():
        shutil.rmtree(path)
    else:
        path.unlink(missing_ok=True)
