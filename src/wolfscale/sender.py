"""Frames of many tasks on one stream, of which any task may be cancelled."""

import contextlib

import trio


class Sender:
    """Sends each frame whole or not at all, in the order in which they come.

    A `send_all` that is cancelled may leave half a frame on the wire, which would end the stream for all who
    share it. So one task does the sending, and lives as long as the stream.
    """

    def __init__(self, stream: trio.abc.SendStream) -> None:
        self._stream = stream
        self._offered, self._taken = trio.open_memory_channel[bytes](0)

    async def run(self) -> None:
        """Send what is handed over; returns when the stream is broken or closed."""
        with self._taken, contextlib.suppress(trio.BrokenResourceError, trio.ClosedResourceError):
            async for frame in self._taken:
                await self._stream.send_all(frame)

    async def send(self, frame: bytes) -> None:
        """Wait until it is this frame's turn. A checkpoint; cancelled, nothing of the frame is sent.

        Raises:
            trio.BrokenResourceError: `run` has ended; nothing of the frame is sent.
        """
        await self._offered.send(frame)
