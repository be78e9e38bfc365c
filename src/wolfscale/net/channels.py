"""A channel: one of the connections that share a link, as a non-blocking socket without a descriptor.

Each side may have only so many bytes on their way that the other has not taken. So a reader that does not
read stops its own channel, and the link goes on.
"""

import errno
import socket
from collections import deque
from collections.abc import Callable
from select import EPOLLIN, EPOLLOUT
from typing import Protocol

from wolfscale.changes import Changes

WINDOW_BYTES = 1 << 19
"""On their way or unread, after which a sender waits; what a channel carries in one round trip at most."""
PIECE_BYTES = 1 << 15
"""Sent at a time. A whole one goes while there is any room, so a short message is never cut."""

Handler = Callable[[], object]
"""A function that is called when a descriptor or a channel is ready."""


class Carrier(Protocol):
    """The link, as its channels see it."""

    plain_socket: socket.socket

    def put(self, number: int, data: bytes | bytearray | memoryview) -> None:
        """Send a channel's bytes."""

    def grant_window(self, number: int, size: int) -> None:
        """Say that so many of those that came have been taken."""

    def drop(self, number: int) -> None:
        """Say that a channel is closed, and forget it."""

    def call_soon(self, handler: Handler) -> None:
        """See `EventLoop.call_soon`."""


class Channel:
    """One end of it. An `EventLoop` watches it as it does a descriptor.

    Attributes:
        carrier: its link.
    """

    __slots__ = (
        *("_changes", "_closed", "_end", "_handler", "_mask", "_number", "_pieces", "_room", "_taken"),
        "carrier",
    )

    def __init__(self, carrier: Carrier, number: int) -> None:
        self.carrier = carrier
        self._number = number
        self._pieces: deque[bytes] = deque()
        self._room = WINDOW_BYTES
        self._taken = 0
        """Bytes that were read, of which the other side has not heard."""
        self._end: int | None = None
        """Nothing more will come: 0 if the other side has closed it, else the number of an error."""
        self._closed = False
        self._handler: Handler | None = None
        self._mask = 0
        self._changes = Changes()

    @property
    def is_unanswered(self) -> bool:
        """Whether it is open and nothing has come on it yet."""
        return self._end is None and not self._pieces and not self._taken

    # As a socket

    def recv(self, size: int) -> bytes:
        """Some bytes, or none at the end.

        Raises:
            OSError: as of a non-blocking socket.
        """
        if not self._pieces:
            if self._end is None:
                raise BlockingIOError
            if self._end:
                raise OSError(self._end, "the link that this connection shares with others is gone")
            return b""
        data = self._pieces.popleft()
        if len(data) > size:
            self._pieces.appendleft(data[size:])
            data = data[:size]
        self._taken += len(data)
        if self._taken >= WINDOW_BYTES // 2:
            self.carrier.grant_window(self._number, self._taken)
            self._taken = 0
        return data

    def send(self, data: bytes | bytearray | memoryview) -> int:
        """Send some of the bytes; how many.

        Raises:
            OSError: as of a non-blocking socket.
        """
        if self._end is not None:
            raise BrokenPipeError(errno.EPIPE, "the connection has ended")
        if self._room <= 0:
            raise BlockingIOError
        size = len(data)
        if size > PIECE_BYTES:
            data, size = data[:PIECE_BYTES], PIECE_BYTES
        self._room -= size
        self.carrier.put(self._number, data)
        return size

    def setblocking(self, flag: bool) -> None:
        """It never blocks."""
        assert not flag

    def fileno(self) -> int:
        """The link's descriptor, which is nobody else's to use; -1 once this side has closed the channel."""
        return -1 if self._closed else max(0, self.carrier.plain_socket.fileno())

    def close(self) -> None:
        """Close; the other side gets what was sent before."""
        if not self._closed:
            self._closed, self._end = True, errno.EBADF
            self._pieces.clear()
            self.forget()
            self._changes.notify()
            self.carrier.drop(self._number)

    # As a descriptor

    def watch(self, handler: Handler, mask: int) -> None:
        """Call the handler whenever the channel is ready; in place of the one before."""
        self._handler, self._mask = handler, mask
        if self._is_ready(mask):
            self.carrier.call_soon(self._serve)

    def forget(self) -> None:
        """Call it no more."""
        self._handler, self._mask = None, 0

    async def wait(self, mask: int) -> None:
        """Wait until it is ready; a checkpoint if it is not."""
        while not self._is_ready(mask):
            await self._changes.wait()

    def _is_ready(self, mask: int) -> bool:
        if self._end is not None:
            return True
        return bool((mask & EPOLLIN and self._pieces) or (mask & EPOLLOUT and self._room > 0))

    def _serve(self) -> None:
        self._changes.notify()
        if self._handler is not None and self._is_ready(self._mask):
            self._handler()
            if self._handler is not None and self._is_ready(self._mask):
                self.carrier.call_soon(self._serve)

    # What the link brings

    def on_data(self, data: bytes) -> None:
        """The other side has sent these."""
        self._pieces.append(data)
        handler = self._handler
        if handler is None or self._mask != EPOLLIN:
            self._serve()
            return
        handler()
        if self._pieces:
            self.carrier.call_soon(self._serve)

    def on_room(self, size: int) -> None:
        """It has taken so many."""
        self._room += size
        self._serve()

    def on_end(self, error: int = 0) -> None:
        """It has closed the channel; or the link is lost, with the number of an error."""
        if self._end is None:
            self._end = error
            self._serve()
