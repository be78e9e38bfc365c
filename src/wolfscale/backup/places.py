"""These blocking functions open a backup's location: a directory, a file, or standard input or output."""

import os
import sys
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from pathlib import Path
from typing import BinaryIO, Final

from wolfscale.backup.errors import BackupNotWritten, BackupUnreadable
from wolfscale.host.durability import sync_directory, sync_file

STREAM: Final = "-"
"""This name stands for standard output or standard input in place of a path."""
FILE_NAME: Final = "data.wolfscale-backup"
"""A backup's directory holds the backup under this name, and may hold other files one day."""
_UNFINISHED: Final = f"{FILE_NAME}.unfinished"


def new(name: str) -> AbstractContextManager[BinaryIO]:
    """Open the file for a new backup, in a new directory or on standard output.

    Raises:
        BackupNotWritten: the directory is not empty, or the reader of standard output ended too early.
        OSError: the file cannot be written.
    """
    return _standard_output() if name == STREAM else _new_directory(Path(name))


@contextmanager
def _new_directory(directory: Path) -> Iterator[BinaryIO]:
    """Open a backup file in a new directory; sync it after the `with` block, or remove it after an error."""
    existed = directory.exists()
    if existed and any(directory.iterdir()):
        raise BackupNotWritten(f"{directory} is not empty: each backup needs a new directory")
    # The backup holds all accounts and all data.
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    draft = directory / _UNFINISHED
    try:
        descriptor = os.open(draft, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600)
        with os.fdopen(descriptor, "wb") as file:
            yield file
            file.flush()
            sync_file(descriptor)
        draft.rename(directory / FILE_NAME)
        sync_directory(directory)
        sync_directory(directory.parent)
    except BaseException as error:
        draft.unlink(missing_ok=True)
        if not existed:
            with suppress(OSError):
                directory.rmdir()
        if isinstance(error, OSError) and error.filename is None:
            # The error for a full disk names no path.
            raise OSError(error.errno, error.strerror, str(directory)) from error
        raise


@contextmanager
def _standard_output() -> Iterator[BinaryIO]:
    try:
        with os.fdopen(os.dup(sys.stdout.fileno()), "wb") as file:
            yield file
    except BrokenPipeError as error:
        raise BackupNotWritten(
            "the command that reads the backup from standard output ended before the backup did"
        ) from error


@contextmanager
def existing(name: str) -> Iterator[BinaryIO]:
    """Open an existing backup from its directory, its file, or standard input.

    Raises:
        BackupUnreadable: the directory holds no complete backup.
        OSError: the backup cannot be read.
    """
    if name == STREAM:
        yield sys.stdin.buffer
        return
    path = Path(name)
    if path.is_dir():
        if (path / _UNFINISHED).exists():
            raise BackupUnreadable(name, "holds a backup that is incomplete, or is still being taken")
        if not (path / FILE_NAME).exists():
            raise BackupUnreadable(name, f"holds no backup: there is no {FILE_NAME} in it")
        path /= FILE_NAME
    with path.open("rb") as file:
        yield file


def shown(name: str) -> str:
    """Return the name by which messages refer to a backup's location."""
    return "standard input" if name == STREAM else name
