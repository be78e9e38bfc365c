"""The durable log: records by index, checksummed and compressed, one sync for each append.

It knows indexes, terms, kinds and keys as numbers and data as bytes; it knows no rule of Raft, nothing of
MariaDB and nothing of the network. How the bytes lie and what survives which crash is in DESIGN.md.
"""

from wolfscale.wal.errors import (
    WalBusy,
    WalCorrupt,
    WalError,
    WalFull,
    WalOutOfRange,
    WalSyncFailed,
    WalWriteFailed,
)
from wolfscale.wal.files import File, Files, OsFiles
from wolfscale.wal.record import Record
from wolfscale.wal.retention import SegmentInfo
from wolfscale.wal.stable import StableFile
from wolfscale.wal.wal import Wal, WalOptions

__all__ = [
    "File",
    "Files",
    "OsFiles",
    "Record",
    "SegmentInfo",
    "StableFile",
    "Wal",
    "WalBusy",
    "WalCorrupt",
    "WalError",
    "WalFull",
    "WalOptions",
    "WalOutOfRange",
    "WalSyncFailed",
    "WalWriteFailed",
]
