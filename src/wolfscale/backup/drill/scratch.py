"""A restored copy has a directory of its own, and never fills the disk, which a member may share."""

import errno
import fcntl
import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

import trio

PREFIX: Final = "wolfscale-drill-"
RESERVE_BYTES: Final = 2 << 30
"""A drill leaves this much of its disk free, or a tenth of a smaller disk."""
_POLL_SECONDS: Final = 0.2


@contextmanager
def scratch_in(parent: Path) -> Iterator[Path]:
    """Yield a new directory and remove it afterwards, like those that killed drills have left.

    Raises:
        OSError: the directory cannot be made.
    """
    for left in parent.glob(f"{PREFIX}*"):
        # A directory that is still empty may be about to be locked.
        with suppress(OSError), _locked(left):
            if left.lstat().st_uid == os.geteuid() and any(left.iterdir()):
                shutil.rmtree(left)
    with tempfile.TemporaryDirectory(prefix=PREFIX, dir=parent) as name, _locked(Path(name), waits=True):
        yield Path(name).absolute()


@contextmanager
def _locked(directory: Path, *, waits: bool = False) -> Iterator[None]:
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX if waits else fcntl.LOCK_EX | fcntl.LOCK_NB)
        yield
    finally:
        os.close(descriptor)


def require_room(scratch: Path, size: int = 0) -> None:
    """Check that a directory's disk has room for so many bytes beside the reserve.

    Raises:
        OSError: it does not.
    """
    disk = shutil.disk_usage(scratch)
    if (missing := size + min(RESERVE_BYTES, disk.total // 10) - disk.free) > 0:
        amount = f"{(missing >> 20) + 1} MiB more" if size else "more room"
        raise OSError(
            errno.ENOSPC, f"the restored copy needs {amount}, or another --directory", str(scratch.parent)
        )


async def watch_room(scratch: Path) -> None:
    """Raise `OSError` as soon as a directory's disk has only the reserve left."""
    while True:
        require_room(scratch)
        await trio.sleep(_POLL_SECONDS)
