"""An undo keeps all that grows with the transactions in a temporary SQLite database, which has no name."""

import os
import shutil
import sqlite3
from collections.abc import Iterator
from contextlib import closing, contextmanager
from typing import Final

from wolfscale.backup.undo.errors import UndoFailed
from wolfscale.backup.uploader.spool import RESERVE_BYTES
from wolfscale.errors import first_leaf

_ADVICE: Final = "make room there, or name another directory in TMPDIR"


@contextmanager
def open_spool() -> Iterator[sqlite3.Connection]:
    """Yield an empty database, whose file disappears even if the process is killed.

    Raises:
        UndoFailed: the block could not write to it.
    """
    try:
        with closing(sqlite3.connect("")) as spool:
            spool.executescript("PRAGMA temp_store=FILE; PRAGMA journal_mode=OFF; PRAGMA cache_size=-32000")
            yield spool
    except* sqlite3.OperationalError as group:
        cause = first_leaf(group)
        raise UndoFailed(f"the rows cannot be kept in {spool_directory()} ({cause}): {_ADVICE}") from group


def check_room() -> None:
    """Raise `UndoFailed` before the spool fills a disk, which may be the node's."""
    if shutil.disk_usage(directory := spool_directory()).free < RESERVE_BYTES:
        raise UndoFailed(f"less than {RESERVE_BYTES >> 20} MiB are free in {directory}: {_ADVICE}")


def spool_directory() -> str:
    """Return the directory that SQLite chooses."""
    places = (os.getenv("SQLITE_TMPDIR"), os.getenv("TMPDIR"), "/var/tmp", "/usr/tmp", "/tmp")
    return next((each for each in places if each and os.access(each, os.W_OK | os.X_OK)), ".")
