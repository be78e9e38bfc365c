"""These functions sync files and directories reliably, and write small files atomically.

A sync that returns is not enough. While ext4 shuts a file system down (its journal is aborted, because the
disk fails or by `FS_IOC_SHUTDOWN`), an fsync that waits for the journal can find the aborted transaction
finished and return 0: `jbd2_complete_transaction` sees that nothing is working on it any more. In a test on
Linux 6.18, 120 file systems died under a thread that appends and syncs, and three of them lost an append
whose fdatasync had returned. The file system refuses every *later* request, so one more system call reveals
the failure.
"""

import os
import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path


def sync_file(descriptor: int) -> None:
    """Wait until the content and the length of a file are on disk.

    Args:
        descriptor: the descriptor of a file that is open for writing.

    Raises:
        OSError: the sync failed, so the file's state on disk is unknown.
    """
    os.fdatasync(descriptor)
    # This writes nothing, but a file system that has been shut down refuses it.
    os.write(descriptor, b"")


def sync_directory(path: Path) -> None:
    """Wait until the entries of a directory are on disk.

    Raises:
        OSError: the sync failed, so the directory's state on disk is unknown.
    """
    descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        os.fsync(descriptor)
        # A directory cannot be written to, so a second fsync detects a file system that was shut down.
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def replace_file(path: Path, data: bytes, *, mode: int) -> None:
    """Replace a small file atomically, so that a power cut leaves the whole old or the whole new content.

    Args:
        path: the file, which only one process may write at a time; a missing directory is created.
        data: all of the new content.
        mode: the file's permissions, whatever the process's umask.

    Raises:
        OSError: the write failed, and the file may have the old or the new content.
    """
    with _draft(path.with_name(f".{path.name}.new"), data, mode) as draft:
        draft.replace(path)
    sync_directory(path.parent)


def create_file(path: Path, data: bytes, *, mode: int) -> None:
    """Create a small file atomically and never replace it; if several processes try, the first one wins.

    Raises:
        FileExistsError: the file already exists.
        OSError: the write failed, so the file's state on disk is unknown.
    """
    with _draft(path.with_name(f".{path.name}.{secrets.token_hex(4)}"), data, mode) as draft:
        os.link(draft, path)
    sync_directory(path.parent)


@contextmanager
def _draft(draft: Path, data: bytes, mode: int) -> Iterator[Path]:
    """Write and sync the content to a temporary file, whose name is removed after the `with` block."""
    draft.parent.mkdir(parents=True, exist_ok=True)
    # A process that died may have left the temporary file behind.
    draft.unlink(missing_ok=True)
    descriptor = os.open(draft, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, mode)
    try:
        with os.fdopen(descriptor, "wb") as file:
            os.fchmod(descriptor, mode)
            file.write(data)
            file.flush()
            sync_file(descriptor)
        yield draft
    finally:
        draft.unlink(missing_ok=True)
