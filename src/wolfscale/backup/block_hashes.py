"""The hashes of a full backup's blocks are an SQLite database, so that memory does not grow with the data."""

import sqlite3
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from operator import eq
from pathlib import Path
from typing import Final

from wolfscale.backup.errors import BackupNotWritten
from wolfscale.backup.format import BLOCK_BYTES, HASH_BYTES, hash_of
from wolfscale.backup.xbstream import Chunk

_SCHEMA: Final = """
    PRAGMA journal_mode = OFF;
    PRAGMA synchronous = OFF;
    CREATE TABLE IF NOT EXISTS chunk (position INTEGER PRIMARY KEY, hashes BLOB NOT NULL);
    CREATE TABLE IF NOT EXISTS clue (clue BLOB PRIMARY KEY, position INTEGER NOT NULL) WITHOUT ROWID;
"""
_FIND: Final = "SELECT position FROM clue WHERE clue = ? AND position >= ?"
_FIRST_CLUES: Final = 8
_CLUE_STEP: Final = 64
"""A chunk is recognised under another name by one of its first blocks, or by one in so many of the others."""
_EMPTY: Final = hash_of(bytes(BLOCK_BYTES))


class BlockHashes:
    """This object holds the hashes of one backup's chunks, and finds the chunk that a later one resembles.

    Its calls block, may come from any thread, and raise `BackupNotWritten` if the file cannot be used.

    Args:
        path: the file, which is created if it is missing.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        self._lock = threading.Lock()  # a cancelled backup leaves its thread behind
        with self._using():
            self._database = sqlite3.connect(path, check_same_thread=False)
            self._database.executescript(_SCHEMA)

    def add(self, chunk: Chunk, hashes: Sequence[bytes]) -> None:
        """Note a chunk and the hashes of its blocks."""
        clues = [(clue, chunk.position) for clue in _clues(chunk, hashes)]
        with self._using():
            self._database.execute("INSERT INTO chunk VALUES (?, ?)", (chunk.position, b"".join(hashes)))
            self._database.executemany("INSERT OR IGNORE INTO clue VALUES (?, ?)", clues)

    def commit(self) -> None:
        """Write all that was added into the file."""
        with self._using():
            self._database.commit()

    def closest(self, chunk: Chunk, hashes: Sequence[bytes], not_before: int) -> tuple[int, bytes] | None:
        """Find the noted chunk that has the most blocks of another, and prefer the same file's.

        Returns:
            Its position, and for each of the other's blocks 1 if it is equal, or else 0. None if no chunk
                from the position `not_before` on has an equal block.
        """
        with self._using():
            found = (self._database.execute(_FIND, (clue, not_before)) for clue in _clues(chunk, hashes))
            positions = dict.fromkeys(position for rows in found for (position,) in rows)
            compared = [(position, self._equal_blocks(position, hashes)) for position in positions]
        return max((each for each in compared if any(each[1])), key=lambda each: sum(each[1]), default=None)

    def close(self) -> None:
        """Close the file."""
        with self._lock:
            self._database.close()

    def _equal_blocks(self, position: int, hashes: Sequence[bytes]) -> bytes:
        [(noted,)] = self._database.execute("SELECT hashes FROM chunk WHERE position = ?", (position,))
        theirs = (noted[at : at + HASH_BYTES] for at in range(0, len(hashes) * HASH_BYTES, HASH_BYTES))
        return bytes(map(eq, hashes, theirs, strict=True))

    @contextmanager
    def _using(self) -> Iterator[None]:
        try:
            with self._lock:
                yield
        except sqlite3.Error as error:
            raise BackupNotWritten(f"the hashes cannot be kept in {self._path.parent}: {error}") from error


def _clues(chunk: Chunk, hashes: Sequence[bytes]) -> Iterator[bytes]:
    """Yield what a chunk may share with its counterpart: its file's name, or else some of its blocks."""
    yield hash_of(b"%d %b" % (chunk.offset, chunk.path or b""))
    for number, block in enumerate(hashes):
        if (number < _FIRST_CLUES or number % _CLUE_STEP == 0) and block != _EMPTY:
            yield hash_of(b"%d/%d %b" % (chunk.offset, number, block))
