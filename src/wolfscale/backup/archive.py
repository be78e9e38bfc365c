"""A binlog archive stores the committed log in MariaDB binlog files, each of which can be read by itself.

A file begins with the format of its events and the GTID position before them. Whole groups follow, each
after its marks of sequences, if it has any. If a writer leaves a group half written, the next writer
truncates it and continues from there. A store holds each file as an LZ4 frame. The functions of this module
block.
"""

import fcntl
import io
import os
import shutil
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO, Final, cast

import lz4.frame

from wolfscale.backup.errors import ArchiveUnusable, LogBroken
from wolfscale.host.durability import sync_directory, sync_file
from wolfscale.host.process import allow_open_files
from wolfscale.mysql.binlog.dump import EventPart
from wolfscale.mysql.binlog.errors import BinlogError
from wolfscale.mysql.binlog.events import build_gtid_list, parse_gtid_list
from wolfscale.mysql.binlog.files import MAGIC, scan_file
from wolfscale.mysql.binlog.format import BinlogFormat, build_format_description
from wolfscale.mysql.binlog.groups import GroupAssembler
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.binlog.header import HEADER_BYTES, EventType, parse_header
from wolfscale.mysql.binlog.log_request import ARCHIVE_SERVER_ID
from wolfscale.replication.log.marks import holds_marks

PREFIX: Final = "archive"
FILE_BYTES: Final = 256 << 20
SERVER_ID: Final = ARCHIVE_SERVER_ID
CLOCK_SECONDS: Final = 60
"""A transaction that claims to begin further in the future has set its `timestamp`."""
_LZ4_MAGIC: Final = b"\x04\x22\x4d\x18"
_READ_BYTES: Final = 1 << 20
_OTHER_FILES: Final = 256
"""The process may have this many files open besides those of the archive."""
_SERVER_ID: Final = 1
"""The two events that begin an archive file carry this server id, which nothing reads."""


def archive_files(directory: Path) -> list[Path]:
    """Return the paths of a binlog archive's files, in order."""
    return sorted(directory.glob(f"{PREFIX}.{'[0-9]' * 6}"))


@contextmanager
def open_archive(directory: Path) -> Iterator[list[BinaryIO]]:
    """Open all files of a binlog archive in order, however many they are.

    Raises:
        ArchiveUnusable: the directory holds no archive files.
        OSError: the files cannot be read.
    """
    paths = archive_files(directory)
    if not paths:
        raise ArchiveUnusable(f"{directory} holds no archive")
    allow_open_files(len(paths) + _OTHER_FILES)
    with ExitStack() as stack:
        yield [stack.enter_context(path.open("rb")) for path in paths]


def compress(path: Path) -> Path:
    """Write an archive file as an LZ4 frame beside it, and return that file.

    Raises:
        OSError: a file cannot be read or written.
    """
    frame = path.with_name(f"{path.name}.lz4")
    options = {"block_size": lz4.frame.BLOCKSIZE_MAX1MB, "block_checksum": True, "content_checksum": True}
    with path.open("rb") as source, lz4.frame.open(frame, "wb", **options) as sink:
        shutil.copyfileobj(source, sink, _READ_BYTES)
    return frame


@contextmanager
def reading(file: BinaryIO) -> Iterator[BinaryIO]:
    """Yield the binary log that an archive file holds, compressed or not.

    Raises:
        LogBroken: the block has found the file damaged; the error names it.
    """
    file.seek(0)
    is_compressed = file.read(len(_LZ4_MAGIC)) == _LZ4_MAGIC
    file.seek(0)
    try:
        if is_compressed:
            with io.BufferedReader(lz4.frame.LZ4FrameFile(file), _READ_BYTES) as plain:
                yield cast(BinaryIO, plain)
        else:
            yield file
    # The library of LZ4 reports damage with the last two.
    except (LogBroken, BinlogError, RuntimeError, EOFError) as error:
        raise LogBroken(f"the file {Path(file.name).name} of the log is damaged: {error}") from error


def position_before(file: BinaryIO) -> Gtid | None:
    """Return the GTID of the last transaction before an archive file, or None if no transaction precedes it.

    Raises:
        LogBroken: the file does not belong to an archive.
    """
    for event in events_of(file):
        if parse_header(event).type == EventType.GTID_LIST:
            return next(iter(parse_gtid_list(event)), None)
    raise LogBroken("it was not written by `wolfscale archive`")


def events_of(file: BinaryIO, start: int | None = None) -> Iterator[bytes]:
    """Yield the events of a binlog file, up to the last complete event.

    Args:
        file: the binlog file.
        start: the offset of the first event to yield; None for the beginning of the file.

    Raises:
        LogBroken: the file is not a binary log.
    """
    file.seek(0)
    if file.read(len(MAGIC)) != MAGIC:
        raise LogBroken("it is not a binary log")
    if start is not None:
        file.seek(start)
    while len(head := file.read(HEADER_BYTES)) == HEADER_BYTES:
        rest = parse_header(head).length - HEADER_BYTES
        body = file.read(rest)
        if len(body) < rest:
            return
        yield head + body


@dataclass(slots=True, kw_only=True)
class WrittenFile:
    """A writer has put at least one complete transaction into this file.

    Attributes:
        path: the file.
        after: the GTID of the last transaction before the file; None if there is none.
        last: the GTID of the file's last complete transaction.
        time: the latest time at which one of its transactions began, in seconds since 1970.
    """

    path: Path
    after: Gtid | None
    last: Gtid
    time: int = 0


