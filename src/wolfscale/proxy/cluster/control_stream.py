"""The control stream links a proxy worker to its node: the node pushes views, and both send requests.

A frame is a length (4 bytes, big endian) and a msgpack message. The node pushes a view at once and after each
change, and the newest view wins. The worker's requests are the methods of `NodeCalls`. The worker exits
when the stream ends, since it knows nothing of the cluster without a node.
"""

import contextlib
from collections.abc import Awaitable, Callable
from typing import Any

import msgspec
import trio

from wolfscale.errors import WolfScaleError
from wolfscale.host.net.frames import FrameError
from wolfscale.host.net.rpc import CallStream, PendingCalls
from wolfscale.proxy.cluster.declared_calls import DECLARATIONS, REQUEST_TIMEOUT_S
from wolfscale.proxy.cluster.follow_requests import FollowRequests
from wolfscale.proxy.cluster.node_link import NodeLink
from wolfscale.proxy.cluster.progress import Progress
from wolfscale.proxy.cluster.shared_numbers import SharedNumbers
from wolfscale.proxy.cluster.view import View, Views
from wolfscale.proxy.errors import ControlLost

MAX_FRAME_BYTES = 1 << 24
"""A frame may be this long, which is far more than the list of a cluster's sessions and statements."""
MAX_REQUESTS = 4096
"""A worker may have this many requests pending; the node stops reading until it has responded to one."""


class PushedView(msgspec.Struct, frozen=True, tag="view"):
    """The node sends a worker its newest view, and the worker's slot among those that follow the node."""

    view: View
    place: int = 0


class ControlRequest(msgspec.Struct, frozen=True, tag="request"):
    """The worker or the node calls a function of the other end by name."""

    id: int
    name: str
    arguments: dict[str, Any] = {}


class ControlReply(msgspec.Struct, frozen=True, tag="reply"):
    """A reply carries the result of a request, or the reason why the request failed."""

    id: int
    result: Any = None
    error: str | None = None


Message = PushedView | ControlRequest | ControlReply

_decoder: msgspec.msgpack.Decoder[Message] = msgspec.msgpack.Decoder(Message)


class _Frames(CallStream[Message]):
    """This call stream reports every failure as `ControlLost`."""

    def __init__(self, stream: trio.abc.Stream) -> None:
        super().__init__(stream, _decoder, MAX_FRAME_BYTES)

    async def send(self, message: msgspec.Struct) -> None:
        try:
            await super().send(message)
        except trio.BrokenResourceError as error:
            raise ControlLost("the control stream to the node broke") from error

    async def receive(self) -> Message | None:
        try:
            return await super().receive()
        except FrameError as error:
            raise ControlLost(f"the control stream is invalid: {error}") from error


Handler = Callable[[str, dict[str, Any]], Awaitable[Any]]
"""A handler executes a control request, given its name and arguments."""


class Caller(PendingCalls[ControlReply]):
    """A caller sends requests to the other end of a control stream, any number at a time.

    Attributes:
        is_local: whether the other end is a worker that shares its node's memory.
    """

    def __init__(self, frames: _Frames, other: str, *, is_local: bool = False) -> None:
        super().__init__()
        self.is_local = is_local
        self._frames = frames
        self._other = other

    async def request(self, name: str, **arguments: Any) -> Any:
        """Send a request to the other end, and return its result.

        This is a trio checkpoint. A request that is cancelled may still be executed.

        Raises:
            ControlLost: the other end is gone, did not respond in time, or responded with an error.
        """
        if self._closed:
            raise ControlLost(f"the {self._other} is gone")
        seconds = DECLARATIONS[name].timeout_seconds if name in DECLARATIONS else REQUEST_TIMEOUT_S
        with self.open() as call, trio.move_on_after(seconds):
            await self._frames.send(ControlRequest(call.number, name, arguments))
            await call.ended.wait()
        if call.response is None:
            raise ControlLost(f"the {self._other} did not respond to the request {name}")
        if call.response.error is not None:
            raise ControlLost(
                f"the {self._other} could not carry out the request {name}: {call.response.error}"
            )
        return call.response.result


async def _respond(frames: _Frames, handler: Handler | None, request: ControlRequest) -> None:
    try:
        if handler is None:
            raise WolfScaleError("the proxy is still starting")
        reply = ControlReply(request.id, await handler(request.name, request.arguments))
    except (WolfScaleError, OSError) as error:
        reply = ControlReply(request.id, error=str(error) or type(error).__name__)
    await frames.send(reply)


