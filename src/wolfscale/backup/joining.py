"""This module joins a differential backup and its base, each read once and in order, with blocking calls."""

import sys
import tempfile
from collections import Counter, deque
from collections.abc import Generator, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from itertools import groupby
from pathlib import Path
from typing import Final

import lz4.block

from wolfscale.backup.errors import BackupUnreadable
from wolfscale.backup.format import BLOCK_BYTES, PIECE_BYTES, RECORD, End, blocks_of, checksum_of, hash_of
from wolfscale.backup.reader import BackupReader
from wolfscale.backup.xbstream import MAX_PAYLOAD

SHELF_FILE_BYTES: Final = 64 << 20
PIECES_AHEAD: Final = 16
_MAX_RECORD: Final = 2 * MAX_PAYLOAD


class JoinedReader:
    """This reader yields the chunks of a differential backup's stream, each proved by its checksum.

    The chunks of each file keep their order, and the files come in the order of the base.

    Args:
        differential: the differential backup.
        base: its base.
        scratch: the place where changed blocks wait for their turn; None for the temporary directory.

    Attributes:
        version, header: those of the differential backup.
        end: its end part; None until `pieces` is exhausted.
        checksum: the SHA-256 of its file; empty until then.
    """

    def __init__(self, differential: BackupReader, base: BackupReader, scratch: Path | None) -> None:
        self.version, self.header = differential.version, differential.header
        self.end: End | None = None
        self.checksum = ""
        self._differential = differential
        self._base = base
        self._scratch = scratch

    @property
    def stored_bytes(self) -> int:
        """Return the number of bytes read from both files."""
        return self._differential.stored_bytes + self._base.stored_bytes

    def pieces(self) -> Generator[bytes]:
        """Yield the xbstream data piece by piece; that none is missing is known only after the last.

        Some pieces are empty, so that the caller can show progress, or stop, while much is only read.

        Raises:
            BackupUnreadable: one of the files is damaged or truncated, or they do not belong together.
            OSError: a file cannot be read, or the scratch directory is full.
        """
        size, waiting, yielded_at = 0, list[bytes | bytearray](), 0
        with closing(self._chunks()) as chunks:
            for chunk in chunks:
                waiting.append(chunk)
                size += len(chunk)
                if size + self.stored_bytes >= yielded_at + PIECE_BYTES:
                    yield b"".join(waiting)
                    waiting, yielded_at = [], size + self.stored_bytes
        end, wanted = self._differential.end, self.header.base
        if end is None or wanted is None or (size, self._base.checksum) != (end.data_bytes, wanted.checksum):
            raise self._misfit()
        yield b"".join(waiting)
        self.end, self.checksum = end, self._differential.checksum

    def _chunks(self) -> Generator[bytes | bytearray]:
        """Yield the joined chunks, and empty bytes for each step of reading that gives none."""
        with (
            tempfile.TemporaryDirectory(dir=self._scratch) as place,
            closing(_read_ahead(self._differential.records())) as changes,
            closing(_read_ahead(self._base.pieces())) as pieces,
        ):
            shelf, base = _Shelf(Path(place)), _Window(pieces)
            for turn, record in self._records(_Window(changes)):
                if turn:
                    shelf.put(turn, record)
                yield b"" if turn else self._chunk(record, base)
            for turn, record in shelf.take_all():
                yield from base.skipping_to(turn)
                yield self._chunk(record, base)
            yield from base.skipping_to(sys.maxsize)  # its checksum is at its end

    def _records(self, data: _Window) -> Iterator[tuple[int, bytes]]:
        while start := b"".join(data.peek(RECORD.size)):
            if len(start) < RECORD.size:
                raise self._malformed()
            turn, _, *sizes, _ = RECORD.unpack(start)
            size = RECORD.size + sum(sizes)
            if size > _MAX_RECORD or len(record := data.take(size)) < size:
                raise self._malformed()
            yield turn, record

    def _chunk(self, record: bytes, base: _Window) -> bytearray:
        _, size, head_bytes, equal_bytes, _, checksum = RECORD.unpack_from(record)
        rest = memoryview(record)[RECORD.size :]
        head, rest = rest[:head_bytes], rest[head_bytes:]
        if size > _MAX_RECORD:
            raise self._malformed()
        try:
            changed = memoryview(lz4.block.decompress(rest[equal_bytes:]))
        except (lz4.block.LZ4BlockError, ValueError) as error:
            raise self._malformed() from error
        chunk = bytearray().join((head, *base.peek(size)) if equal_bytes else (head, changed))
        at = head_bytes
        for is_equal, run in groupby(rest[:equal_bytes]):
            length = len(bytes(run)) * BLOCK_BYTES
            if not is_equal:
                chunk[at : at + length], changed = changed[:length], changed[length:]
            at += length
        if checksum_of(head, map(hash_of, blocks_of(memoryview(chunk)[head_bytes:]))) != checksum:
            raise self._misfit()
        return chunk

    def _malformed(self) -> BackupUnreadable:
        return BackupUnreadable(self._differential.name, "is damaged: one of its records cannot be read")

    def _misfit(self) -> BackupUnreadable:
        return BackupUnreadable(self._base.name, f"is not the base that {self._differential.name} needs")


