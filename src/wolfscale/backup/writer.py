"""This module writes a backup file sequentially, with blocking calls, so that the file can be a pipe."""

import hashlib
import zlib
from typing import BinaryIO

import lz4.block
import msgspec

from wolfscale.backup.format import PART, PIECE_BYTES, End, Header, Kind, first_line


class BackupWriter:
    """A backup writer compresses xbstream data into one backup file, and adds the checksums.

    Args:
        file: the output file, which must accept each write in full.
        header: the header with which the file begins.

    Attributes:
        data_bytes: the number of xbstream bytes received so far.
        stored_bytes: the number of bytes written to the file.
    """

    def __init__(self, file: BinaryIO, header: Header) -> None:
        self.data_bytes = 0
        self.stored_bytes = 0
        self._file = file
        self._sum = hashlib.sha256()
        self._piece = bytearray()
        self._write(first_line(header))
        self._write_part(Kind.HEADER, msgspec.json.encode(header))

    def write(self, data: bytes) -> None:
        """Append xbstream data to the backup.

        Raises:
            OSError: the file cannot be written.
        """
        self.data_bytes += len(data)
        self._store(data)

    def finish(self, end: End) -> str:
        """Write the end part and the SHA-256, without which the file is not a valid backup.

        Returns:
            The SHA-256 of the whole file, as `sha256sum` prints it.

        Raises:
            OSError: the file cannot be written.
        """
        self._end_data()
        self._write_part(Kind.END, msgspec.json.encode(end))
        self._write(self._sum.digest())
        self._file.flush()
        return self._sum.hexdigest()

    def _store(self, data: bytes) -> None:
        self._piece += data
        while len(self._piece) >= PIECE_BYTES:
            self._write_part(Kind.DATA, lz4.block.compress(bytes(self._piece[:PIECE_BYTES])))
            del self._piece[:PIECE_BYTES]

    def _end_data(self) -> None:
        if self._piece:
            self._write_part(Kind.DATA, lz4.block.compress(bytes(self._piece)))

    def _write_part(self, kind: Kind, body: bytes) -> None:
        self._write(PART.pack(kind, len(body), zlib.crc32(body)))
        self._write(body)

    def _write(self, data: bytes) -> None:
        self._file.write(data)
        self._sum.update(data)
        self.stored_bytes += len(data)
