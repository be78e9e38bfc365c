"""These writers note the hashes of a full backup's blocks, or leave out the blocks that such a backup has."""

from itertools import compress
from operator import not_
from typing import BinaryIO, Final

import lz4.block
from msgspec.structs import replace

from wolfscale.backup.block_hashes import BlockHashes
from wolfscale.backup.errors import FullBackupNeeded
from wolfscale.backup.format import RECORD, Base, End, Header, blocks_of, checksum_of, hash_of
from wolfscale.backup.writer import BackupWriter
from wolfscale.backup.xbstream import Chunk, Splitter

SURPLUS_SHARE: Final = 0.2
SURPLUS_BYTES: Final = 1 << 30
"""A base must not exceed the data by more than both, since a restore reads all of it."""


class HashingWriter(BackupWriter):
    """This writer writes a full backup, and notes its blocks in `hashes` for later differential backups."""

    def __init__(self, file: BinaryIO, header: Header, *, hashes: BlockHashes) -> None:
        super().__init__(file, header)
        self._hashes = hashes
        self._splitter = Splitter()

    def _store(self, data: bytes) -> None:
        super()._store(data)
        for chunk in self._splitter.feed(data):
            if chunk.path is not None and chunk.payload:
                self._hashes.add(chunk, [hash_of(block) for block in blocks_of(chunk.payload)])

    def _end_data(self) -> None:
        self._hashes.commit()
        super()._end_data()


class DifferentialWriter(BackupWriter):
    """This writer writes a record for each chunk, without the blocks that a full backup has; see DESIGN.md.

    `write` and `finish` raise `FullBackupNeeded` as soon as that is the better kind.

    Args:
        file: the output file.
        header: the header, to which the base is added.
        base: the full backup.
        hashes: the hashes of its blocks.
        max_bytes: the greatest size that the file may have.
    """

    def __init__(
        self, file: BinaryIO, header: Header, *, base: Base, hashes: BlockHashes, max_bytes: float
    ) -> None:
        super().__init__(file, replace(header, base=base))
        self._base = base
        self._hashes = hashes
        self._max_bytes = max_bytes
        self._splitter = Splitter()
        self._turns: dict[bytes, int] = {}
        """Each file's latest chunk waits for this position of the base, and so must its next."""

    def finish(self, end: End) -> str:
        """Write the end part and the SHA-256; see `BackupWriter.finish`."""
        checksum = super().finish(end)
        self._check_size()
        if self._base.data_bytes - self.data_bytes > max(SURPLUS_BYTES, SURPLUS_SHARE * self.data_bytes):
            raise FullBackupNeeded(f"the data has shrunk since {self._base.name}")
        return checksum

    def _store(self, data: bytes) -> None:
        for chunk in self._splitter.feed(data):
            self._store_record(chunk)
        self._check_size()

    def _end_data(self) -> None:
        for chunk in self._splitter.end():
            self._store_record(chunk)
        super()._end_data()

    def _store_record(self, chunk: Chunk) -> None:
        blocks = blocks_of(chunk.payload)
        hashes, equal = [hash_of(block) for block in blocks], b""
        if chunk.path is None:
            turn = self._base.data_bytes
        else:
            turn = self._turns.get(chunk.path, 0)
            if blocks and (found := self._hashes.closest(chunk, hashes, turn)):
                turn, equal = found
                self._turns[chunk.path] = turn
        changed = lz4.block.compress(b"".join(compress(blocks, map(not_, equal))) if equal else chunk.payload)
        sizes = len(chunk.payload), len(chunk.head), len(equal), len(changed)
        record = RECORD.pack(turn, *sizes, checksum_of(chunk.head, hashes))
        super()._store(b"".join((record, chunk.head, equal, changed)))

    def _check_size(self) -> None:
        if self.stored_bytes > self._max_bytes:
            raise FullBackupNeeded(f"too much has changed since {self._base.name}")
