"""This module reads a backup file sequentially, with blocking calls, and reports any damage in it."""

import hashlib
import zlib
from collections.abc import Generator
from typing import BinaryIO

import lz4.block
import msgspec

from wolfscale.backup.errors import BackupUnreadable
from wolfscale.backup.format import (
    DIGEST_BYTES,
    FIRST_WORD,
    MAX_FIRST_LINE,
    MAX_PART,
    PART,
    PIECE_BYTES,
    VERSION,
    End,
    Header,
    Kind,
)

_SIZE_BYTES = 4
"""A compressed piece begins with its uncompressed size, a little-endian integer of this many bytes."""


class BackupReader:
    """A backup reader reads and verifies one backup file.

    Args:
        file: the backup file.
        name: the backup's name in messages.

    Attributes:
        name: that name.
        version: the version of the file's format.
        header: the file's header.
        end: the file's end part; None until `pieces` is exhausted.
        checksum: the SHA-256 of the whole file; empty until `pieces` is exhausted.
        stored_bytes: the number of bytes read from the file.

    Raises:
        BackupUnreadable: the file does not begin like a backup that this WolfScale can read.
        OSError: the file cannot be read.
    """

    def __init__(self, file: BinaryIO, name: str) -> None:
        self.end: End | None = None
        self.checksum = ""
        self.stored_bytes = 0
        self._file = file
        self.name = name
        self._sum = hashlib.sha256()
        self.version = self._read_version()
        kind, body = self._read_part()
        if kind is not Kind.HEADER:
            raise self._damaged()
        self.header = self._decode(body, Header)

    def pieces(self) -> Generator[bytes]:
        """Yield a full backup's xbstream data piece by piece; it is verified only after the last piece.

        Raises:
            BackupUnreadable: the file is damaged or truncated, or is a differential backup.
            OSError: the file cannot be read.
        """
        if (base := self.header.base) is not None:
            raise BackupUnreadable(
                self.name, f"is a differential backup: name the store that has it and its base, {base.name}"
            )
        yield from self.records()

    def records(self) -> Generator[bytes]:
        """Yield the file's data in pieces, which in a differential backup are its records; see `pieces`."""
        size = 0
        while True:
            kind, body = self._read_part()
            if kind is not Kind.DATA:
                break
            piece = self._decompress(body)
            size += len(piece)
            yield piece
        if kind is not Kind.END:
            raise self._damaged()
        end = self._decode(body, End)
        expected = self._sum.digest()
        if self._read(DIGEST_BYTES) != expected or (self.header.base is None and end.data_bytes != size):
            raise BackupUnreadable(
                self.name, "is damaged: each part is intact, but together they are not what was written"
            )
        if self._file.read(1):
            raise BackupUnreadable(
                self.name, f"is damaged: something follows its end, which is at byte {self.stored_bytes}"
            )
        self.checksum = self._sum.hexdigest()
        self.end = end

    def _read_version(self) -> int:
        word = self._file.read(len(FIRST_WORD))
        if not word:
            raise BackupUnreadable(self.name, "is empty")
        if word != FIRST_WORD and FIRST_WORD.startswith(word):
            self._count(word)
            raise self._cut()
        if word != FIRST_WORD:
            raise BackupUnreadable(self.name, "is not a backup made by `wolfscale backup`")
        self._count(word)
        line = self._file.readline(MAX_FIRST_LINE)
        self._count(line)
        if not line.endswith(b"\n"):
            raise self._cut()
        if not line.strip().isdigit():
            raise self._damaged()
        version = int(line)
        if version > VERSION:
            raise BackupUnreadable(
                self.name,
                f"has format {version}, and this WolfScale reads formats up to {VERSION}: use a newer one",
            )
        return version

    def _read_part(self) -> tuple[Kind, bytes]:
        number, length, checksum = PART.unpack(self._read(PART.size))
        if number not in set(Kind) or length > MAX_PART:
            raise self._damaged()
        body = self._read(length)
        if zlib.crc32(body) != checksum:
            raise self._damaged()
        return Kind(number), body

    def _read(self, count: int) -> bytes:
        data = self._file.read(count)
        self._count(data)
        if len(data) < count:
            raise self._cut()
        return data

    def _count(self, data: bytes) -> None:
        self._sum.update(data)
        self.stored_bytes += len(data)

    def _decompress(self, body: bytes) -> bytes:
        if int.from_bytes(body[:_SIZE_BYTES], "little") > PIECE_BYTES:
            raise self._damaged()
        try:
            piece: bytes = lz4.block.decompress(body)
        except (lz4.block.LZ4BlockError, ValueError) as error:
            raise self._damaged() from error
        return piece

    def _decode[Struct: msgspec.Struct](self, body: bytes, kind: type[Struct]) -> Struct:
        try:
            return msgspec.json.decode(body, type=kind)
        except msgspec.MsgspecError as error:
            raise self._damaged() from error

    def _cut(self) -> BackupUnreadable:
        return BackupUnreadable(
            self.name,
            f"is truncated: it ends after {self.stored_bytes} bytes. The backup, or the copying of its "
            "file, was interrupted",
        )

    def _damaged(self) -> BackupUnreadable:
        return BackupUnreadable(self.name, f"is damaged before byte {self.stored_bytes}")
