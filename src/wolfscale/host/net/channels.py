"""A channel is one of the connections that share a link; it acts as a non-blocking socket with no descriptor.

Each side may have only a limited window of bytes that the other side has not yet read. So a reader that stops
reading stalls only its own channel, and the link continues.
"""

import errno
import socket
from collections import deque
from collections.abc import Callable
from select import EPOLLIN, EPOLLOUT
from typing import Protocol

from wolfscale.common.tasks.changes import Changes

WINDOW_BYTES = 1 << 19
"""A sender waits once this many bytes are in flight or unread; a round trip carries no more."""
PIECE_BYTES = 1 << 15
"""A channel sends up to this many bytes at once if its window is open, so a short message is never cut."""

Handler = Callable[[], object]
"""A handler is a function that is called when a descriptor or a channel is ready."""


class Carrier(Protocol):
    """A carrier is the interface that a shared link offers to its channels."""

    plain_socket: socket.socket

    def put(self, number: int, data: bytes | bytearray | memoryview) -> None:
        """Send a channel's bytes over the link."""

    def grant_window(self, number: int, size: int) -> None:
        """Report to the peer that `size` bytes of a channel have been read, which reopens its send window."""

    def half_close(self, number: int) -> None:
        """Notify the peer that a channel sends no more, but still receives."""

    def drop(self, number: int) -> None:
        """Notify the peer that a channel is closed, and forget the channel."""

    def call_soon(self, handler: Handler) -> None:
        """Schedule one call of a handler; see `EventLoop.call_soon`."""


class Channel:
    """This object is one end of a channel on a shared link. An `EventLoop` watches it like a descriptor.

    Attributes:
        carrier: the link that carries the channel.
    """

    __slots__ = (
        *("_changes", "_closed", "_end", "_handler", "_mask", "_number", "_pieces", "_room", "_taken"),
        *("_half_closed", "carrier"),
    )

    def __init__(self, carrier: Carrier, number: int) -> None:
        self.carrier = carrier
        self._number = number
        self._pieces: deque[bytes] = deque()
        self._room = WINDOW_BYTES
        self._taken = 0
        """This many bytes have been read but not yet reported to the peer."""
        self._end: int | None = None
        """This is set once no more data will come: to 0 if the peer closed the channel, else to an errno."""
        self._half_closed = False
        """This flag is true once the peer sends no more; it may still receive."""
        self._closed = False
        self._handler: Handler | None = None
        self._mask = 0
        self._changes = Changes()

    @property
    def lacks_response(self) -> bool:
        """Return whether the channel is open and has not received any data yet."""
        return self._end is None and not self._pieces and not self._taken

    @property
    def has_ended(self) -> bool:
        """Return whether the channel is closed or broken in both directions."""
        return self._end is not None

    # The socket interface

    def recv(self, size: int) -> bytes:
        """Return up to `size` received bytes, or b"" at the end of the stream.

        Raises:
            OSError: no data has arrived (`BlockingIOError`), or the channel is broken or closed.
        """
        if not self._pieces:
            if self._end is None and not self._half_closed:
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
        """Send some of the bytes on the channel, and return how many were sent.

        Raises:
            OSError: the send window is full (`BlockingIOError`), or the channel has ended.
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

    def shutdown(self, how: int) -> None:
        """End the stream that the peer receives; the other direction stays open."""
        assert how == socket.SHUT_WR
        if self._end is None:
            self.carrier.half_close(self._number)

    def setblocking(self, flag: bool) -> None:
        """Accept only non-blocking mode, since a channel never blocks."""
        assert not flag

    def fileno(self) -> int:
        """Return the link's descriptor, which callers must not use, or -1 after `close`."""
        return -1 if self._closed else max(0, self.carrier.plain_socket.fileno())

    def close(self) -> None:
        """Close the channel; the peer still receives the bytes that were sent before."""
        if not self._closed:
            self._closed, self._end = True, errno.EBADF
            self._pieces.clear()
            self.forget()
            self._changes.notify()
            self.carrier.drop(self._number)

    # The descriptor interface

    def watch(self, handler: Handler, mask: int) -> None:
        """Call the handler whenever the channel is ready, replacing the previous handler."""
        self._handler, self._mask = handler, mask
        if self._is_ready(mask):
            self.carrier.call_soon(self._serve)

    def forget(self) -> None:
        """Stop calling the channel's handler."""
        self._handler, self._mask = None, 0

    async def wait(self, mask: int) -> None:
        """Wait until the channel is ready. The call is a trio checkpoint only if it has to wait."""
        while not self._is_ready(mask):
            await self._changes.wait()

    def _is_ready(self, mask: int) -> bool:
        if self._end is not None:
            return True
        readable = self._pieces or self._half_closed
        return bool((mask & EPOLLIN and readable) or (mask & EPOLLOUT and self._room > 0))

    def _serve(self) -> None:
        self._changes.notify()
        if self._handler is not None and self._is_ready(self._mask):
            self._handler()
            if self._handler is not None and self._is_ready(self._mask):
                self.carrier.call_soon(self._serve)

    # Callbacks from the link

    def on_data(self, data: bytes) -> None:
        """Handle bytes that the peer has sent on the channel."""
        self._pieces.append(data)
        handler = self._handler
        if handler is None or self._mask != EPOLLIN:
            self._serve()
            return
        handler()
        if self._pieces:
            self.carrier.call_soon(self._serve)

    def on_room(self, size: int) -> None:
        """Handle the peer's report that it has read `size` bytes, which widens the send window."""
        self._room += size
        self._serve()

    def on_half_close(self) -> None:
        """Handle the peer's report that it sends no more."""
        self._half_closed = True
        self._serve()

    def on_end(self, error: int = 0) -> None:
        """Handle the end of the channel: the peer closed it, or the link was lost with errno `error`."""
        if self._end is None:
            self._end = error
            self._serve()