class ArchiveWriter:
    """An archive writer appends event groups to a binlog archive; only one process may do so at a time.

    Attributes:
        position: the GTID of the archive's last transaction or, if the archive is empty, of the last one
            before it; None if none is known.
        resume: the GTID position from which a dump sends the last transaction again, or None if it is
            unknown. The writer compares that transaction, because another cluster may have a different one
            with the same GTID, as after a restore.
        written: the files that this writer has made.
    """

    def __init__(
        self, directory: Path, *, position: Gtid | None = None, clock: Callable[[], float] = time.time
    ) -> None:
        """Open a binlog archive for writing, or create a new one.

        Args:
            directory: the archive's directory, which is created if it is missing.
            position: the GTID after which a new archive begins; None for wherever the first dump does.
            clock: returns the time by which the cluster's transactions are dated.

        Raises:
            ArchiveUnusable: another process is writing to the archive, or the archive is damaged.
            OSError: the archive cannot be written.
        """
        self._directory = directory
        self._clock = clock
        # The archive holds all of the cluster's data.
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        self._lock = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            fcntl.flock(self._lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            os.close(self._lock)
            raise ArchiveUnusable(f"another `wolfscale archive` writes to {directory}") from None
        self._assembler = GroupAssembler()
        self._format: BinlogFormat | None = None
        self._file: BinaryIO | None = None
        self._path = directory
        self._next_begin = b""
        self._marks = b""  # the events with the next group's marks
        self._whole_bytes = 0  # the file's bytes after this offset belong to an incomplete group
        files = archive_files(directory)
        self._number = int(files[-1].suffix[1:]) if files else 0
        self.written: list[WrittenFile] = []
        self.position = position
        self.resume: Gtid | None = None
        self._last_begin = b""  # the Gtid event of the last transaction, which has its time
        self._find_end(files)

    def begin_dump(self) -> None:
        """Prepare for a new dump by truncating any incomplete group, which the new dump sends again.

        Raises:
            OSError: the disk fails.
        """
        self._assembler, self._marks = GroupAssembler(), b""
        if self._file is not None:
            self._file.seek(self._whole_bytes)
            self._file.truncate()

    def receive(self, part: EventPart) -> None:
        """Append an event, or a part of one, from a node's dump to the archive.

        Raises:
            ArchiveUnusable: the node's log is not the log that the archive holds.
            BinlogError: the event is damaged.
            OSError: the write failed, e.g. because the disk is full.
        """
        if self.position is None and part.first and parse_header(part.data).type == EventType.GTID_LIST:
            # A new archive begins where the node's log does.
            self.position = next(iter(parse_gtid_list(part.data)), None)
        if part.first and holds_marks(part.data):
            self._marks += part.data
        for piece in self._assembler.receive(part.data, first=part.first, last=part.last):
            marks, self._marks = self._marks, b""
            if piece.gtid == self.position and self._last_begin:
                if piece.number == 0 and not piece.data.startswith(self._last_begin):
                    raise ArchiveUnusable(
                        f"transaction {piece.gtid} differs between the cluster and the archive in "
                        f"{self._directory}, so the archive belongs to another cluster, or to this one "
                        "before a restore"
                    )
                continue
            if piece.number == 0:
                self._begin_group()
                self._next_begin = piece.data[: parse_header(piece.data).length]
            assert self._file is not None
            self._file.writelines((marks, piece.data))
            if piece.end is not None:
                self._count(piece.gtid)
                self.resume, self.position = self.position, piece.gtid
                self._last_begin = self._next_begin
                self._whole_bytes = self._file.tell()

    def sync(self) -> None:
        """Flush and sync the archive's current file to disk."""
        if self._file is not None:
            self._file.flush()
            sync_file(self._file.fileno())

    def close(self) -> None:
        """Sync and close the archive, and release its lock for the next writer."""
        self.sync()
        if self._file is not None:
            self._file.close()
        os.close(self._lock)

    def _count(self, gtid: Gtid) -> None:
        if not self.written or self.written[-1].path is not self._path:
            self.written.append(WrittenFile(path=self._path, after=self.position, last=gtid))
        file = self.written[-1]
        file.last = gtid
        if file.time < (began := parse_header(self._next_begin).timestamp) < self._clock() + CLOCK_SECONDS:
            file.time = began

    def _begin_group(self) -> None:
        """Start a new archive file if the current one is full, or if the binlog format has changed."""
        binlog_format = self._assembler.format
        assert binlog_format is not None
        if self._file is not None and self._format == binlog_format and self._file.tell() < FILE_BYTES:
            return
        if self._file is not None:
            self.sync()
            self._file.close()
        self._number += 1
        self._format = binlog_format
        self._path = self._directory / f"{PREFIX}.{self._number:06d}"
        descriptor = os.open(self._path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600)
        self._file = os.fdopen(descriptor, "wb")
        position = (self.position,) if self.position is not None else ()
        self._file.write(
            MAGIC
            + build_format_description(binlog_format, server_id=_SERVER_ID)
            + build_gtid_list(position, server_id=_SERVER_ID)
        )
        self._whole_bytes = self._file.tell()
        sync_directory(self._directory)

    def _find_end(self, files: list[Path]) -> None:
        """Find the archive's last complete transaction, and truncate any incomplete group after it."""
        while files:
            path = files.pop()
            groups = scan_file(path).groups
            if not groups:
                # Even the opening events of such a file may be incomplete.
                path.unlink()
                continue
            os.truncate(path, groups[-1].end_position)
            self.position = groups[-1].gtid
            with path.open("rb") as file:
                self.resume = groups[-2].gtid if len(groups) > 1 else position_before(file)
                start = groups[-2].end_position if len(groups) > 1 else None
                self._last_begin = next(
                    event for event in events_of(file, start) if parse_header(event).type == EventType.GTID
                )
            return
