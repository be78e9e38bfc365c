"""The log accesses files through these protocols, so that tests can substitute a faulty disk.

The log relies only on these guarantees:

* `read_at` sees the effect of `write_at` and `truncate` at once. The changes reach the disk later, in any
  order and possibly in part. When `sync` returns, all earlier writes to the file are on disk.
* `create`, `rename` and `remove` change the directory at once, and the disk at some later time, in any order,
  until `sync_directory` returns. A rename is never half done.
* `sync` of a file does not make its name durable.
"""

import fcntl
import os
from pathlib import Path
from typing import Protocol

from wolfscale.host import durability


class File(Protocol):
    """An open file allows reads concurrently with a write, but only one write at a time."""

    def read_at(self, offset: int, size: int) -> bytes:
        """Read `size` bytes at `offset`; the result is shorter only at the end of the file."""
        ...

    def write_at(self, offset: int, data: bytes) -> None:
        """Write all of `data` at `offset`; after an OSError, any part of it may have been written."""
        ...

    def write_zeros(self, offset: int, size: int) -> None:
        """Write `size` zeros at `offset` to reserve space for later writes; failures are as in `write_at`."""
        ...

    def size(self) -> int:
        """Return the file's length in bytes."""
        ...

    def truncate(self, size: int) -> None:
        """Truncate the file to `size` bytes, or extend it with zeros."""
        ...

    def sync(self) -> None:
        """Wait until the file's content and length are on disk (fdatasync)."""
        ...

    def lock(self) -> bool:
        """Lock the file until it is closed; return False if another process holds the lock."""
        ...

    def close(self) -> None:
        """Close the file."""
        ...


class Files(Protocol):
    """A file system provides the directory operations that the log needs, and opens its files."""

    def make_directory(self, path: Path) -> None:
        """Create the directory and its parents durably, unless they already exist."""
        ...

    def list(self, directory: Path) -> list[str]:
        """Return the sorted names in a directory, or an empty list if the directory does not exist."""
        ...

    def create(self, path: Path) -> File:
        """Create a file for reading and writing; raise FileExistsError if it exists."""
        ...

    def open(self, path: Path, *, writable: bool = False) -> File:
        """Open an existing file; raise FileNotFoundError if it does not exist."""
        ...

    def rename(self, source: Path, target: Path) -> None:
        """Rename `source` to `target`, replacing the target atomically."""
        ...

    def remove(self, path: Path) -> None:
        """Unlink a file; descriptors that are already open can still read it."""
        ...

    def sync_directory(self, directory: Path) -> None:
        """Wait until the directory's entries are on disk."""
        ...


class OsFile:
    """This class implements `File` with a file descriptor of the operating system."""

    __slots__ = ("_descriptor",)

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor

    def read_at(self, offset: int, size: int) -> bytes:
        """Read `size` bytes at `offset`, continuing after short reads until the end of the file."""
        data = os.pread(self._descriptor, size, offset)
        if len(data) == size or not data:
            return data
        parts = [data]
        while data and size > len(data):
            offset += len(data)
            size -= len(data)
            data = os.pread(self._descriptor, size, offset)
            parts.append(data)
        return b"".join(parts)

    def write_at(self, offset: int, data: bytes) -> None:
        """Write all of `data` at `offset`, continuing after short writes."""
        written = os.pwrite(self._descriptor, data, offset)
        while written < len(data):
            written += os.pwrite(self._descriptor, memoryview(data)[written:], offset + written)

    def write_zeros(self, offset: int, size: int) -> None:
        """Write real zeros, since merely allocated blocks would need the journal at their first write."""
        self.write_at(offset, bytes(size))

    def size(self) -> int:
        """Return the file's length in bytes."""
        return os.fstat(self._descriptor).st_size

    def truncate(self, size: int) -> None:
        """Truncate the file to `size` bytes, or extend it with zeros."""
        os.ftruncate(self._descriptor, size)

    def sync(self) -> None:
        """Wait until the file's content and length are on disk."""
        durability.sync_file(self._descriptor)

    def lock(self) -> bool:
        """Take an exclusive flock on the file; return False if another process holds it."""
        try:
            fcntl.flock(self._descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return False
        return True

    def close(self) -> None:
        """Close the file descriptor."""
        os.close(self._descriptor)


class OsFiles:
    """This class implements `Files` with system calls; only their owner can read the new files."""

    def make_directory(self, path: Path) -> None:
        """Create the directory and its missing parents, and sync the parent of each."""
        missing = [path]
        while not missing[-1].exists():
            missing.append(missing[-1].parent)
        path.mkdir(mode=0o700, parents=True, exist_ok=True)
        for parent in missing[1:]:
            self.sync_directory(parent)

    def list(self, directory: Path) -> list[str]:
        """Return the sorted names in a directory, or an empty list if the directory does not exist."""
        try:
            return sorted(os.listdir(directory))
        except FileNotFoundError:
            return []

    def create(self, path: Path) -> File:
        """Create a file with mode 0600; raise FileExistsError if it exists."""
        return OsFile(os.open(path, os.O_RDWR | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600))

    def open(self, path: Path, *, writable: bool = False) -> File:
        """Open an existing file, read-only unless `writable` is set."""
        flags = (os.O_RDWR if writable else os.O_RDONLY) | os.O_CLOEXEC
        try:
            # To update the access time, even a read from the page cache waits for the file system's journal.
            return OsFile(os.open(path, flags | os.O_NOATIME))
        except PermissionError:  # only a file's owner may use that flag
            return OsFile(os.open(path, flags))

    def rename(self, source: Path, target: Path) -> None:
        """Rename `source` to `target`, replacing the target atomically."""
        os.rename(source, target)

    def remove(self, path: Path) -> None:
        """Unlink the file at `path`."""
        os.unlink(path)

    def sync_directory(self, directory: Path) -> None:
        """Wait until the directory's entries are on disk."""
        durability.sync_directory(directory)


def read_file(files: Files, path: Path) -> bytes:
    """Return the whole content of a small file.

    Raises:
        FileNotFoundError: the file does not exist.
    """
    file = files.open(path)
    try:
        return file.read_at(0, file.size())
    finally:
        file.close()
