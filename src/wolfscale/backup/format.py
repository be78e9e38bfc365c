"""The parts of a backup's file; see DESIGN.md. Pure."""

import struct
from enum import IntEnum
from typing import Final

import msgspec

VERSION: Final = 1
"""Raised when an older WolfScale could not read the file any more; new fields alone need no other one."""
FIRST_WORD: Final = b"wolfscale-backup "
"""Begins the first line, which ends with the version: anybody can see what the file is."""
MAX_FIRST_LINE: Final = 32

PART: Final = struct.Struct(">BII")
"""Before each part: its kind, its length, its CRC-32."""
PIECE_BYTES: Final = 1 << 20
"""How much of the archive is compressed at once."""
MAX_PART: Final = 2 * PIECE_BYTES
DIGEST_BYTES: Final = 32


class Kind(IntEnum):
    """What a part holds (a number because it stands in the file)."""

    HEADER = 1
    DATA = 2
    END = 3


class Header(msgspec.Struct, frozen=True, kw_only=True):
    """What is known when a backup begins.

    Attributes:
        node: the member that it was taken from.
        server_version: its MariaDB's.
        wolfscale_version: what wrote the file.
        node_account: the name of the nodes' own account at localhost, which a new cluster has no use for.
        began_at: seconds since 1970.
    """

    node: str
    server_version: str
    wolfscale_version: str
    node_account: str
    began_at: float


class End(msgspec.Struct, frozen=True, kw_only=True):
    """What is known when it is whole.

    Attributes:
        gtid: the last transaction that is in it; empty: unknown, and no archive can be added.
        data_bytes: the size of the archive.
        ended_at: seconds since 1970; the data is of a moment shortly before.
    """

    gtid: str
    data_bytes: int
    ended_at: float


def first_line() -> bytes:
    """The file's first line."""
    return FIRST_WORD + b"%d\n" % VERSION
