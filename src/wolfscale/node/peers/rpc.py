"""Nodes call each other through named RPCs, many of which share one stream for each address."""

from collections.abc import Awaitable, Callable

import msgspec
import trio

from wolfscale.common import logs
from wolfscale.errors import InvariantError, WolfScaleError
from wolfscale.host.net.dead_peers import STALLED_MS, is_unresponsive
from wolfscale.host.net.frames import FrameError
from wolfscale.host.net.rpc import CallStream, PendingCalls
from wolfscale.node.errors import LinkError, RpcFailed, RpcUnavailable, RpcUncertain
from wolfscale.node.peers.dialer import Dialer

log = logs.logger("wolfscale.node.rpc")

MAX_FRAME_BYTES = 8 * 1024 * 1024
MAX_CALLS_AT_ONCE = 256
"""At most this many RPCs of one stream run at once; further requests wait in the socket."""

IDLE_TIMEOUT = 60.0
"""An idle RPC stream is closed after this many seconds."""

OPEN_TIMEOUT = 2.0
"""Opening an RPC stream to a node times out after this many seconds."""

UNKNOWN_CALL = "UnknownCall"
"""A node responds with this kind of error to an RPC that it does not know, such as a newer version's."""

RpcHandler = Callable[[bytes], Awaitable[bytes]]
"""An RPC handler maps a request's payload to the response's; a `WolfScaleError` is sent to the caller."""


class Request(msgspec.Struct, frozen=True, array_like=True):
    """A request carries an RPC's number, name and payload on the wire."""

    number: int
    name: str
    payload: bytes


class Response(msgspec.Struct, frozen=True, array_like=True):
    """A response carries an RPC's result, or the class name and message of an error."""

    number: int
    payload: bytes
    error_kind: str = ""
    error_message: str = ""


_REQUESTS = msgspec.msgpack.Decoder(Request)
_RESPONSES = msgspec.msgpack.Decoder(Response)


class RpcServer:
    """The RPC server executes the RPCs that this node receives."""

    def __init__(self) -> None:
        self._handlers: dict[str, RpcHandler] = {}

    def handle(self, name: str, handler: RpcHandler) -> None:
        """Register the handler for the RPC `name`.

        Raises:
            InvariantError: the name has a handler already.
        """
        if name in self._handlers:
            raise InvariantError(f"calls of {name!r} have a handler already")
        self._handlers[name] = handler

    async def run_here(self, name: str, payload: bytes) -> bytes:
        """Execute an RPC's handler on this node.

        Raises:
            RpcFailed: the handler raised an error, or the RPC has no handler.
        """
        handler = self._handlers.get(name)
        if handler is None:
            raise RpcFailed(name, UNKNOWN_CALL, "this node knows no such call")
        try:
            return await handler(payload)
        except InvariantError:
            raise
        except (WolfScaleError, OSError) as error:  # a full disk is no bug, and needs no traceback
            raise RpcFailed(name, type(error).__name__, str(error)) from error

    async def serve(self, _kind: str, _header: bytes, stream: trio.abc.Stream) -> None:
        """Respond to the RPCs of one stream until the stream ends."""
        calls = CallStream(stream, _REQUESTS, MAX_FRAME_BYTES)
        slots = trio.Semaphore(MAX_CALLS_AT_ONCE)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(calls.run)
            while (request := await calls.receive()) is not None:
                await slots.acquire()
                nursery.start_soon(self._respond, request, calls, slots)
            nursery.cancel_scope.cancel()

    async def _respond(self, request: Request, calls: CallStream[Request], slots: trio.Semaphore) -> None:
        try:
            try:
                response = Response(request.number, await self.run_here(request.name, request.payload))
            except RpcFailed as error:
                reason = str(error.__cause__ or error)
                response = Response(request.number, b"", error.kind, reason)
            except InvariantError:
                raise
            except Exception as error:
                log.error(
                    "an RPC from a peer failed with an unexpected error", error=error, call=request.name
                )
                response = Response(request.number, b"", type(error).__name__, str(error))
            try:
                await calls.send(response)
            except trio.BrokenResourceError:
                log.debug("a caller is gone", call=request.name)
        finally:
            slots.release()


class _Channel:
    """A channel is the RPC stream to one address, with the RPCs that await a response on it."""

    __slots__ = ("calls", "pending", "scope")

    def __init__(self, stream: trio.abc.Stream) -> None:
        self.calls = CallStream(stream, _RESPONSES, MAX_FRAME_BYTES)
        self.pending = PendingCalls[Response]()
        self.scope = trio.CancelScope()

    def takes_calls(self) -> bool:
        stream = self.calls.stream
        stalled = isinstance(stream, trio.SSLStream) and is_unresponsive(
            stream.transport_stream.socket, STALLED_MS
        )
        return not (stalled or self.scope.cancel_called)


