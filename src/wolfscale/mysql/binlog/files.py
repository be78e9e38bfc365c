"""This module reads the groups in the binlog file of a primary that died, so the file's end may be torn."""

import os
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO

from wolfscale.mysql.binlog.errors import BinlogError, ChecksumMismatch
from wolfscale.mysql.binlog.events import NON_TRANSACTIONAL_FLAGS, GroupFlag, Statement
from wolfscale.mysql.binlog.groups import GroupAssembler
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.binlog.header import HEADER_BYTES, EventType, parse_header

MAGIC = b"\xfebin"
ENCRYPTED_MAGIC = b"\xfdbin"
READ_BYTES = 1 << 20


@dataclass(frozen=True, slots=True, kw_only=True)
class ScannedGroup:
    """A scanned group describes one event group that was found in a binlog file.

    Attributes:
        gtid: the group's GTID.
        flags2: the flags of the group's Gtid event.
        transactional: whether the group is transactional; see `groups.GroupEnd`. If the group's end is
            missing, its flags alone decide.
        end_position: the offset at which the group ends; the end of the file if the group's end is missing.
        statement: the group's first statement; None if it has only row events.
    """

    gtid: Gtid
    flags2: int
    transactional: bool
    end_position: int
    statement: Statement | None


@dataclass(frozen=True, slots=True, kw_only=True)
class FileScan:
    """A file scan lists the event groups of a binlog file, and any damage at its end.

    Attributes:
        file: the file's name without its directory.
        groups: the complete groups, in order.
        incomplete: the group whose end is missing at the end of the file.
        end_position: the end of the last whole event.
        size: the file's size in bytes.
        damage: the reason why the scan ended before the end of the file; None if everything was read.
    """

    file: str
    groups: tuple[ScannedGroup, ...]
    incomplete: ScannedGroup | None
    end_position: int
    size: int
    damage: str | None


def scan_file(path: Path, *, start: int = 0, only_non_transactional: bool = False) -> FileScan:
    """Read the event groups of a binlog file.

    A file that ends in the middle of an event, or in bytes that are not an event, is torn: the groups before
    that point are returned, and `damage` says what is wrong. The scan reads the whole file in pieces of 1 MiB
    and verifies checksums, so it takes about a second per GiB: call it in a worker thread.

    Args:
        path: the binlog file.
        start: the offset at which to begin, which must be the end of a group; 0 for the whole file.
        only_non_transactional: whether to leave out the transactional groups, of which there may be a
            million.

    Raises:
        BinlogError: the file is encrypted, or is not a binlog at all.
        OSError: the file cannot be read.
    """
    with path.open("rb") as file:
        return _Scan(path.name, file, start, only_non_transactional=only_non_transactional).run()


class _Scan:
    def __init__(self, name: str, file: BinaryIO, start: int, *, only_non_transactional: bool) -> None:
        self._name = name
        self._file = file
        self._start = start
        self._only_non_transactional = only_non_transactional
        self._size = os.fstat(file.fileno()).st_size
        self._position = len(MAGIC)
        self._groups: list[ScannedGroup] = []
        self._assembler = GroupAssembler(file=name)

    def run(self) -> FileScan:
        magic = self._file.read(len(MAGIC))
        if magic == ENCRYPTED_MAGIC:
            raise BinlogError(f"{self._name} is encrypted and cannot be read: set encrypt_binlog=OFF")
        if magic != MAGIC and magic != MAGIC[: len(magic)]:
            raise BinlogError(f"{self._name} is not a binary log: it begins with {magic.hex(' ')}")
        damage: str | None = None
        try:
            while self._position < self._size:
                if not self._read_event():
                    break
        except _TornError as torn:
            damage = str(torn)
        except ChecksumMismatch as error:
            damage = f"at offset {self._position}: {error}"
        opened = self._assembler.open_group
        incomplete = None
        if opened is not None:
            gtid, flags2 = opened
            incomplete = ScannedGroup(
                gtid=gtid,
                flags2=flags2,
                transactional=flags2 & (GroupFlag.TRANSACTIONAL | NON_TRANSACTIONAL_FLAGS)
                == GroupFlag.TRANSACTIONAL,
                end_position=self._size,
                statement=None,
            )
        return FileScan(
            file=self._name,
            groups=tuple(self._groups),
            incomplete=incomplete,
            end_position=min(self._position, self._size),
            size=self._size,
            damage=damage,
        )

    def _read_event(self) -> bool:
        """Read one event, and return False if no group can follow it in this file."""
        head = self._file.read(HEADER_BYTES)
        if len(head) < HEADER_BYTES:
            raise _TornError(f"the file ends {len(head)} bytes into an event at offset {self._position}")
        try:
            header = parse_header(head)
        except BinlogError as error:
            raise _TornError(f"at offset {self._position}: {error}") from error
        end = self._position + header.length
        if end > self._size:
            raise _TornError(
                f"the event at offset {self._position} should be {header.length} bytes long, "
                f"{self._size - self._position} are there"
            )
        if header.type == EventType.ROTATE:
            self._position = end
            return False
        if header.type == EventType.START_ENCRYPTION:
            raise BinlogError(f"{self._name} is encrypted and cannot be read: set encrypt_binlog=OFF")
        first = True
        left = header.length
        while left:
            data = head + self._file.read(min(left, READ_BYTES) - len(head))
            head = b""
            left -= len(data)
            self._receive(data, first=first, last=left == 0, end=end)
            first = False
        self._position = end
        if header.type == EventType.FORMAT_DESCRIPTION and self._start > self._position:
            self._position = self._start
            self._file.seek(self._start)
        return True

    def _receive(self, data: bytes, *, first: bool, last: bool, end: int) -> None:
        try:
            slices = self._assembler.receive(data, first=first, last=last)
        except ChecksumMismatch:
            raise
        except BinlogError as error:
            if self._assembler.format is None:
                raise BinlogError(f"{self._name}: {error}") from error
            raise _TornError(f"at offset {self._position}: {error}") from error
        for piece in slices:
            if piece.end is None or (piece.end.transactional and self._only_non_transactional):
                continue
            self._groups.append(
                ScannedGroup(
                    gtid=piece.gtid,
                    flags2=piece.flags2,
                    transactional=piece.end.transactional,
                    end_position=end,
                    statement=piece.end.statement,
                )
            )


class _TornError(Exception):
    """A binlog file ends in the middle of an event, or in invalid bytes."""
