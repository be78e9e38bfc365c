"""The control stream links a proxy worker to its node: the node pushes views, and both send requests.

A frame is a length (4 bytes, big endian) and a msgpack message. The node pushes a view at once and after each
change, and the newest view wins. The worker's requests are the methods of `ControlClient`. The worker exits
when the stream ends, since it knows nothing of the cluster without a node.
"""

import contextlib
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Any

import msgspec
import trio

from wolfscale.errors import WolfScaleError
from wolfscale.mysql.binlog.rows import WrittenGroup
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.errors import ServerError
from wolfscale.net.frames import FrameError
from wolfscale.net.rpc import CallStream, PendingCalls
from wolfscale.proxy.cluster.accounts import Account, parse_accounts
from wolfscale.proxy.cluster.error_reports import ErrorReport
from wolfscale.proxy.cluster.follow_requests import FollowRequests
from wolfscale.proxy.cluster.id_requests import IdRequests
from wolfscale.proxy.cluster.kill_calls import KillCall, Killed
from wolfscale.proxy.cluster.processes import SPARE, Processes
from wolfscale.proxy.cluster.progress import Progress
from wolfscale.proxy.cluster.shared_numbers import SharedNumbers
from wolfscale.proxy.cluster.standing_marks import StandingMarks
from wolfscale.proxy.cluster.stateless_procedures import StatelessProcedures
from wolfscale.proxy.cluster.table_changes import TableChanges
from wolfscale.proxy.cluster.view import View, Views
from wolfscale.proxy.errors import ControlLost
from wolfscale.statement_report import StatementOrder, StatementReport

MAX_FRAME_BYTES = 1 << 24
"""A frame may be this long, which is far more than the list of a cluster's sessions and statements."""
REQUEST_TIMEOUT_S = 10.0
MAX_REQUESTS = 4096
"""A worker may have this many requests pending; the node stops reading until it has responded to one."""
_NEED_A_LEADER = frozenset(
    {
        "read_position",
        "is_written",
        "groups_written",
        "groups_written_by_unknown",
        "spread_settings",
        "change_settings",
        "intent_begin",
        "intent_end",
        "lock_tables",
        "is_overtaken",
    }
)
"""A node that is cut off from the leader fails these requests instead of letting them wait."""


class PushedView(msgspec.Struct, frozen=True, tag="view"):
    """The node sends a worker its newest view, and the worker's slot among those that follow the node."""

    view: View
    place: int = 0


