"""Length-prefixed frames delimit the messages on every stream between nodes.

A frame is a 4-byte big-endian length and that many bytes. The length is checked against a limit before
anything is stored, so a peer cannot make this node hold more than it agreed to.
"""

import struct
from collections.abc import Iterable, Iterator

import trio

from wolfscale.errors import WolfScaleError

HEADER = struct.Struct(">I")
MAX_HELLO_BYTES = 64 * 1024


class FrameError(WolfScaleError):
    """A peer sent bytes that are not a valid frame or message, so its stream is closed."""


def build_frame(payload: bytes) -> bytes:
    """Build a frame by prefixing a payload with its length."""
    return HEADER.pack(len(payload)) + payload


class FrameBuffer:
    """A frame buffer cuts a byte stream into frames, without doing any I/O.

    Args:
        max_bytes: the longest payload that is accepted.
    """

    __slots__ = ("_data", "_max_bytes")

    def __init__(self, max_bytes: int) -> None:
        self._data = bytearray()
        self._max_bytes = max_bytes

    def feed(self, data: bytes | bytearray) -> Iterable[bytes]:
        """Add received bytes, and return the payloads of the frames that they complete.

        The caller must exhaust the returned iterable before the next call.

        Raises:
            FrameError: a frame is longer than the limit, which may be raised only during the iteration. The
                stream cannot be read any further.
        """
        if not self._data and HEADER.size <= len(data) <= self._max_bytes:
            (length,) = HEADER.unpack_from(data)
            if length == len(data) - HEADER.size:
                return (bytes(data[HEADER.size :]),)  # one whole frame, as nearly always
        return self._cut(data)

    def _cut(self, data: bytes | bytearray) -> Iterator[bytes]:
        self._data += data
        at = 0
        while len(self._data) - at >= HEADER.size:
            (length,) = HEADER.unpack_from(self._data, at)
            if length > self._max_bytes:
                raise FrameError(f"a frame of {length} bytes (at most {self._max_bytes} are taken)")
            end = at + HEADER.size + length
            if len(self._data) < end:
                break
            with memoryview(self._data) as view:
                payload = bytes(view[at + HEADER.size : end])
            yield payload
            at = end
        del self._data[:at]


async def read_frame(stream: trio.abc.ReceiveStream, max_bytes: int = MAX_HELLO_BYTES) -> bytes:
    """Read exactly one frame, and no byte of what follows it.

    The call is a trio checkpoint. A cancelled read leaves the stream unusable.

    Raises:
        FrameError: the stream ended inside the frame, or the frame is too long.
        trio.BrokenResourceError: the connection was lost.
    """
    (length,) = HEADER.unpack(await _read_exactly(stream, HEADER.size))
    if length > max_bytes:
        raise FrameError(f"a frame of {length} bytes (at most {max_bytes} are taken)")
    return await _read_exactly(stream, length)


async def _read_exactly(stream: trio.abc.ReceiveStream, size: int) -> bytes:
    data = bytearray()
    while len(data) < size:
        more = await stream.receive_some(size - len(data))
        if not more:
            raise FrameError(f"the stream ended after {len(data)} of {size} bytes")
        data += more
    return bytes(data)