class RpcClient:
    """The RPC client calls other nodes, and keeps its streams open for reuse."""

    def __init__(self, dialer: Dialer) -> None:
        self._dialer = dialer
        self._channels: dict[str, _Channel] = {}
        self._opening: dict[str, trio.Lock] = {}
        self._failures: dict[str, tuple[float, LinkError]] = {}
        self._nursery: trio.Nursery | None = None

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Run the tasks of the client's streams until cancelled."""
        async with trio.open_nursery() as nursery:
            self._nursery = nursery
            try:
                task_status.started()
                await trio.sleep_forever()
            finally:
                self._nursery = None

    async def call(self, address: str, name: str, payload: bytes, *, timeout: float) -> bytes:
        """Send an RPC to a node and return its response.

        This is a trio checkpoint. A cancelled RPC may still be executed, and does not affect other RPCs.

        Raises:
            RpcUnavailable: the RPC was not executed; `__cause__` says why the node cannot be reached.
            RpcUncertain: the RPC may have been executed, but it timed out or the connection was lost.
            RpcFailed: the RPC's handler raised an error.
        """
        deadline = trio.current_time() + timeout
        try:
            with trio.fail_at(deadline):
                channel = await self._channel(address)
        except trio.TooSlowError:
            raise RpcUnavailable(f"{name}: {address} could not be reached within {timeout:.3g} s") from None
        channel.scope.deadline = max(channel.scope.deadline, deadline + IDLE_TIMEOUT)
        with channel.pending.open() as call:
            try:
                with trio.move_on_at(deadline) as unsent:
                    await channel.calls.send(Request(call.number, name, payload))
            except trio.BrokenResourceError:
                raise RpcUnavailable(f"{name}: the connection to {address} was lost") from None
            if unsent.cancelled_caught:
                raise RpcUnavailable(f"{name}: {address} did not take the call within {timeout:.3g} s")
            with trio.move_on_at(deadline):
                await call.ended.wait()
        if (response := call.response) is None:
            reason = (
                "the connection was lost" if call.ended.is_set() else f"no response within {timeout:.3g} s"
            )
            raise RpcUncertain(f"{name}: {reason} ({address}); whether that call was executed is unknown")
        if response.error_kind:
            raise RpcFailed(name, response.error_kind, response.error_message)
        return response.payload

    async def _channel(self, address: str) -> _Channel:
        arrived = trio.current_time()
        async with self._opening.setdefault(address, trio.Lock()):
            channel = self._channels.get(address)
            if channel is not None and channel.takes_calls():
                return channel
            self._running(address)
            failed_at, failure = self._failures.pop(address, (0.0, None))
            if failure is not None and failed_at >= arrived:
                # All callers that waited for the same attempt share its failure, instead of each retrying.
                self._failures[address] = failed_at, failure
                raise RpcUnavailable(str(failure)) from failure
            try:
                stream = await self._dialer.open_stream(address, "rpc", timeout=OPEN_TIMEOUT)
            except LinkError as error:
                self._failures[address] = trio.current_time(), error
                raise RpcUnavailable(str(error)) from error
            try:
                nursery = self._running(address)
            except RpcUnavailable:
                await trio.aclose_forcefully(stream)
                raise
            channel = self._channels[address] = _Channel(stream)
            channel.scope.deadline = trio.current_time() + IDLE_TIMEOUT
            nursery.start_soon(self._keep, address, channel)
            return channel

    def _running(self, address: str) -> trio.Nursery:
        """Return the nursery that runs the streams; it may close while a stream is being opened."""
        if self._nursery is None:
            raise RpcUnavailable(f"{address}: this node is not running")
        return self._nursery

    async def _keep(self, address: str, channel: _Channel) -> None:
        """Serve a channel until either direction ends, or the stream reaches its idle timeout."""

        async def send() -> None:
            await channel.calls.run()
            channel.scope.cancel()

        try:
            with channel.scope:
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(send)
                    await _read_responses(address, channel)
                    channel.scope.cancel()
        finally:
            if self._channels.get(address) is channel:
                del self._channels[address]
            channel.pending.close()
            await trio.aclose_forcefully(channel.calls.stream)


async def _read_responses(address: str, channel: _Channel) -> None:
    try:
        while (response := await channel.calls.receive()) is not None:
            channel.pending.resolve(response.number, response)
    except FrameError as error:
        log.warning(
            "closed the RPC connection to a peer that sent an invalid response",
            address=address,
            reason=str(error),
        )
