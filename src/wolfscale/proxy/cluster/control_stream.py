"""The stream between a proxy worker and its node: views one way, requests and replies both.

Frames are a length (4 bytes, big endian) and a msgpack message. The node pushes a view at once and whenever
it has changed, newest wins; the worker asks what `ControlClient` has methods for. A stream that ends is the
worker's end too: without a node it knows nothing.
"""

import contextlib
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Any

import msgspec
import trio

from wolfscale.errors import WolfScaleError
from wolfscale.mysql.binlog.rows import WrittenGroup
from wolfscale.net.frames import FrameError
from wolfscale.net.rpc import CallStream, PendingCalls
from wolfscale.proxy.cluster.accounts import Account, parse_accounts
from wolfscale.proxy.cluster.follow_requests import FollowRequests
from wolfscale.proxy.cluster.id_requests import IdRequests
from wolfscale.proxy.cluster.kill_calls import KillCall, Killed
from wolfscale.proxy.cluster.processes import Processes
from wolfscale.proxy.cluster.progress import Progress
from wolfscale.proxy.cluster.standing_marks import StandingMarks
from wolfscale.proxy.cluster.view import View, Views
from wolfscale.proxy.errors import ControlLost

MAX_FRAME_BYTES = 1 << 24
"""Much more than the list of all sessions of a cluster, with what they run."""
REQUEST_TIMEOUT_S = 10.0
MAX_REQUESTS = 4096
"""Requests that one worker may have under way; the node reads no further until one is answered."""
_NEED_A_LEADER = frozenset(
    {
        "read_position",
        "is_written",
        "groups_written",
        "groups_written_by_unknown",
        "spread_settings",
        "intent_begin",
        "intent_end",
    }
)
"""Requests that a node which is cut off does not let wait."""


class PushedView(msgspec.Struct, frozen=True, tag="view"):
    """Node to proxy: the newest view, and the worker's place among those that follow the node."""

    view: View
    place: int = 0


class ProgressMade(msgspec.Struct, frozen=True, tag="progress"):
    """Node to a proxy that shares its memory and waits for news there: look again."""


class ControlRequest(msgspec.Struct, frozen=True, tag="request"):
    """A request, either way."""

    id: int
    name: str
    arguments: dict[str, Any] = {}


class ControlReply(msgspec.Struct, frozen=True, tag="reply"):
    """The reply to a request: its result, or the reason why there is none."""

    id: int
    result: Any = None
    error: str | None = None


Message = PushedView | ProgressMade | ControlRequest | ControlReply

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
"""Carries out a request by its name and arguments."""


class Caller(PendingCalls[ControlReply]):
    """Requests to the other end, any number at a time."""

    def __init__(self, frames: _Frames, other: str) -> None:
        super().__init__()
        self._frames = frames
        self._other = other

    async def request(self, name: str, **arguments: Any) -> Any:
        """Ask.

        Raises:
            ControlLost: the other end is gone, did not answer in time, or answered with an error. A
                checkpoint; a request that is cancelled may still be executed.
        """
        if self._closed:
            raise ControlLost(f"the {self._other} is gone")
        with self.open() as call, trio.move_on_after(REQUEST_TIMEOUT_S):
            await self._frames.send(ControlRequest(call.number, name, arguments))
            await call.ended.wait()
        if call.response is None:
            raise ControlLost(f"the {self._other} did not answer {name}")
        if call.response.error is not None:
            raise ControlLost(f"the {self._other} could not do {name}: {call.response.error}")
        return call.response.result


async def _answer(frames: _Frames, handler: Handler | None, request: ControlRequest) -> None:
    try:
        if handler is None:
            raise WolfScaleError("nothing is asked of a proxy that has not begun to serve")
        reply = ControlReply(request.id, await handler(request.name, request.arguments))
    except (WolfScaleError, OSError) as error:
        reply = ControlReply(request.id, error=str(error) or type(error).__name__)
    await frames.send(reply)


