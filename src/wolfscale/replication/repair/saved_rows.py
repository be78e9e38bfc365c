"""A repair writes rows as INSERT statements: those that it fetches, and those that it replaces."""

import contextlib
import os
import re
import shutil
import time
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import IO, Self

import trio

from wolfscale.common import logs
from wolfscale.host.durability import sync_directory
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.client import Row
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.literals import identifier
from wolfscale.replication.comparison.reader import ROW_SESSION, Reader, quoted
from wolfscale.replication.comparison.rows import Table
from wolfscale.replication.errors import BeyondRepair

log = logs.logger("wolfscale.replication.repair")

REPLACED_DIRECTORY = "replaced-rows"
INSERT_BYTES = 1 << 18
RESERVED_BYTES = 1 << 30
KEPT_DAYS, KEPT_BYTES = 90, 1 << 30
"""Saved rows may exist nowhere else, so they are deleted only beyond both of these limits."""

_FILE_NAME = re.compile(r"\d{8}T\d{6}Z\.sql")


def append_with_room(file: IO[bytes], data: bytes) -> None:
    """Append to a file, unless it would take the last of the space that the node's log needs."""
    if shutil.disk_usage(file.fileno()).free < min(file.tell(), RESERVED_BYTES):
        raise BeyondRepair("the disk has no room for the rows that differ")
    file.write(data)


class SavedRows:
    """The rows that one repair removes are appended to an SQL file, which is created with the first of them.

    Attributes:
        path: the file.
        count: the number of rows saved so far.
    """

    def __init__(self, path: Path) -> None:
        self.path = path
        self.count = 0
        self._has_written = False

    @classmethod
    def beside(cls, directory: Path) -> Self:
        """Return a file that is named after the present time, given the directory of the node record."""
        return cls(directory / REPLACED_DIRECTORY / time.strftime("%Y%m%dT%H%M%SZ.sql", time.gmtime()))

    async def save(self, reader: Reader, table: Table, condition: str) -> None:
        """Append the rows that meet a condition."""
        self.count += await as_inserts(reader, table, condition, self.write)

    async def write(self, text: str) -> None:
        """Append a statement or a comment."""
        if not self._has_written:
            self._has_written = True
            await self._delete_expired()
        await trio.to_thread.run_sync(self._append, text)

    async def _delete_expired(self) -> None:
        try:
            for path in await trio.to_thread.run_sync(_expired, self.path.parent):
                log.warning(
                    "deleting old rows that a repair had replaced",
                    file=path,
                    kept_days=KEPT_DAYS,
                    kept_mb=KEPT_BYTES >> 20,
                )
                await trio.Path(path).unlink(missing_ok=True)
        except OSError as error:
            log.warning("old files of replaced rows cannot be deleted: move them away", reason=str(error))

    def _append(self, text: str) -> None:
        self.path.parent.mkdir(mode=0o700, exist_ok=True)
        with open(os.open(self.path, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600), "ab") as file:
            head = "" if file.tell() else f"-- A repair has replaced these rows.\n{ROW_SESSION};\n"
            append_with_room(file, f"{head}{text};\n".encode(errors="surrogateescape"))

    def sync(self) -> None:
        """Make the saved rows durable. This call blocks."""
        with contextlib.suppress(FileNotFoundError), self.path.open("rb") as file:
            os.fsync(file.fileno())
            sync_directory(self.path.parent)


def _expired(directory: Path) -> list[Path]:
    """Return the files older than `KEPT_DAYS` for which the newer of them leave no room in `KEPT_BYTES`."""
    files = {path: path.lstat() for path in directory.glob("*") if _FILE_NAME.fullmatch(path.name)}
    cutoff = time.time() - KEPT_DAYS * 86400
    expired, room = [], KEPT_BYTES
    for path in sorted((path for path in files if files[path].st_mtime < cutoff), reverse=True):
        if files[path].st_size > room:
            expired.append(path)
        else:
            room -= files[path].st_size
    return expired


async def as_inserts(
    reader: Reader,
    table: Table,
    condition: str,
    write: Callable[[str], Awaitable[None]],
    *,
    into: TableName | None = None,
) -> int:
    """Pass the rows that meet a condition to `write` as INSERT statements, and return their number."""
    names = ", ".join(identifier(column.name) for column in table.columns)
    head = f"INSERT INTO {quoted(into or table.name)} ({names}) VALUES\n"
    batch: list[str] = []
    size = count = 0

    async def flush() -> None:
        nonlocal size
        if batch:
            await write(head + ",\n".join(batch))
        batch.clear()
        size = 0

    async def take(row: Row) -> None:
        nonlocal size, count
        if row[0] is None:
            raise BeyondRepair(f"a row of {table.name} is too long for a statement")
        batch.append(row[0])
        size, count = size + len(row[0]), count + 1
        if size >= INSERT_BYTES:
            await flush()

    try:
        await reader.scan(table.tuples(condition), take)
    except ServerError:
        await flush()  # the rows before a corrupt page are worth saving
        raise
    await flush()
    return count
