"""A log's directory holds the segments, a base file and a mark of how far the log is synced.

    base               a `StableFile`: the index and term before the log, and the first batch's position
    synced             how far the log was synced at least: magic 8, CRC-32 u32, segment u64, offset u64
    <20 digits>.wal    the segments, numbered from 1 on; no number is used twice

All integers are little-endian.
"""

import re
import struct
from dataclasses import dataclass
from pathlib import Path
from zlib import crc32

import msgspec

from wolfscale.wal.batch import SEGMENT_HEADER_BYTES
from wolfscale.wal.errors import WalBusy, WalCorrupt
from wolfscale.wal.files import File, Files

BASE_NAME = "base"
BASE_MAGIC = b"WolfBAS\n"
SYNCED_NAME = "synced"

_BASE = struct.Struct("<QQQQQQ")
_SYNCED_MAGIC = b"WolfSYN\n"
_SYNCED = struct.Struct("<8sIQQ")
_SEGMENT_NAME = re.compile(r"([0-9]{20})\.wal")


def segment_name(number: int) -> str:
    """Return the file name of segment `number`."""
    return f"{number:020d}.wal"


def segment_number(name: str) -> int | None:
    """Return the segment number in a file name, or None if the file is not a segment."""
    match = _SEGMENT_NAME.fullmatch(name)
    return int(match[1]) if match else None


@dataclass(frozen=True, slots=True, kw_only=True)
class Base:
    """The base describes the last record before the log, and where the log begins in the files."""

    index: int = 0
    term: int = 0
    key: int = 0
    """This is the greatest key up to the base's index, or 0 if it is unknown or there is none."""
    number: int = 1
    """The log begins in this segment, which may not exist yet; older segments are leftovers."""
    offset: int = SEGMENT_HEADER_BYTES
    """The log's first batch begins at this offset; earlier batches in the segment were overwritten."""
    append: int = 0
    """The last append before the log's first batch had this number."""
    data: bytes = b""
    """The log's owner stores this data atomically with the base."""

    def encode(self) -> bytes:
        """Encode the base as the payload of the base file."""
        return _BASE.pack(self.index, self.term, self.key, self.number, self.offset, self.append) + self.data

    @classmethod
    def decode(cls, payload: bytes, path: Path) -> Base:
        """Decode the base from the payload of the base file.

        Raises:
            WalCorrupt: the payload is too short.
        """
        if len(payload) < _BASE.size:
            raise WalCorrupt(path, len(payload), "the base ends too early")
        index, term, key, number, offset, append = _BASE.unpack_from(payload)
        return cls(
            index=index,
            term=term,
            key=key,
            number=number,
            offset=offset,
            append=append,
            data=payload[_BASE.size :],
        )


class Place(msgspec.Struct, frozen=True, order=True, gc=False):
    """A place is a segment number and an offset; later writes have greater places."""

    number: int
    offset: int


class SyncedMark:
    """The synced mark records how far the log is synced; appends update it but never wait to sync it.

    After a power cut the mark may lag, but it is never ahead. It fits in one sector, so it cannot be torn.
    Without the mark, damage to the last append would look the same as an append torn by a power cut.
    """

    __slots__ = ("_file", "path")

    def __init__(self, file: File, path: Path) -> None:
        self._file = file
        self.path = path

    def read(self) -> Place:
        """Return the position up to which the log is known to be synced.

        Raises:
            WalCorrupt: the mark's file is damaged.
        """
        data = self._file.read_at(0, _SYNCED.size)
        if len(data) < _SYNCED.size:
            raise WalCorrupt(self.path, len(data), "the mark of what was synced ends too early")
        magic, checksum, number, offset = _SYNCED.unpack(data)
        if magic != _SYNCED_MAGIC or checksum != _checksum(number, offset):
            raise WalCorrupt(self.path, 0, "the mark of what was synced does not match its checksum")
        return Place(number, offset)

    def write(self, place: Place) -> None:
        """Record that the log is synced up to `place`."""
        checksum = _checksum(place.number, place.offset)
        self._file.write_at(0, _SYNCED.pack(_SYNCED_MAGIC, checksum, place.number, place.offset))

    def sync(self) -> None:
        """Sync the file of the synced mark itself."""
        self._file.sync()

    def lock(self) -> bool:
        """Lock the log for this process; return False if another process holds the lock."""
        return self._file.lock()

    def close(self) -> None:
        """Close the mark's file, which releases the lock on the log."""
        self._file.close()


def open_mark(files: Files, directory: Path, *, fresh: bool) -> SyncedMark:
    """Open a log's synced mark, and lock the log through that file.

    Args:
        files: the file system.
        directory: the log's directory.
        fresh: True if the log has no base yet and is being created; a missing mark is then created too.

    Raises:
        WalBusy: another process has the log open.
        WalCorrupt: the mark is missing, or segments exist without a base file.
        OSError: the directory cannot be read or written.
    """
    path = directory / SYNCED_NAME
    try:
        file = files.open(path, writable=True)
        created = False
    except FileNotFoundError:
        if not fresh:
            raise WalCorrupt(path, 0, "the file is missing") from None
        file = files.create(path)
        created = True
    mark = SyncedMark(file, path)
    if not mark.lock():
        mark.close()
        raise WalBusy(directory)
    if fresh:
        segments = [name for name in files.list(directory) if segment_number(name) is not None]
        if segments:
            mark.close()
            raise WalCorrupt(directory / BASE_NAME, 0, "the file is missing, although there are segments")
        if created or _is_unfinished(mark):
            mark.write(Place(0, 0))
            mark.sync()
            files.sync_directory(directory)
    return mark


def _is_unfinished(mark: SyncedMark) -> bool:
    try:
        return mark.read() == Place(0, 0)
    except WalCorrupt:
        return True


def _checksum(number: int, offset: int) -> int:
    return crc32(_SYNCED.pack(_SYNCED_MAGIC, 0, number, offset))