def _read_ahead(pieces: Iterator[bytes]) -> Generator[bytes]:
    """Yield pieces that another thread reads, checks and decompresses meanwhile."""
    thread = ThreadPoolExecutor(1)
    try:
        coming = deque(thread.submit(next, pieces, None) for _ in range(PIECES_AHEAD))
        while (piece := coming.popleft().result()) is not None:
            coming.append(thread.submit(next, pieces, None))
            yield piece
    finally:
        thread.shutdown(cancel_futures=True)


class _Window:
    """A window moves forward over a stream of pieces, and copies none of them."""

    def __init__(self, pieces: Iterator[bytes]) -> None:
        self._pieces = pieces
        self._held: deque[memoryview] = deque()
        self._start = 0

    def peek(self, size: int) -> Iterator[memoryview]:
        """Yield the next bytes in parts, as far as the stream has them."""
        number = 0
        while size and (number < len(self._held) or self._hold_more()):
            yield (part := self._held[number][:size])
            number, size = number + 1, size - len(part)

    def take(self, size: int) -> bytes:
        """Return the next bytes, as far as the stream has them, and move past them."""
        data = b"".join(self.peek(size))
        for _ in self.skipping_to(self._start + len(data)):
            pass
        return data

    def skipping_to(self, position: int) -> Iterator[bytes]:
        """Move to a position or to the stream's end, and yield empty bytes for each piece on the way."""
        while self._start < position and (self._held or self._hold_more()):
            piece = self._held.popleft()
            if rest := piece[position - self._start :]:
                self._held.appendleft(rest)
            self._start += len(piece) - len(rest)
            yield b""

    def _hold_more(self) -> bool:
        if (piece := next(self._pieces, None)) is not None:
            self._held.append(memoryview(piece))
        return piece is not None


class _Shelf:
    """A shelf keeps records on disk. Each file goes once it is read, which makes room for the data."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._places: list[tuple[int, int, int, int]] = []
        """Each record has its turn, the number of its file, its offset there, and its size."""
        self._number = 0

    def put(self, turn: int, record: bytes) -> None:
        """Keep a record until its turn."""
        with self._path(self._number).open("ab") as file:
            self._places.append((turn, self._number, file.tell(), len(record)))
            file.write(record)
            self._number += file.tell() >= SHELF_FILE_BYTES

    def take_all(self) -> Iterator[tuple[int, bytes]]:
        """Yield the records by their turns, and those of one turn in the order in which they came."""
        left = Counter(number for _, number, _, _ in self._places)
        self._places.sort()
        for turn, number, offset, size in self._places:
            with self._path(number).open("rb") as file:
                file.seek(offset)
                record = file.read(size)
            left[number] -= 1
            if not left[number]:
                self._path(number).unlink()
            yield turn, record

    def _path(self, number: int) -> Path:
        return self._directory / str(number)
