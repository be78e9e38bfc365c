"""A node passes each request for data to the least busy of its proxy workers."""

import socket
from collections.abc import Callable

import trio

from wolfscale.api.data.attempts import unknown_problem
from wolfscale.api.data.messages import DataRequest, DataResponse, Describe
from wolfscale.api.data.sql_problems import RETRY_AFTER
from wolfscale.api.problems import Problem
from wolfscale.cluster.http_sql.calls import Call, Described, Reply, call_stream
from wolfscale.common.tasks.changes import Changes
from wolfscale.host.net.rpc import PendingCalls
from wolfscale.host.net.streams import NonblockingStream


class _Worker(PendingCalls[DataResponse]):
    def __init__(self, stream: trio.abc.Stream) -> None:
        super().__init__()
        self.calls = call_stream(stream)
        self.describers: dict[int, Describe] = {}


class Dispatcher:
    """This is the node's `DataService`.

    Args:
        wait_seconds: returns how long a request waits for a worker to start.

    Attributes:
        wanted: set by the first request.
    """

    def __init__(self, wait_seconds: Callable[[], float]) -> None:
        self.wanted = trio.Event()
        self._wait_seconds = wait_seconds
        self._workers: list[_Worker] = []
        self._is_closed = False
        self._changes = Changes()

    def close(self) -> None:
        """Refuse further requests at once, since no worker will start any more."""
        self._is_closed = True
        self._changes.notify()

    async def serve(self, connection: socket.socket) -> None:
        """Send requests to one worker, until it is gone."""
        async with NonblockingStream(connection) as stream, trio.open_nursery() as nursery:
            worker = _Worker(stream)
            nursery.start_soon(worker.calls.run)
            self._workers.append(worker)
            self._changes.notify()
            try:
                while (message := await worker.calls.receive()) is not None:
                    if isinstance(message, Reply):
                        worker.resolve(message.number, message.response)
                    elif isinstance(message, Described) and message.number in worker.describers:
                        await worker.describers[message.number](message.what)
            finally:
                self._workers.remove(worker)
                worker.close()
            nursery.cancel_scope.cancel()

    async def respond(self, request: DataRequest, describe: Describe) -> DataResponse:
        """Have a worker run a request.

        Raises:
            Problem: no worker runs, or it has ended without a response.
        """
        self.wanted.set()
        if not self._workers:
            with trio.move_on_after(self._wait_seconds()):
                await self._changes.wait_until(lambda: bool(self._workers) or self._is_closed)
        if not self._workers:
            raise _not_run("this node has no proxy worker now")
        worker = min(self._workers, key=lambda each: len(each.describers))
        with worker.open() as call:
            worker.describers[call.number] = describe
            try:
                await worker.calls.send(Call(call.number, request))
                await call.ended.wait()
            except trio.BrokenResourceError:
                raise _not_run("this node's proxy worker has ended") from None
            finally:
                del worker.describers[call.number]
        if call.response is not None:
            return call.response
        if request.writes:
            is_safe = request.key is not None
            raise unknown_problem("this node's proxy worker has ended", retry_is_safe=is_safe)
        raise _not_run("this node's proxy worker has ended")


def _not_run(why: str) -> Problem:
    message = f"{why}, so nothing was done: ask another node, or try again"
    return Problem(503, "connection_lost", message, headers=RETRY_AFTER)