class ProgressMade(msgspec.Struct, frozen=True, tag="progress"):
    """The node notifies a waiting worker that the positions in their shared memory have advanced."""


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
    """The control client is the proxy's end of the control stream, and implements `NodeLink`.

    Attributes:
        views: the views that the node pushes.
        handler: the function that executes the node's requests.
        tables: see `NodeLink.tables`.
        marks: see `NodeLink.marks`.
        procedures: see `NodeLink.procedures`.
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
        self.tables = TableChanges(self.request, numbers)
        self._frames = _Frames(stream)
        self._caller = Caller(self._frames, "node")
        self._id_requests = IdRequests(self._ask_for_ids)
        self._follow_requests = FollowRequests(partial(self.request, "follow_server"))
        self.marks = StandingMarks(self.request)
        self.procedures = StatelessProcedures(self.request)
        self.views.on_waits_for_server = self._follow_requests.want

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
            elif isinstance(message, ProgressMade):
                self.views.changes.notify()
            elif isinstance(message, ControlReply):
                self._caller.resolve(message.id, message)
            else:
                nursery.start_soon(self._answer, message)

    async def _answer(self, request: ControlRequest) -> None:
        # The task that reads the stream notices if it breaks meanwhile.
        with contextlib.suppress(ControlLost):
            await _answer(self._frames, self.handler, request)

    async def request(self, name: str, **arguments: Any) -> Any:
        """Send a request to the node, and return its result; see `Caller.request`."""
        return await self._caller.request(name, **arguments)

    async def accounts(self, user: str) -> Sequence[Account]:
        """Return all accounts that a client with this user name may be logged in to."""
        return parse_accounts(await self.request("accounts", user=user))

    async def intent_begin(
        self, connection_id: int, *, term: int, tables: frozenset[TableName] | None = None
    ) -> None:
        """Have the leader's node write its intent mark to disk before a statement other than ordinary DML.

        Args:
            connection_id: the id of the connection to the leader, by which `intent_end` names the mark.
            term: that leader's term.
            tables: the tables whose rows the statement may change; None if its text does not show them.
        """
        await self.marks.begin(connection_id, term, tables)

    async def intent_end(self, connection_id: int, *, term: int, finished: bool) -> None:
        """Report that the statement under an intent mark has ended.

        Args:
            connection_id: the connection id that was given to `intent_begin`.
            term: the term that was given to `intent_begin`.
            finished: the leader's MariaDB has responded; otherwise the statement may still be running.
        """
        await self.marks.end(connection_id, term, finished=finished)

    async def lock_tables(self, *, term: int, begins: bool) -> None:
        """Have the leader demand all owed locks for a session's table locks; see `NodeLink.lock_tables`."""
        try:
            await self.request("lock_tables", term=term, begins=begins)
        except ControlLost as error:
            # A standalone proxy may follow a node of an older release.
            if "knows no request" not in str(error):
                raise

    async def is_overtaken(self, *, term: int, tables: Sequence[TableName], after: int) -> bool:
        """Return whether a statement after a GTID sequence may have needed one of these tables' locks."""
        return bool(await self.request("is_overtaken", term=term, tables=tables, after=after))

    async def members(self) -> list[dict[str, str]]:
        """Return one row for each member of the cluster, as strings by column name."""
        result = await self.request("members")
        return [{str(name): str(value) for name, value in row.items()} for row in result]

    async def spread_settings(
        self, *, term: int, names: Sequence[str], defaults: Sequence[str], user: str
    ) -> None:
        """Give the leader's values of global variables to every node; see `NodeLink.spread_settings`."""
        await self.request(
            "spread_settings", term=term, names=list(names), defaults=list(defaults), user=user
        )

    async def change_settings(self, *, term: int, values: dict[str, str], user: str) -> None:
        """Set global variables on every node for an administrator; see `NodeLink.change_settings`."""
        if refusal := await self.request("change_settings", term=term, values=values, user=user):
            raise ServerError(*refusal)

    async def settings(self) -> list[dict[str, str]]:
        """Return one row for each global variable that clients have set for the cluster."""
        result = await self.request("settings")
        return [{str(name): str(value) for name, value in row.items()} for row in result]

    async def kill(self, call: KillCall) -> Killed:
        """Kill the matching sessions anywhere in the cluster."""
        return msgspec.convert(await self.request("kill", call=msgspec.to_builtins(call)), Killed)

    async def interrupt(self, connection_id: int, *, leader: bool, term: int, connection: bool) -> bool:
        """Have MariaDB interrupt one of this proxy's connections; see `NodeLink.interrupt`."""
        return bool(
            await self.request(
                "interrupt", connection_id=connection_id, leader=leader, term=term, connection=connection
            )
        )

    async def interrupt_at(self, address: str, connection_id: int, *, connection: bool) -> bool:
        """Interrupt a connection on the MariaDB of the member at a peer address; see `interrupt`."""
        return bool(
            await self.request(
                "interrupt_at", address=address, connection_id=connection_id, connection=connection
            )
        )

    async def report_error(self, report: ErrorReport) -> None:
        """Report an error that may show damage to a server's data."""
        await self.request("report_error", report=report)

    async def is_applying_blocked(self) -> bool:
        """Return whether a session's lock keeps the local MariaDB from applying the log."""
        return bool(await self.request("is_applying_blocked"))

    async def processes(self, *, described: bool = False) -> Processes:
        """Return the sessions of the whole cluster, as information_schema.PROCESSLIST would show them."""
        result = await self.request("processes", described=described)
        if described and "sessions" not in result:
            # A node of an older release describes only its own sessions.
            result["sessions"] = [row for row in await self.request("sessions") if SPARE not in row]
            result["silent"] = ["other nodes"]
        return msgspec.convert(result, Processes)

    async def statements(self, order: StatementOrder, limit: int, user: str | None) -> StatementReport:
        """Return the cluster's statistics by digest; see `StatementSource`."""
        report = await self.request("statements", order=order, limit=limit, user=user)
        return msgspec.convert(report, StatementReport)

    async def read_position(self) -> int:
        """Return the committed GTID sequence, after a majority has confirmed the leader."""
        return int(await self.request("read_position"))

    async def is_written(self, *, term: int, sequence: int) -> bool:
        """Return whether an event group that a former leader wrote is committed."""
        return bool(await self.request("is_written", term=term, sequence=sequence))

    async def groups_written(
        self, *, term: int, thread_id: int, after: int, definition: bool, marked: bool
    ) -> Sequence[WrittenGroup] | None:
        """Return the groups that a connection to a former leader committed; see `NodeLink.groups_written`."""
        # An older node would report that connection 0 wrote nothing; it refuses the second name instead.
        name = "groups_written" if thread_id else "groups_written_by_unknown"
        # A node that knows no markers ignores `marked`, and reports that the log cannot show the groups.
        groups = await self.request(
            name, term=term, thread_id=thread_id, after=after, definition=definition, marked=marked
        )
        return msgspec.convert(groups, list[WrittenGroup] | None)

    async def take_ids(self, count: int) -> list[int]:
        """Return `count` new snowflake ids from the node, ascending; at most `id_requests.MAX_IDS`."""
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
    """Serve the node's end of a control stream: push views and execute requests until the worker is gone.

    Args:
        stream: the stream to one worker, which is closed on return.
        views: the views that the node updates.
        handler: the function that executes a request. A `WolfScaleError` or `OSError` is sent to the worker;
            any other exception is a bug and ends the node.
        place: the worker's slot among those that follow the node.
        process: the worker's slot in the memory that it shares with the node; None if it shares none.
        callers: a set that holds the `Caller` for this worker while the worker lives.
        pause_seconds: the minimum time between two views; changes in between are sent as one view.

    Raises:
        ControlLost: the worker sent an invalid message, or the stream broke.
    """
    frames = _Frames(stream)
    limit = trio.CapacityLimiter(MAX_REQUESTS)
    caller = Caller(frames, "proxy worker", is_local=process is not None)

    async def push() -> None:
        sent: View | None = None
        progress = views.progress
        notified = (0, 0)
        while True:
            now = progress.committed_sequence, progress.applied_sequence
            if views.current != sent:
                sent, notified = views.current, now
                await frames.send(PushedView(sent, place))
                if pause_seconds:
                    await trio.sleep(pause_seconds)
            elif process is not None and notified != now and progress.is_awaited(process):
                notified = now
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
