"""A spool holds the output of mariadb-backup that its consumer has not taken yet."""

import shutil
import tempfile
from collections import deque
from contextlib import suppress
from pathlib import Path
from typing import IO

import trio

from wolfscale.replication.server_errors import CloneFailed

MEMORY_BYTES = 32 << 20
"""The spool keeps this much in memory, which is enough for the locked part of most backups."""
RESERVE_BYTES = 256 << 20
"""The spool gives up its files when less than this is free, since MariaDB writes to the same disk."""


class Spool(trio.abc.AsyncResource):
    """A spool is a queue of bytes that overflows from memory into files without names.

    The newest bytes are in memory, and are written all at once, since a thread's turn takes long on a busy
    machine. There are two files at most: one is read while the other grows, and is dropped once it is read.

    Args:
        directory: a directory on the disk that takes the files.
        piece_bytes: the most that `get` returns.

    Attributes:
        size_bytes: the amount that has been put and not yet taken.
    """

    def __init__(self, directory: Path, piece_bytes: int) -> None:
        self.size_bytes = 0
        self._directory = directory
        self._piece_bytes = piece_bytes
        self._pieces: deque[bytes] = deque()
        self._memory_bytes = 0
        self._reading: IO[bytes] | None = None
        self._writing: IO[bytes] | None = None
        self._unread_bytes = 0
        self._turn = trio.Lock()

    async def put(self, data: bytes) -> None:
        """Append bytes; only one task may do so.

        Raises:
            CloneFailed: the disk has no room for them, or cannot be written.
        """
        if self._memory_bytes >= MEMORY_BYTES:
            async with self._turn:
                await trio.to_thread.run_sync(self._write)
        self._pieces.extend(
            data[at : at + self._piece_bytes] for at in range(0, len(data), self._piece_bytes)
        )
        self._memory_bytes += len(data)
        self.size_bytes += len(data)

    async def get(self) -> bytes:
        """Remove and return the oldest piece; the spool must not be empty."""
        async with self._turn:
            if self._has_files():
                piece = await trio.to_thread.run_sync(self._read)
            else:
                piece = self._pieces.popleft()
                self._memory_bytes -= len(piece)
            self.size_bytes -= len(piece)
        return piece

    async def allowance_bytes(self) -> int:
        """Return the size up to which the spool stays in memory, or leaves half of the disk's free space."""
        spare = await trio.to_thread.run_sync(self._free_bytes) + self.size_bytes - RESERVE_BYTES
        return max(MEMORY_BYTES, spare) // 2

    async def check_disk(self) -> None:
        """Check that the spool's files take no space that others need by now.

        Raises:
            CloneFailed: the disk is nearly full.
        """
        if self._has_files():
            await trio.to_thread.run_sync(self._require_room)

    async def aclose(self) -> None:
        """Drop the files, in a thread, because freeing a large file takes long."""
        with trio.CancelScope(shield=True):
            for file in filter(None, (self._reading, self._writing)):
                with suppress(OSError):
                    await trio.to_thread.run_sync(file.close)

    def _has_files(self) -> bool:
        return self._reading is not None or self._writing is not None

    def _free_bytes(self) -> int:
        return shutil.disk_usage(self._directory).free

    def _require_room(self) -> None:
        if self._free_bytes() < RESERVE_BYTES:
            raise self._failure(f"its disk has less than {RESERVE_BYTES >> 20} MiB free")

    def _failure(self, reason: str) -> CloneFailed:
        return CloneFailed(
            f"the backup's destination is {(self.size_bytes >> 20) + 1} MiB behind, which cannot be kept in "
            f"{self._directory}: {reason}. Make room there, or send the backup faster"
        )

    def _write(self) -> None:
        if not self._pieces:
            return
        self._require_room()
        try:
            if self._writing is None:
                self._writing = tempfile.TemporaryFile(dir=self._directory)  # noqa: SIM115 - see `aclose`
            self._writing.writelines(self._pieces)
            self._writing.flush()
        except OSError as error:
            raise self._failure(error.strerror or str(error)) from error
        self._pieces.clear()
        self._memory_bytes = 0

    def _read(self) -> bytes:
        if self._reading is None:
            assert self._writing is not None
            self._reading, self._writing = self._writing, None
            self._unread_bytes = self._reading.tell()
            self._reading.seek(0)
        piece = self._reading.read(self._piece_bytes)
        self._unread_bytes -= len(piece)
        if not self._unread_bytes:
            self._reading.close()
            self._reading = None
        return piece
