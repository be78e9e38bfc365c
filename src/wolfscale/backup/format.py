"""This module defines the parts of a backup file, and does no I/O; see DESIGN.md."""

import struct
from enum import IntEnum
from typing import Final

import msgspec

VERSION: Final = 1
"""The format version rises when an older WolfScale could not read the file, but not for new fields."""
FIRST_WORD: Final = b"wolfscale-backup "
"""A backup's first line is this word and the format version, so that anybody can see what the file is."""
MAX_FIRST_LINE: Final = 32

PART: Final = struct.Struct(">BII")
"""Each part of a backup file begins with its kind, its length and its CRC-32."""
PIECE_BYTES: Final = 1 << 20
"""The xbstream data is compressed in pieces of this size."""
MAX_PART: Final = 2 * PIECE_BYTES
DIGEST_BYTES: Final = 32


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


class Header(msgspec.Struct, frozen=True, kw_only=True):
    """The header of a backup file holds the facts that are known when the backup begins.

    Attributes:
        node: the member that the backup was taken from.
        server_version: the version of that member's MariaDB.
        wolfscale_version: the version of WolfScale that wrote the file.
        node_account: the name of the nodes' own account at localhost, which a new cluster has no use for.
        began_at: the time at which the backup began, in seconds since 1970.
        settings: the settings of that member's MariaDB; None until release 0.4.0.
    """

    node: str
    server_version: str
    wolfscale_version: str
    node_account: str
    began_at: float
    settings: Settings | None = None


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


def first_line() -> bytes:
    """Return the first line of a backup file, which names the format and its version."""
    return FIRST_WORD + b"%d\n" % VERSION
