"""Files wait for their upload in a directory beside the node's log, which must never fill that disk."""

import errno
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

SPOOL: Final = "backup"
"""The directory has this name within the node's data directory."""
RESERVE_BYTES: Final = 256 << 20


def require_room(directory: Path, size: int = 0) -> None:
    """Check that a directory's disk has more than the reserve left, beside room for so many bytes.

    Raises:
        OSError: it does not.
    """
    if shutil.disk_usage(directory).free < (needed := RESERVE_BYTES + size):
        words = f"less than {needed >> 20} MiB are free for the files that wait for their upload"
        raise OSError(errno.ENOSPC, words, str(directory.parent))


@contextmanager
def emptied(spool: Path) -> Iterator[Path]:
    """Make the spool anew, without what a killed process has left, and remove it after the block."""
    shutil.rmtree(spool, ignore_errors=True)
    spool.mkdir(mode=0o700, exist_ok=True)
    try:
        yield spool
    finally:
        shutil.rmtree(spool, ignore_errors=True)


@contextmanager
def scratch_directory(spool: Path) -> Iterator[Path]:
    """Make a directory in the spool, which is removed with its files after the block."""
    with tempfile.TemporaryDirectory(dir=spool, ignore_cleanup_errors=True) as directory:
        yield Path(directory)