class ControlClient(NodeLink):
    """The control client is the proxy's end of the control stream.

    Attributes:
        views: the views that the node pushes.
        handler: the function that executes the node's requests.
    """

    def __init__(self, stream: trio.abc.Stream, numbers: SharedNumbers | None = None, place: int = 0) -> None:
        """Create the client; nothing is read until `run`.

        Args:
            stream: the stream to the node.
            numbers: the memory shared with the node; None if the views carry the positions.
            place: this process's slot in that memory.
        """
        self.views = Views(progress=Progress(numbers, place) if numbers else None)
        self.handler: Handler | None = None
        self._frames = _Frames(stream)
        self._caller = Caller(self._frames, "node")
        super().__init__(self._caller.request, numbers)
        self._follow_requests = FollowRequests(self.follow_server)
        self.views.follow_server = self._follow_requests.want

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Read the stream until the node closes it. The task counts as started once the first view arrives.

        Raises:
            ControlLost: the stream ended or broke.
        """
        lost = ControlLost("the node closed the control stream")
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._frames.run)
            nursery.start_soon(self._follow_requests.run)
            nursery.start_soon(self.marks.run)
            nursery.start_soon(self.procedures.run)
            nursery.start_soon(self.tables.requests.run)
            try:
                await self._read(nursery, task_status)
            except ControlLost as error:
                lost = error
            finally:
                self._caller.close()
            nursery.cancel_scope.cancel()
        raise lost

    async def _read(self, nursery: trio.Nursery, task_status: trio.TaskStatus[None]) -> None:
        started = False
        while (message := await self._frames.receive()) is not None:
            if isinstance(message, PushedView):
                self.views.place = message.place
                self.views.update(message.view)
                if not started:
                    started = True
                    task_status.started()
            elif isinstance(message, ControlReply):
                self._caller.resolve(message.id, message)
            else:
                nursery.start_soon(self._respond, message)

    async def _respond(self, request: ControlRequest) -> None:
        # The task that reads the stream notices if it breaks meanwhile.
        with contextlib.suppress(ControlLost):
            await _respond(self._frames, self.handler, request)


async def serve_control(
    stream: trio.abc.Stream,
    views: Views,
    handler: Handler,
    *,
    place: int = 0,
    is_local: bool = False,
    callers: set[Caller] | None = None,
    pause_seconds: float = 0.0,
    beside: Callable[[Caller], Awaitable[None]] | None = None,
) -> None:
    """Serve the node's end of a control stream: push views and execute requests until the worker is gone.

    Args:
        stream: the stream to one worker, which is closed on return.
        views: the views that the node updates.
        handler: the function that executes a request. A `WolfScaleError` or `OSError` is sent to the worker;
            any other exception is a bug and ends the node.
        place: the worker's slot among those that follow the node.
        is_local: whether the worker shares the node's memory.
        callers: a set that holds the `Caller` for this worker while the worker lives.
        pause_seconds: the minimum time between two views; changes in between are sent as one view.
        beside: a task that sends requests to this worker, and is cancelled when the stream ends.

    Raises:
        ControlLost: the worker sent an invalid message, or the stream broke.
    """
    frames = _Frames(stream)
    limit = trio.CapacityLimiter(MAX_REQUESTS)
    caller = Caller(frames, "proxy worker", is_local=is_local)

    async def push() -> None:
        sent: View | None = None
        while True:
            if views.current != sent:
                sent = views.current
                await frames.send(PushedView(sent, place))
                if pause_seconds:
                    await trio.sleep(pause_seconds)
            else:
                await views.changes.wait()

    async def handle(name: str, arguments: dict[str, Any]) -> Any:
        needs_leader = name in DECLARATIONS and DECLARATIONS[name].needs_leader
        with views.unless_cut_off() if needs_leader else contextlib.nullcontext():
            return await handler(name, arguments)
        raise WolfScaleError("it has not reached a leader within [proxy] write_wait_ms")

    async def respond(request: ControlRequest, borrower: object) -> None:
        try:
            await _respond(frames, handle, request)
        finally:
            limit.release_on_behalf_of(borrower)

    if callers is not None:
        callers.add(caller)
    try:
        async with stream, trio.open_nursery() as nursery:
            nursery.start_soon(frames.run)
            nursery.start_soon(push)
            if beside is not None:
                nursery.start_soon(beside, caller)
            while (message := await frames.receive()) is not None:
                if isinstance(message, ControlRequest):
                    borrower = object()
                    await limit.acquire_on_behalf_of(borrower)
                    nursery.start_soon(respond, message, borrower)
                elif isinstance(message, ControlReply):
                    caller.resolve(message.id, message)
            nursery.cancel_scope.cancel()
    finally:
        caller.close()
        if callers is not None:
            callers.discard(caller)
