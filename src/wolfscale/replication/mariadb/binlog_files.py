"""These helpers name positions in a server's binlog, and sort and delete its binlog and relay log files."""

from pathlib import Path

import msgspec

from wolfscale.replication.log.file_names import BINLOG_PREFIX
from wolfscale.replication.mariadb.settings import RELAY_LOG

REPLICATION_FILES = (
    "master.info",
    "master-*.info",
    "multi-master.info",
    "relay-log.info",
    "relay-log-*.info",
    f"{RELAY_LOG}*",
)
"""A server keeps its replication state and its relay logs in the files that match these patterns."""
BINLOG_FILES = (f"{BINLOG_PREFIX}*", "tc.log")


class BinlogPosition(msgspec.Struct, frozen=True, kw_only=True):
    """A position in a server's own binlog is a file name without directory and an offset in bytes."""

    file: str
    offset: int

    def __str__(self) -> str:
        return f"{self.file}:{self.offset}"


def order(file: str) -> tuple[str, int]:
    """Return the sort key of a binlog file: its base name, then its number."""
    base, _, number = file.rpartition(".")
    return base, int(number) if number.isdigit() else 0


def delete_files(directory: Path, patterns: tuple[str, ...]) -> None:
    """Delete the files (never directories, which are schemas) whose names match. Blocks.

    Raises:
        OSError: a file cannot be deleted.
    """
    for pattern in patterns:
        for path in directory.glob(pattern):
            if not path.is_dir():
                path.unlink(missing_ok=True)
