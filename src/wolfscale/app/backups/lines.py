"""A node and its keeper exchange lines of JSON over pipes."""

from collections.abc import AsyncGenerator

import msgspec
import trio

from wolfscale.app.child_messages import encoded


async def send_line(stream: trio.abc.SendStream, message: msgspec.Struct) -> None:
    """Send a message as one line."""
    await stream.send_all(encoded(message) + b"\n")


async def lines_of(stream: trio.abc.ReceiveStream) -> AsyncGenerator[bytes, None]:
    """Yield the complete lines of a stream, until it ends."""
    rest = b""
    async for data in stream:
        *lines, rest = (rest + data).split(b"\n")
        for line in lines:
            yield line
