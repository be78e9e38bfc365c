"""The files in which a server keeps its binlog and its relay log: a place in one, their order, their end."""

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
"""What a server remembers of the primary that it replicates from."""
BINLOG_FILES = (f"{BINLOG_PREFIX}*", "tc.log")


class BinlogPosition(msgspec.Struct, frozen=True, kw_only=True):
    """A place in a server's own binlog: file name without directory, and offset in bytes."""

    file: str
    offset: int

    def __str__(self) -> str:
        return f"{self.file}:{self.offset}"


def order(file: str) -> tuple[str, int]:
    """Return what binlog files sort by: the base name, then the file's number."""
    base, _, number = file.rpartition(".")
    return base, int(number) if number.isdigit() else 0


def delete_files(directory: Path, patterns: tuple[str, ...]) -> None:
    """Delete the files (never directories, which are schemas) whose names match. Blocks.

    Raises:
        OSError: one cannot be deleted.
    """
    for pattern in patterns:
        for path in directory.glob(pattern):
            if not path.is_dir():
                path.unlink(missing_ok=True)
