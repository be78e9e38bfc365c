"""A backup is uploaded in parts of one size, each a file that is tried again by itself.

So neither memory nor disk space grows with the data, no store's limit on an object or on its multipart
uploads matters, and a short outage does not end a backup of hours.
"""

import itertools
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO, Final

import trio

from wolfscale.backup.errors import StoreFailed
from wolfscale.backup.store.names import part_name
from wolfscale.backup.store.rclone import Remote
from wolfscale.backup.uploader.spool import require_room, scratch_directory

PART_BYTES: Final = 256 << 20
READ_BYTES: Final = 1 << 16
MAX_PAUSE_SECONDS: Final = 30.0


@dataclass(slots=True, kw_only=True)
class Upload:
    """An upload takes a backup through a pipe, and counts the parts that are in the store."""

    pipe: BinaryIO
    parts: int = 0


@asynccontextmanager
async def uploading(
    directory: Remote, backup: str, spool: Path, *, timeout_seconds: float, part_bytes: int = PART_BYTES
) -> AsyncIterator[Upload]:
    """Yield an upload for a thread to write to; all of its parts are in the store when the block has ended.

    Args:
        directory: the cluster's directory.
        backup: the backup's name.
        spool: the place for the parts, of which one is written while another is uploaded.
        timeout_seconds: the time after which a part that keeps failing ends the backup.
        part_bytes: the size of each part but the last.

    Raises:
        StoreFailed, OSError: a part cannot be written or uploaded; raised in an exception group.
    """
    sender, receiver = trio.open_memory_channel[Path](0)

    async def cut(source: trio.abc.ReceiveStream, place: Path) -> None:
        with sender:
            for number in itertools.count():
                if await _fill(part := place / str(number), source, part_bytes) == 0:
                    return
                await sender.send(part)

    async def put_all(upload: Upload) -> None:
        async for part in receiver:
            await put_patiently(directory, part, part_name(backup, upload.parts + 1), timeout_seconds)
            upload.parts += 1
            part.unlink()

    with scratch_directory(spool) as place:
        reading, writing = os.pipe()
        async with trio.lowlevel.FdStream(reading) as source, trio.open_nursery() as nursery:
            # A buffered file could not be closed while a write to it is blocked.
            with os.fdopen(writing, "wb", buffering=0) as pipe:
                upload = Upload(pipe=pipe)
                nursery.start_soon(cut, source, place)
                nursery.start_soon(put_all, upload)
                yield upload


async def _fill(part: Path, source: trio.abc.ReceiveStream, part_bytes: int) -> int:
    with part.open("wb") as file:
        while (left := part_bytes - file.tell()) and (
            data := await source.receive_some(min(left, READ_BYTES))
        ):
            require_room(part.parent)
            file.write(data)
        return file.tell()


async def put_patiently(directory: Remote, part: Path, name: str, timeout_seconds: float) -> None:
    """Upload a file, and try again until it has kept failing for a time; see `Remote.put`."""
    pause, deadline = 1.0, None
    while True:
        try:
            return await trio.to_thread.run_sync(directory.put, part, name)
        except StoreFailed:
            deadline = deadline or trio.current_time() + timeout_seconds
            if trio.current_time() + pause > deadline:
                raise
        await trio.sleep(pause)
        pause = min(2 * pause, MAX_PAUSE_SECONDS)
