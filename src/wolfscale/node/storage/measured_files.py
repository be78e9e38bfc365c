"""These wrappers count the bytes written to the log's segments, and time the syncs."""

import time
from pathlib import Path

from wolfscale.node.statistics import DiskStatistics
from wolfscale.wal import Files
from wolfscale.wal.files import File

SEGMENT_SUFFIX = ".wal"


class MeasuredFiles:
    """This file system measures writes and syncs of segments, and passes all other operations through."""

    def __init__(self, files: Files, statistics: DiskStatistics) -> None:
        self._files = files
        self._statistics = statistics

    def make_directory(self, path: Path) -> None:
        """Create the directory and its parents durably, unless they already exist."""
        self._files.make_directory(path)

    def list(self, directory: Path) -> list[str]:
        """Return the sorted names in a directory."""
        return self._files.list(directory)

    def create(self, path: Path) -> File:
        """Create a file, which is measured if it is a segment."""
        return self._measured(self._files.create(path), path)

    def open(self, path: Path, *, writable: bool = False) -> File:
        """Open an existing file, which is measured if it is a writable segment."""
        file = self._files.open(path, writable=writable)
        return self._measured(file, path) if writable else file

    def _measured(self, file: File, path: Path) -> File:
        return _MeasuredFile(file, self._statistics) if path.suffix == SEGMENT_SUFFIX else file

    def rename(self, source: Path, target: Path) -> None:
        """Rename `source` to `target`, replacing the target atomically."""
        self._files.rename(source, target)

    def remove(self, path: Path) -> None:
        """Unlink the file at `path`."""
        self._files.remove(path)

    def sync_directory(self, directory: Path) -> None:
        """Wait until the directory's entries are on disk."""
        self._files.sync_directory(directory)


class _MeasuredFile:
    """This wrapper measures the writes and syncs of one writable segment."""

    __slots__ = ("_file", "_statistics", "close", "lock", "read_at", "size", "truncate", "write_zeros")

    def __init__(self, file: File, statistics: DiskStatistics) -> None:
        self._file = file
        self._statistics = statistics
        self.close = file.close
        self.lock = file.lock
        self.read_at = file.read_at
        self.size = file.size
        self.truncate = file.truncate
        self.write_zeros = file.write_zeros

    def write_at(self, offset: int, data: bytes) -> None:
        """Write `data` at `offset`, and count the write and its bytes."""
        self._file.write_at(offset, data)
        self._statistics.appended_bytes += len(data)
        self._statistics.writes += 1

    def sync(self) -> None:
        """Sync the segment, and record how long the sync took."""
        started = time.perf_counter()
        self._file.sync()
        self._statistics.fsync_seconds.observe(time.perf_counter() - started)
