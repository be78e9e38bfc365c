"""MariaDB does not sync the renames and removals of its files, so the node sees to it (MARIADB.md, 16.13)."""

import fcntl
import os
import re
import struct
import time
from contextlib import suppress
from pathlib import Path

import trio

from wolfscale.host.durability import sync_directory
from wolfscale.host.system_calls import O_PATH
from wolfscale.replication.mariadb.filesystem import CLOCK_SECONDS

SCHEMA_OPTIONS = "db.opt"

# These are FS_IOC_GETFLAGS, FS_IOC_SETFLAGS and FS_DIRSYNC_FL of linux/fs.h, on x86-64 and arm64.
_GET_FLAGS, _SET_FLAGS, _DIRSYNC = 0x80086601, 0x40086602, 0x10000
_FLAGS = struct.Struct("I4x")
_WITH_FLAG = frozenset({"ext3", "ext4", "overlay"})
"""These file systems obey the flag if they accept it, while Btrfs only stores it."""
_WITH_OPTION = frozenset({"ext3", "ext4", "xfs"})


def make_synchronous(directory: Path) -> str:
    """Have each change of a data directory's entries, and of its schemas', synced at once. This call blocks.

    Returns:
        The type of the file system if that cannot be done, and otherwise nothing.
    """
    kind = "unknown"
    with suppress(OSError):
        kind, options = _mount_of(directory)
        if kind == "tmpfs" or (kind in _WITH_OPTION and options & {"dirsync", "sync", "wsync"}):
            return ""
        if kind in _WITH_FLAG:
            for each in (directory, *_schemas(directory)):  # a new directory inherits the flag
                _set_flag(each, _DIRSYNC)
            return ""
    return kind


def make_asynchronous(directory: Path) -> None:
    """Undo `make_synchronous` where no server runs, to save a sync for each file. This call blocks."""
    with suppress(OSError):
        for each in (directory, *_schemas(directory)):
            _set_flag(each, 0)


class SchemaSync:
    """This object syncs the directories that DDL has changed.

    All commits wait meanwhile, and with `syncfs` they would also wait for the rows of unrelated tables.
    """

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._synced_at = time.time()

    async def sync(self) -> None:
        """Sync the schemas that have changed since the last call.

        Raises:
            OSError: a sync failed.
        """
        now = time.time()
        since = self._synced_at - CLOCK_SECONDS if now >= self._synced_at else 0.0
        # A disk that hangs must not keep the primary from being fenced.
        await trio.to_thread.run_sync(self._sync, since, abandon_on_cancel=True)
        self._synced_at = now

    def _sync(self, since: float) -> None:
        for each in (self._directory, *_schemas(self._directory)):
            with suppress(FileNotFoundError):
                if each.stat().st_mtime >= since:
                    sync_directory(each)
                if (each / SCHEMA_OPTIONS).stat().st_mtime >= since:
                    with (each / SCHEMA_OPTIONS).open("rb") as file:
                        os.fsync(file)


def _schemas(directory: Path) -> list[Path]:
    with os.scandir(directory) as entries:
        return [Path(each) for each in entries if each.is_dir() and re.fullmatch(r"[\w@]+", each.name)]


def _set_flag(directory: Path, value: int) -> None:
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        [flags] = _FLAGS.unpack(fcntl.ioctl(descriptor, _GET_FLAGS, _FLAGS.pack(0)))
        if flags & _DIRSYNC != value:
            fcntl.ioctl(descriptor, _SET_FLAGS, _FLAGS.pack(flags ^ _DIRSYNC))
    finally:
        os.close(descriptor)


def _mount_of(directory: Path) -> tuple[str, set[str]]:
    """Return the type and the options of a directory's file system."""
    descriptor = os.open(directory, O_PATH)
    try:
        ids = re.findall(r"mnt_id:\s*(\d+)", Path(f"/proc/self/fdinfo/{descriptor}").read_text())
    finally:
        os.close(descriptor)
    for line in Path("/proc/self/mountinfo").read_text(errors="replace").split("\n"):
        if line.partition(" ")[0] in ids:
            kind, *_, options = line.partition(" - ")[2].split(" ")
            return kind, set(options.split(","))
    return "unknown", set()
