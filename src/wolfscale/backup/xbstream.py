"""This module cuts the stream of mariadb-backup into its chunks, and does no I/O.

The layout is that of `extra/mariabackup/xbstream_write.cc` in MariaDB's source.
"""

import posixpath
import struct
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

MAGIC: Final = b"XBSTCK01"
START: Final = struct.Struct("<8sBcI")
"""A chunk begins with the magic, flags, its type, and the length of the path that follows."""
PAYLOAD: Final = struct.Struct("<QQI")
"""The path of a chunk of the type P is followed by the payload's length, file offset and CRC-32."""
MAX_PAYLOAD: Final = 64 << 20
"""mariadb-backup reads 640 pages at a time, which are 10 MiB by default, and 40 MiB at most."""
_MAX_PATH: Final = 512
_AFTER_PATH: Final = {b"P": PAYLOAD.size, b"E": 0, b"S": 8}
"""These types write to one file, end it, or seek in it; so many bytes of their head follow the path."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Chunk:
    """A chunk is a part of the stream that concerns one file, or a piece of the stream's unknown rest.

    Attributes:
        path: the file; None for the rest, which may concern any file.
        head: the bytes before the payload.
        payload: the file's bytes, if it has any.
        offset: the payload's place in its file.
        position: the payload's place in the stream.
    """

    path: bytes | None
    head: bytes
    payload: bytes
    offset: int
    position: int


class Splitter:
    """A splitter returns each byte of a stream once, and in order, whatever the stream holds.

    The rest begins at the first chunk of another kind, such as the renaming of a file near the end.
    """

    def __init__(self) -> None:
        self._buffer = bytearray()
        self._position = 0
        self._is_at_rest = False

    def feed(self, data: bytes) -> Iterator[Chunk]:
        """Yield the chunks that further bytes complete."""
        self._buffer += data
        while not self._is_at_rest and (chunk := self._next()) is not None:
            yield chunk
        if self._is_at_rest:
            yield from self.end()

    def end(self) -> Iterator[Chunk]:
        """Yield the bytes that are left."""
        if self._buffer:
            yield self._take(None, 0, len(self._buffer))

    def _next(self) -> Chunk | None:
        buffer = self._buffer
        if len(buffer) < START.size:
            return None
        magic, _, kind, length = START.unpack_from(buffer)
        self._is_at_rest = magic != MAGIC or kind not in _AFTER_PATH or length > _MAX_PATH
        path_end = START.size + length
        if self._is_at_rest or len(buffer) < (head := path_end + _AFTER_PATH[kind]):
            return None
        size, offset, _ = PAYLOAD.unpack_from(buffer, path_end) if kind == b"P" else (0, 0, 0)
        self._is_at_rest = size > MAX_PAYLOAD
        if self._is_at_rest or len(buffer) < head + size:
            return None
        return self._take(posixpath.normpath(bytes(buffer[START.size : path_end])), head, size, offset)

    def _take(self, path: bytes | None, head: int, size: int, offset: int = 0) -> Chunk:
        with memoryview(self._buffer) as view:
            chunk = Chunk(
                path=path,
                head=bytes(view[:head]),
                payload=bytes(view[head : head + size]),
                offset=offset,
                position=self._position + head,
            )
        del self._buffer[: head + size]
        self._position += head + size
        return chunk
