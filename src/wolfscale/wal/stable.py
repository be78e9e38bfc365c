"""A stable file is replaced atomically, so after a crash it has either its old or its new content.

The little-endian layout is: magic 8, CRC-32 of all that follows u32, length of the payload u32, payload;
zeros up to a multiple of 4096. The new content is written to a preallocated file (`<name>.next`), synced, and
renamed over the old file; then the directory is synced. The change therefore succeeds on a full disk, so that
dropping old segments can free space.
"""

import struct
from pathlib import Path
from zlib import crc32

from wolfscale.wal.errors import WalCorrupt, WalFull, WalSyncFailed, WalWriteFailed, is_full
from wolfscale.wal.files import File, Files, read_file

_HEADER = struct.Struct("<8sII")
_CHECKED_FROM = 12
_BLOCK_BYTES = 4096
_PREALLOCATED_BYTES = 4 * _BLOCK_BYTES


class StableFile:
    """A stable file holds a few KiB at most and is replaced as a whole; it is not thread-safe."""

    __slots__ = ("_files", "_magic", "_spare", "path")

    def __init__(self, files: Files, path: Path, *, magic: bytes) -> None:
        """Set the file's path without reading or writing anything.

        Args:
            files: the file system.
            path: the file's path; its directory must exist.
            magic: 8 bytes that identify the type of file.
        """
        self._files = files
        self._magic = magic
        self._spare = path.with_name(path.name + ".next")
        self.path = path

    def read(self) -> bytes | None:
        """Return the file's payload, or None if the file does not exist.

        Raises:
            WalCorrupt: the file exists but is damaged.
        """
        try:
            data = read_file(self._files, self.path)
        except FileNotFoundError:
            return None
        if len(data) < _HEADER.size:
            raise WalCorrupt(self.path, len(data), "the file ends within its header")
        magic, checksum, length = _HEADER.unpack_from(data)
        if magic != self._magic:
            raise WalCorrupt(self.path, 0, "the file does not begin as one of its kind does")
        if crc32(data[_CHECKED_FROM : _HEADER.size + length]) != checksum:
            raise WalCorrupt(self.path, 0, "the content does not match its checksum, or ends too early")
        return data[_HEADER.size : _HEADER.size + length]

    def write(self, payload: bytes) -> None:
        """Replace the file's payload; the new payload is durable on return.

        Raises:
            WalFull: the disk is full; the file keeps its old content.
            WalWriteFailed: the write failed; the file keeps its old content.
            WalSyncFailed: a sync failed; the file has either its old or its new content.
        """
        checked = _HEADER.pack(self._magic, 0, len(payload))[_CHECKED_FROM:] + payload
        data = self._magic + crc32(checked).to_bytes(4, "little") + checked
        data += bytes(-len(data) % _BLOCK_BYTES)
        try:
            file = self._open_next()
            try:
                file.write_at(0, data)
                file.truncate(len(data))
                try:
                    file.sync()
                except OSError as error:
                    raise WalSyncFailed(self._spare, error) from error
            finally:
                file.close()
            self._files.rename(self._spare, self.path)
        except OSError as error:
            failure = WalFull if is_full(error) else WalWriteFailed
            raise failure(self._spare, error) from error
        try:
            self._files.sync_directory(self.path.parent)
        except OSError as error:
            raise WalSyncFailed(self.path, error) from error
        self._preallocate_next()

    def _open_next(self) -> File:
        try:
            return self._files.open(self._spare, writable=True)
        except FileNotFoundError:
            return self._files.create(self._spare)

    def _preallocate_next(self) -> None:
        try:
            file = self._files.create(self._spare)
        except OSError:
            return  # the next write creates the file, if the disk has space then
        try:
            file.write_at(0, bytes(_PREALLOCATED_BYTES))
        except OSError:
            return
        finally:
            file.close()
