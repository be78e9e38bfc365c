"""This module defines the parts of a backup file, and does no I/O; see DESIGN.md."""

import hashlib
import struct
from collections.abc import Iterable
from enum import IntEnum
from typing import Final

import msgspec

VERSION: Final = 2
"""The format version rises when an older WolfScale could not read the file, but not for new fields."""
FULL_VERSION: Final = 1
"""Only a differential backup needs a later version than this."""
FIRST_WORD: Final = b"wolfscale-backup "
"""A backup's first line is this word and the format version, so that anybody can see what the file is."""
MAX_FIRST_LINE: Final = 32

PART: Final = struct.Struct(">BII")
"""Each part of a backup file begins with its kind, its length and its CRC-32."""
PIECE_BYTES: Final = 1 << 20
"""The xbstream data is compressed in pieces of this size."""
MAX_PART: Final = 2 * PIECE_BYTES
DIGEST_BYTES: Final = 32

BLOCK_BYTES: Final = 16 << 10
"""A differential backup stores or leaves out blocks of this size, which is that of InnoDB's pages."""
HASH_BYTES: Final = 16
RECORD: Final = struct.Struct(f">QIIII{HASH_BYTES}s")
"""A differential backup's record of a chunk begins with its turn, four sizes, and the chunk's checksum.

The sizes are those of the chunk's payload, and of the three fields that follow: the chunk's head, a byte for
each block that is 1 if the base has it (none if the base has no block), and the other blocks as an LZ4 block.
"""


class Kind(IntEnum):
    """The kind says what a part of a backup file holds; it is a number because it is stored in the file."""

    HEADER = 1
    DATA = 2
    END = 3


Zone = tuple[tuple[int, int], ...]
"""A time zone is a list of Unix times, beginning with 0, and the UTC offset in seconds from each on."""


class Settings(msgspec.Struct, frozen=True, kw_only=True):
    """These settings of a server decide what the log's DDL does, and are in neither the data nor the log.

    Attributes:
        options: the values of system variables, except those that clients have set with SET GLOBAL.
        zone: the time zone that the server calls SYSTEM.
    """

    options: dict[str, str]
    zone: Zone


class Base(msgspec.Struct, frozen=True, kw_only=True):
    """A differential backup depends on the full backup with this name, SHA-256, and size of xbstream data."""

    name: str
    checksum: str
    data_bytes: int


class Header(msgspec.Struct, frozen=True, kw_only=True):
    """The header of a backup file holds the facts that are known when the backup begins.

    Attributes:
        node: the member that the backup was taken from.
        server_version: the version of that member's MariaDB.
        wolfscale_version: the version of WolfScale that wrote the file.
        node_account: the name of the nodes' own account at localhost, which a new cluster has no use for.
        began_at: the time at which the backup began, in seconds since 1970.
        settings: the settings of that member's MariaDB; None until release 0.4.0.
        base: the full backup that a differential one depends on; None in a full backup.
    """

    node: str
    server_version: str
    wolfscale_version: str
    node_account: str
    began_at: float
    settings: Settings | None = None
    base: Base | None = None


class End(msgspec.Struct, frozen=True, kw_only=True):
    """The end part of a backup file holds the facts that are known when the backup is complete.

    Attributes:
        gtid: the GTID of the backup's last transaction; empty if it is unknown, in which case no binlog
            archive can be applied.
        data_bytes: the uncompressed size of the xbstream data.
        ended_at: the time at which the backup ended, in seconds since 1970; the data is from shortly before.
        marks: the events with the marks of sequences that the log has for that transaction.
    """

    gtid: str
    data_bytes: int
    ended_at: float
    marks: bytes = b""


def first_line(header: Header) -> bytes:
    """Return the first line of a backup file, which names the format and its version."""
    return FIRST_WORD + b"%d\n" % (FULL_VERSION if header.base is None else VERSION)


def blocks_of(payload: bytes | memoryview) -> list[memoryview]:
    """Cut a chunk's payload into blocks, of which the last may be short."""
    view = memoryview(payload)
    return [view[at : at + BLOCK_BYTES] for at in range(0, len(view), BLOCK_BYTES)]


def hash_of(data: bytes | memoryview) -> bytes:
    """Return the beginning of a SHA-256. A CRC-32 could miss a change of a page that ends with its own."""
    return hashlib.sha256(data).digest()[:HASH_BYTES]


def checksum_of(head: bytes | memoryview, hashes: Iterable[bytes]) -> bytes:
    """Return the checksum of a chunk, given its head and the hashes of its blocks."""
    return hash_of(b"".join((head, *hashes)))
