"""A `CallStream` carries concurrent calls as framed MessagePack messages.

Calls between nodes and the control stream between a proxy and its node both use it. Each defines its own
message types, which are part of the protocol between releases.
"""

import contextlib
import itertools
from collections import deque
from collections.abc import Iterator

import msgspec
import trio

from wolfscale.host.net.frames import FrameBuffer, FrameError, build_frame

RECEIVE_BYTES = 64 * 1024


class CallStream[MessageT]:
    """A call stream lets one task receive messages, and any number of tasks send them while `run` lasts.

    A `send_all` that is cancelled may leave half a frame on the wire, which would end the stream for all
    tasks that share it. So one task does the sending, and each message is sent whole or not at all.

    Args:
        stream: the connection.
        decoder: the decoder for received messages.
        max_bytes: the longest message that is accepted.
    """

    def __init__(
        self, stream: trio.abc.Stream, decoder: msgspec.msgpack.Decoder[MessageT], max_bytes: int
    ) -> None:
        self.stream = stream
        self._decoder = decoder
        self._frames = FrameBuffer(max_bytes)
        self._received: deque[bytes] = deque()
        self._offered, self._taken = trio.open_memory_channel[bytes](0)

    async def run(self) -> None:
        """Send the messages of all tasks, until the stream is broken or closed."""
        with self._taken, contextlib.suppress(trio.BrokenResourceError, trio.ClosedResourceError):
            async for frame in self._taken:
                # A write takes two turns of the event loop, and a busy worker has only a few in a second.
                waiting = self._taken.statistics().tasks_waiting_send
                others = [self._taken.receive_nowait() for _ in range(waiting)]
                await self.stream.send_all(b"".join([frame, *others]))

    async def send(self, message: msgspec.Struct) -> None:
        """Wait until the sending task takes a message. If the wait is cancelled, none of the message is sent.

        Raises:
            trio.BrokenResourceError: `run` has ended, and nothing of the message is sent.
        """
        await self._offered.send(build_frame(msgspec.msgpack.encode(message)))

    async def receive(self) -> MessageT | None:
        """Return the next message, or None when the stream has ended or is broken.

        Raises:
            FrameError: the peer sent bytes that are not a valid message.
        """
        while not self._received:
            try:
                data = await self.stream.receive_some(RECEIVE_BYTES)
            except trio.BrokenResourceError, trio.ClosedResourceError:
                return None
            if not data:
                return None
            self._received.extend(self._frames.feed(data))
        try:
            return self._decoder.decode(self._received.popleft())
        except msgspec.MsgspecError as error:
            raise FrameError(f"a frame holds no valid message: {error}") from error


class PendingCall[ResponseT]:
    """A pending call is an RPC that waits for its response.

    Attributes:
        number: the number that identifies the call in the request and in the response.
        ended: an event that is set when the response has come, or when none will.
        response: the response; None until it has come.
    """

    def __init__(self, number: int) -> None:
        self.number = number
        self.ended = trio.Event()
        self.response: ResponseT | None = None


class PendingCalls[ResponseT]:
    """This table matches the responses of one stream with the calls that wait for them."""

    def __init__(self) -> None:
        self._numbers = itertools.count(1)
        self._calls: dict[int, PendingCall[ResponseT]] = {}
        self._closed = False

    @contextlib.contextmanager
    def open(self) -> Iterator[PendingCall[ResponseT]]:
        """Register a new call under a new number. A response that comes after the `with` block is dropped."""
        call: PendingCall[ResponseT] = PendingCall(next(self._numbers))
        self._calls[call.number] = call
        if self._closed:
            call.ended.set()
        try:
            yield call
        finally:
            del self._calls[call.number]

    def resolve(self, number: int, response: ResponseT) -> None:
        """Deliver a response to its call, if the call is still waiting."""
        if (call := self._calls.get(number)) is not None:
            call.response = response
            call.ended.set()

    def close(self) -> None:
        """End all current and future calls without a response."""
        self._closed = True
        for call in self._calls.values():
            call.ended.set()
