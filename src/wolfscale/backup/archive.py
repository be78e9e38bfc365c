"""An archive: the committed log in files of MariaDB's binary log, each of which can be read by itself.

A file begins with the format of its events and the GTID position before them. Whole groups follow. What a
writer left half written at the end is cut off by the next one, which goes on from there. Blocks.
"""

import fcntl
import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import BinaryIO, Final

from wolfscale.backup.errors import ArchiveUnusable
from wolfscale.host.durability import sync_directory
from wolfscale.host.process import allow_open_files
from wolfscale.mysql.binlog.dump import EventPart
from wolfscale.mysql.binlog.events import build_gtid_list, parse_gtid_list
from wolfscale.mysql.binlog.files import MAGIC, scan_file
from wolfscale.mysql.binlog.format import BinlogFormat, build_format_description
from wolfscale.mysql.binlog.groups import GroupAssembler
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.binlog.header import HEADER_BYTES, EventType, parse_header

PREFIX: Final = "archive"
FILE_BYTES: Final = 256 << 20
_OTHER_FILES: Final = 256
"""What else the process may have open."""
_SERVER_ID: Final = 1
"""Of the two events that a file begins with; nobody reads it."""


def archive_files(directory: Path) -> list[Path]:
    """The files of an archive, in order."""
    return sorted(directory.glob(f"{PREFIX}.{'[0-9]' * 6}"))


@contextmanager
def open_archive(directory: Path) -> Iterator[list[BinaryIO]]:
    """The same, open.

    Raises:
        ArchiveUnusable: there are none.
        OSError: they cannot be read.
    """
    paths = archive_files(directory)
    if not paths:
        raise ArchiveUnusable(f"{directory} holds no archive")
    allow_open_files(len(paths) + _OTHER_FILES)
    with ExitStack() as stack:
        yield [stack.enter_context(path.open("rb")) for path in paths]


def position_before(file: BinaryIO) -> Gtid | None:
    """The last transaction before a file; None: it begins with the first of all.

    Raises:
        ArchiveUnusable: it is no file of an archive.
    """
    for event in events_of(file):
        if parse_header(event).type == EventType.GTID_LIST:
            return next(iter(parse_gtid_list(event)), None)
    raise ArchiveUnusable(f"{file.name} is no file that `wolfscale archive` wrote")


def events_of(file: BinaryIO, start: int | None = None) -> Iterator[bytes]:
    """The events of a file, to the last whole one.

    Args:
        file: the file.
        start: where the first of them is; None: at the beginning.

    Raises:
        ArchiveUnusable: it is no binary log.
    """
    file.seek(0)
    if file.read(len(MAGIC)) != MAGIC:
        raise ArchiveUnusable(f"{file.name} is no binary log")
    if start is not None:
        file.seek(start)
    while len(head := file.read(HEADER_BYTES)) == HEADER_BYTES:
        rest = parse_header(head).length - HEADER_BYTES
        body = file.read(rest)
        if len(body) < rest:
            return
        yield head + body


class ArchiveWriter:
    """Goes on with an archive. One process at a time does.

    Attributes:
        position: the last transaction that is in it, or before it if it is empty; None: none is known.
        resume: where a dump is to begin, so that it sends the last transaction again: another cluster may
            have another one of the same GTID, as after a restore. None: it is not known.
    """

    def __init__(self, directory: Path) -> None:
        """Open an archive, or make a new one.

        Args:
            directory: made if it is not there.

        Raises:
            ArchiveUnusable: another process writes to it, or it is damaged.
            OSError: it cannot be written.
        """
        self._directory = directory
        # All data is in it.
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
        self._next_begin = b""
        self._whole_bytes = 0  # of the file: what follows belongs to a group whose end has not come
        files = archive_files(directory)
        self._number = int(files[-1].suffix[1:]) if files else 0
        self.position: Gtid | None = None
        self.resume: Gtid | None = None
        self._last_begin = b""  # the Gtid event of the last transaction, which has its time
        self._find_end(files)

    def begin_dump(self) -> None:
        """Another dump begins: it sends again what the last one has left half sent.

        Raises:
            OSError: the disk fails.
        """
        self._assembler = GroupAssembler()
        if self._file is not None:
            self._file.seek(self._whole_bytes)
            self._file.truncate()

    def receive(self, part: EventPart) -> None:
        """Add what a node sends.

        Raises:
            ArchiveUnusable: the log is another one than that of the archive.
            BinlogError: it is damaged.
            OSError: the disk takes nothing more.
        """
        if self.position is None and part.first and parse_header(part.data).type == EventType.GTID_LIST:
            # A new archive begins where the node's log does.
            self.position = next(iter(parse_gtid_list(part.data)), None)
        for piece in self._assembler.receive(part.data, first=part.first, last=part.last):
            if piece.gtid == self.position and self._last_begin:
                if piece.number == 0 and not piece.data.startswith(self._last_begin):
                    raise ArchiveUnusable(
                        f"the cluster has another transaction {piece.gtid} than the archive in "
                        f"{self._directory}, which is of another cluster, or of this one before a restore"
                    )
                continue
            if piece.number == 0:
                self._begin_group()
                self._next_begin = piece.data[: parse_header(piece.data).length]
            assert self._file is not None
            self._file.write(piece.data)
            if piece.end is not None:
                self.resume, self.position = self.position, piece.gtid
                self._last_begin = self._next_begin
                self._whole_bytes = self._file.tell()

    def sync(self) -> None:
        """Have everything so far on the disk."""
        if self._file is not None:
            self._file.flush()
            os.fdatasync(self._file.fileno())

    def close(self) -> None:
        """End; the next writer goes on."""
        self.sync()
        if self._file is not None:
            self._file.close()
        os.close(self._lock)

    def _begin_group(self) -> None:
        """Begin another file where this one is long enough, or another server's format."""
        binlog_format = self._assembler.format
        assert binlog_format is not None
        if self._file is not None and self._format == binlog_format and self._file.tell() < FILE_BYTES:
            return
        if self._file is not None:
            self.sync()
            self._file.close()
        self._number += 1
        self._format = binlog_format
        path = self._directory / f"{PREFIX}.{self._number:06d}"
        descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600)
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
        """Find the last transaction of the files; what is no whole group behind it is taken off."""
        while files:
            path = files.pop()
            groups = scan_file(path).groups
            if not groups:
                # Not even its beginning may be whole.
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