class ControlClient:
    """The proxy's end of the control stream: a `NodeLink`.

    Attributes:
        views: what the node pushes.
        handler: answers what the node asks.
    """

    def __init__(self, stream: trio.abc.Stream, progress: Progress | None = None) -> None:
        """Prepare; nothing is read yet.

        Args:
            stream: to the node.
            progress: in memory that is shared with the node; None: the views have the numbers.
        """
        self.views = Views(progress=progress)
        self.handler: Handler | None = None
        self._frames = _Frames(stream)
        self._caller = Caller(self._frames, "node")
        self._id_requests = IdRequests(self._ask_for_ids)
        self._follow_requests = FollowRequests(partial(self.request, "follow_server"))
        self._marks = StandingMarks(self.request)
        self.views.on_waits_for_server = self._follow_requests.want

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Read until the node closes; started once the first view is here.

        Raises:
            ControlLost: the stream ended or broke.
        """
        lost = ControlLost("the node closed the control stream")
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._frames.run)
            nursery.start_soon(self._follow_requests.run)
            nursery.start_soon(self._marks.run)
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
            elif isinstance(message, ProgressMade):
                self.views.changes.notify()
            elif isinstance(message, ControlReply):
                self._caller.resolve(message.id, message)
            else:
                nursery.start_soon(self._answer, message)

    async def _answer(self, request: ControlRequest) -> None:
        # A stream that breaks meanwhile is noticed where it is read.
        with contextlib.suppress(ControlLost):
            await _answer(self._frames, self.handler, request)

    async def request(self, name: str, **arguments: Any) -> Any:
        """Ask the node; see `Caller.request`."""
        return await self._caller.request(name, **arguments)

    async def accounts(self, user: str) -> Sequence[Account]:
        """All accounts that a client of this name may be logged in to."""
        return parse_accounts(await self.request("accounts", user=user))

    async def intent_begin(self, connection_id: int, *, term: int) -> None:
        """Have the leader's node put its intent mark on disk before a statement that is no plain DML.

        Args:
            connection_id: the leader session's, by which `intent_end` names it again.
            term: that leader's.
        """
        await self._marks.begin(connection_id, term)

    async def intent_end(self, connection_id: int, *, term: int, finished: bool) -> None:
        """Say that the statement has ended.

        Args:
            connection_id: as given to `intent_begin`.
            term: likewise.
            finished: whether the leader's MariaDB answered; if not, the statement may still be running.
        """
        await self._marks.end(connection_id, term, finished=finished)

    async def members(self) -> list[dict[str, str]]:
        """The cluster's members, one row each: column names to text."""
        result = await self.request("members")
        return [{str(name): str(value) for name, value in row.items()} for row in result]

    async def spread_settings(
        self, *, term: int, names: Sequence[str], defaults: Sequence[str], user: str
    ) -> None:
        """Give the leader's values of global variables to every node; see `NodeLink.spread_settings`."""
        await self.request(
            "spread_settings", term=term, names=list(names), defaults=list(defaults), user=user
        )

    async def settings(self) -> list[dict[str, str]]:
        """The global variables that clients have set for the cluster, one row each."""
        result = await self.request("settings")
        return [{str(name): str(value) for name, value in row.items()} for row in result]

    async def kill(self, call: KillCall) -> Killed:
        """Kill sessions of the whole cluster."""
        return msgspec.convert(await self.request("kill", call=msgspec.to_builtins(call)), Killed)

    async def interrupt(self, connection_id: int, *, leader: bool, term: int, connection: bool) -> bool:
        """Have a MariaDB interrupt a connection of this proxy's; see `NodeLink.interrupt`."""
        return bool(
            await self.request(
                "interrupt", connection_id=connection_id, leader=leader, term=term, connection=connection
            )
        )

    async def is_applying_blocked(self) -> bool:
        """Whether the MariaDB beside the node cannot apply the log because a session holds a lock."""
        return bool(await self.request("is_applying_blocked"))

    async def sessions(self) -> list[dict[str, str]]:
        """The sessions of the node's proxies, one row each."""
        result = await self.request("sessions")
        return [{str(name): str(value) for name, value in row.items()} for row in result]

    async def processes(self) -> Processes:
        """The sessions of the whole cluster, as information_schema.PROCESSLIST shows them."""
        return msgspec.convert(await self.request("processes"), Processes)

    async def read_position(self) -> int:
        """The GTID sequence up to which everything was committed when a majority confirmed the leader."""
        return int(await self.request("read_position"))

    async def is_written(self, *, term: int, sequence: int) -> bool:
        """Whether the group that a former leader wrote is committed."""
        return bool(await self.request("is_written", term=term, sequence=sequence))

    async def groups_written(
        self, *, term: int, thread_id: int, after: int, definition: bool
    ) -> Sequence[WrittenGroup] | None:
        """What one connection to a former leader's MariaDB has committed; see `NodeLink.groups_written`."""
        # An older node would find that connection 0 has written nothing; it refuses the other name.
        name = "groups_written" if thread_id else "groups_written_by_unknown"
        groups = await self.request(name, term=term, thread_id=thread_id, after=after, definition=definition)
        return msgspec.convert(groups, list[WrittenGroup] | None)

    async def take_ids(self, count: int) -> list[int]:
        """This many new snowflake ids of the node, 1 to `id_requests.MAX_IDS`, ascending."""
        return await self._id_requests.take(count)

    async def _ask_for_ids(self, count: int) -> list[int]:
        result = await self.request("ids", count=count)
        return [int(item) for item in result]


