"""These functions estimate the size of a clone, and check that a disk has room for it. They all block."""

import os
import shutil
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from wolfscale.replication.server_errors import CloneFailed

RESERVE_BYTES = 32 << 20
"""A clone leaves this much free, since the node's log may be on the same disk."""
_SYSTEM_FILES = ("ibdata", "undo", "aria_log")
"""Outside the databases' directories, these are the only large files that mariadb-backup copies."""
_BLOCK_BYTES = 512


@dataclass(frozen=True, slots=True, kw_only=True)
class DataSize:
    """A server's data has these sizes, without its binlog, redo log and temporary files.

    Attributes:
        total_bytes: the sum of the files' lengths.
        disk_bytes: their disk space, which is less with page compression or a compressing file system.
    """

    total_bytes: int
    disk_bytes: int


def measure_data(directory: Path) -> DataSize:
    """Return the size of the files that a clone of a data directory has, skipping any that cannot be read."""
    total = disk = 0
    for parent, directories, files in os.walk(directory, followlinks=True):
        is_top = parent == str(directory)
        directories[:] = [name for name in directories if is_top and name[0] not in "#."]
        for name in files:
            if not is_top or name.startswith(_SYSTEM_FILES):
                with suppress(OSError):
                    status = Path(parent, name).stat()
                    total += status.st_size
                    disk += min(status.st_size, status.st_blocks * _BLOCK_BYTES)
    return DataSize(total_bytes=total, disk_bytes=disk)


def missing_bytes(directory: Path, disk_bytes: int) -> int:
    """Return the space that a directory's file system lacks for a clone of this size, or 0 if it has room.

    Raises:
        OSError: the directory does not exist.
    """
    return max(0, disk_bytes + RESERVE_BYTES - shutil.disk_usage(directory).free)


def require_room(directory: Path, disk_bytes: int = 0) -> None:
    """Check that a directory's file system has room for this many more bytes of a clone.

    Raises:
        CloneFailed: the file system lacks space.
        OSError: the directory does not exist.
    """
    if missing := missing_bytes(directory, disk_bytes):
        amount = f"{(missing >> 20) + 1} MiB more" if disk_bytes else "more space"
        raise CloneFailed(f"the disk of {directory} has no room for a clone: free {amount}, or enlarge it")
