"""Rows after a savepoint wait here until their transaction ends, so that the leader never gets a savepoint.

A server logs ROLLBACK TO only in rare transactions, but nothing announces those, and it logs no RELEASE.
"""

import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import IO

import msgspec
from cryptography.fernet import Fernet

from wolfscale.importing.errors import ImportFailed
from wolfscale.mysql.names import collated, upper_case

_Item = bytes | str
_ITEM_BYTES = 64
"""Python needs about this much memory for an item beside its content."""


class Unsent:
    """This stack holds one transaction's parts (bytes) and the names of its savepoints (str).

    Attributes:
        memory_bytes: the size of the items that are in memory.
        has_savepoint: whether a part of the stack may yet be rolled back.
    """

    def __init__(self) -> None:
        self.memory_bytes = 0
        self.has_savepoint = False
        self._items: list[_Item] = []
        self._file: IO[bytes] | None = None
        self._chunks: list[range] = []
        self._cipher = Fernet(Fernet.generate_key())  # The rows may be those of encrypted tables.

    def push(self, item: _Item) -> None:
        """Add a part or a savepoint."""
        self._items.append(item)
        self.memory_bytes += len(item) + _ITEM_BYTES
        self.has_savepoint |= isinstance(item, str)

    def spill(self) -> None:
        """Move the older half of the items in memory to a file; a rollback mostly needs only the newer."""
        older = self._items[: (len(self._items) + 1) // 2]
        start = self._chunks[-1].stop if self._chunks else 0
        with self._opened(start) as file:
            written = file.write(self._cipher.encrypt(msgspec.msgpack.encode(older)))
            file.flush()
        self._chunks.append(range(start, start + written))
        self.memory_bytes -= sum(len(item) + _ITEM_BYTES for item in older)
        del self._items[: len(older)]

    def roll_back(self, name: str) -> bool:
        """Drop all after the newest savepoint of a name, and return whether that is known for certain."""
        while self._items or self._chunks:
            if not self._items:
                for item in self._read(self._chunks.pop()):
                    self.push(item)
            if isinstance(top := self._items[-1], str) and any(alike := _are_alike(top, name)):
                return all(alike)
            self.memory_bytes -= len(self._items.pop()) + _ITEM_BYTES
        return False

    def spilled(self) -> Iterator[bytes]:
        """Yield the events in the file, oldest first."""
        for chunk in self._chunks:
            yield _events(self._read(chunk))

    def clear(self) -> bytes:
        """Empty the stack and delete its file, and return the events that were in memory."""
        events = _events(self._items)
        self._items, self.memory_bytes, self.has_savepoint = [], 0, False
        if self._file is not None:
            with suppress(OSError):  # After a failed write, the file tries to write again.
                self._file.close()
            self._file, self._chunks = None, []
        return events

    def _read(self, chunk: range) -> list[_Item]:
        with self._opened(chunk.start) as file:
            return list(msgspec.msgpack.decode(self._cipher.decrypt(file.read(len(chunk)))))

    @contextmanager
    def _opened(self, offset: int) -> Iterator[IO[bytes]]:
        try:
            self._file = self._file or tempfile.TemporaryFile()  # noqa: SIM115 - `clear` closes it
            self._file.seek(offset)
            yield self._file
        except OSError as error:
            raise ImportFailed(
                f"a large transaction with savepoints cannot be kept in {tempfile.tempdir} ({error}): make "
                "room there, and run `wolfscale import resume`"
            ) from error


def _events(items: list[_Item]) -> bytes:
    return b"".join([item for item in items if isinstance(item, bytes)])


def _are_alike(one: str, other: str) -> list[bool]:
    """Return whether two savepoints have the same name, by each collation that a source may use for them."""
    return [key(one) == key(other) for key in (collated, upper_case)]
