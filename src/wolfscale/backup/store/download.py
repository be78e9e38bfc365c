"""These blocking functions download a backup or files of the log from a cluster's directory in a store."""

import io
import tempfile
import threading
from collections.abc import Generator, Iterator, Mapping, Sequence
from concurrent.futures import CancelledError, ThreadPoolExecutor
from contextlib import closing, contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any, BinaryIO, Final

from wolfscale.backup.store.rclone import Remote

BATCH_BYTES: Final = 128 << 20
"""Files that are read once are downloaded together until they have this size."""


def one_by_one(directory: Remote, sizes: Mapping[str, int], scratch: Path | None) -> Generator[Path]:
    """Yield downloaded files in order, and delete each when the next is wanted; one batch is fetched ahead.

    Args:
        directory: the cluster's directory.
        sizes: the size of each wanted file, by its path.
        scratch: the place for the downloads; None for the temporary directory.

    Raises:
        StoreFailed: a download failed.
    """
    ended = threading.Event()

    def poll() -> None:
        if ended.is_set():
            raise CancelledError

    def fetch(names: Sequence[str]) -> Sequence[str]:
        if names:
            replace(directory, poll=poll).get(names, Path(place), size=sum(sizes[name] for name in names))
        return names

    batches = _batches(sizes)
    with tempfile.TemporaryDirectory(dir=scratch) as place, ThreadPoolExecutor(1) as thread:
        try:
            coming = thread.submit(fetch, next(batches, ()))
            while names := coming.result():
                coming = thread.submit(fetch, next(batches, ()))
                for name in names:
                    yield Path(place, name)
                    Path(place, name).unlink()
        finally:
            ended.set()


def opened(directory: Remote, sizes: Mapping[str, int], scratch: Path | None) -> Generator[BinaryIO]:
    """Yield downloaded files in order, each open until the next is wanted; see `one_by_one`."""
    with closing(one_by_one(directory, sizes, scratch)) as paths:
        for path in paths:
            with path.open("rb") as file:
                yield file


def _batches(sizes: Mapping[str, int]) -> Iterator[list[str]]:
    names, total = [], 0
    for name, size in sizes.items():
        names.append(name)
        total += size
        if total >= BATCH_BYTES:
            yield names
            names, total = [], 0
    yield names


@contextmanager
def joined(directory: Remote, sizes: Mapping[str, int], scratch: Path | None) -> Iterator[BinaryIO]:
    """Open the parts of a backup as one file; see `one_by_one`."""
    with closing(one_by_one(directory, sizes, scratch)) as parts, io.BufferedReader(_Joined(parts)) as file:
        yield file


class _Joined(io.RawIOBase):
    def __init__(self, parts: Iterator[Path]) -> None:
        self._parts = parts
        self._part: io.FileIO | None = None

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        while self._part is None or not (count := self._part.readinto(buffer)):
            self._close_part()
            if (path := next(self._parts, None)) is None:
                return 0
            self._part = io.FileIO(path)
        return count

    def close(self) -> None:
        self._close_part()
        super().close()

    def _close_part(self) -> None:
        if self._part is not None:
            self._part.close()
            self._part = None
