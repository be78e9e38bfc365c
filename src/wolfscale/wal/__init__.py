"""The write-ahead log stores checksummed, compressed records by index, with one sync per append.

The log treats indexes, terms, kinds and keys as numbers and data as bytes, and knows nothing of Raft's rules,
MariaDB or the network. DESIGN.md describes the file formats and crash recovery.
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