async def serve_control(
    stream: trio.abc.Stream,
    views: Views,
    handler: Handler,
    *,
    place: int = 0,
    process: int | None = None,
    callers: set[Caller] | None = None,
    pause_seconds: float = 0.0,
) -> None:
    """The node's end: push views and answer requests until the worker is gone.

    Args:
        stream: to one worker; closed on return.
        views: updated by the node.
        handler: carries out a request; what it raises as `WolfScaleError` or `OSError` is told to the worker,
            anything else is a bug and ends the node.
        place: the worker's among those that follow the node.
        process: its place in the memory that it shares with the node; None: it shares none.
        callers: what asks the worker is in there while it lives.
        pause_seconds: after each view, before the next one; what changes meanwhile is told in one.

    Raises:
        ControlLost: the worker sent what is no message, or the stream broke.
    """
    frames = _Frames(stream)
    limit = trio.CapacityLimiter(MAX_REQUESTS)
    caller = Caller(frames, "proxy worker")

    async def push() -> None:
        sent: View | None = None
        progress = views.progress
        told = (0, 0)
        while True:
            now = progress.committed_sequence, progress.applied_sequence
            if views.current != sent:
                sent, told = views.current, now
                await frames.send(PushedView(sent, place))
                if pause_seconds:
                    await trio.sleep(pause_seconds)
            elif process is not None and told != now and progress.is_awaited(process):
                told = now
                await frames.send(ProgressMade())
            else:
                await views.changes.wait()

    async def handle(name: str, arguments: dict[str, Any]) -> Any:
        with views.unless_cut_off() if name in _NEED_A_LEADER else contextlib.nullcontext():
            return await handler(name, arguments)
        raise WolfScaleError("it has reached no leader for [proxy] write_wait_ms")

    async def answer(request: ControlRequest, borrower: object) -> None:
        try:
            await _answer(frames, handle, request)
        finally:
            limit.release_on_behalf_of(borrower)

    if callers is not None:
        callers.add(caller)
    try:
        async with stream, trio.open_nursery() as nursery:
            nursery.start_soon(frames.run)
            nursery.start_soon(push)
            while (message := await frames.receive()) is not None:
                if isinstance(message, ControlRequest):
                    borrower = object()
                    await limit.acquire_on_behalf_of(borrower)
                    nursery.start_soon(answer, message, borrower)
                elif isinstance(message, ControlReply):
                    caller.resolve(message.id, message)
            nursery.cancel_scope.cancel()
    finally:
        caller.close()
        if callers is not None:
            callers.discard(caller)
