"""A test stops a transaction's read at each of its steps (`proxy.execution.steps`), and lets it go on.

A stop delays the end of a step, as a slow response would, so the proxy treats a KILL as it does during that
step. Its worker serves all other sessions meanwhile. A read has stops only while the test listens on a
socket that is named after the read's default schema. Each stop is a connection, which the test closes.
"""

import os
import socket
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import ExitStack, asynccontextmanager, contextmanager
from functools import partial
from pathlib import Path
from select import EPOLLIN
from weakref import WeakSet

import msgspec
import trio

from tests.support.differential.client import Response
from tests.support.differential.program import Moment, Way
from tests.support.waiting import POLL_SECONDS, TIMEOUT
from wolfscale.proxy.backend.connection import ROLLBACK
from wolfscale.proxy.execution import steps
from wolfscale.proxy.execution.steps import FAILURES, Await, Run, Step, Steps, Until
from wolfscale.proxy.relay.relayed_session import RelayedSession
from wolfscale.proxy.split import tries
from wolfscale.proxy.split.split_transactions import SplitTransactions
from wolfscale.proxy.state.transaction.machine import REPEATABLE_READ


class Stop(msgspec.Struct, kw_only=True):
    """A read tells the test this at a stop.

    Attributes:
        way: whether the relay or the task has taken the step.
        retaken: by how much the read has raised the counter `snapshots_retaken` since its last step.
        undoes: whether the step has rolled its server's transaction back.
        reads: whether it has then run a query with success.
    """

    moment: Moment
    way: Way = Way.RELAY
    is_repeatable: bool = True
    retaken: int = 0
    undoes: bool = False
    reads: bool = False
    worker: int = 0


# This part runs in the proxy.

_watched: dict[int, tuple[Step, Path, Stop]] = {}
"""These steps are under way, by their identity."""
_known: WeakSet[SplitTransactions] = WeakSet()


def install(directory: Path) -> None:
    """Give the reads of this process and its first workers their stops; see `ForkedCommand`."""
    # The task undoes a first read that has found no row outside `before_read`.
    for name in ("before_read", "before_leader", "_end"):
        setattr(SplitTransactions, name, _with_stops(getattr(SplitTransactions, name), directory))
    # The program decides how often a read tries, however long its stops take.
    tries.MAX_SECONDS = TIMEOUT
    steps._take = partial(_take_and_stop, steps._take)
    RelayedSession._after_step = _stopping_first(RelayedSession._after_step)


def _with_stops(method: Callable[..., Steps], directory: Path) -> Callable[..., Steps]:
    def wrapped(splits: SplitTransactions, *arguments: object) -> Steps:
        # Whether an earlier program's tables are still restless would depend on time.
        if splits not in _known and (node := splits._connections.backends.reading_node):
            _known.add(splits)
            node.tables._restless_until.clear()
        for way in Way:
            if (path := _path(directory, splits._context.journal.schema.decode(), way)).exists():
                if arguments and way is Way.TASK:
                    yield Await(trio.lowlevel.checkpoint)
                return (yield from _watch(method(splits, *arguments), splits, path, way))
        return (yield from method(splits, *arguments))

    return wrapped


def _watch(inner: Steps, splits: SplitTransactions, path: Path, way: Way) -> Steps:
    context, failure = splits._context, None
    while True:
        before = context.statistics.snapshots_retaken
        try:
            step = next(inner) if failure is None else inner.throw(failure)
        except StopIteration as end:
            return end.value
        stop = Stop(moment=Moment.OTHER, worker=os.getpid())
        stop.retaken = context.statistics.snapshots_retaken - before
        stop.is_repeatable = context.facts.transaction.isolation(context.facts.isolation) == REPEATABLE_READ
        if isinstance(step, Run):
            stop.moment = Moment.LEADER if step.connection.leader else Moment.LOCAL
            stop.undoes, stop.reads = ROLLBACK in step.commands, b"SELECT" in step.commands[-1]
        elif isinstance(step, Until):
            # The program decides when the relay leaves a wait to the task, and the clock does not.
            step = msgspec.structs.replace(step, seconds=TIMEOUT if way is Way.RELAY else 0)
            if test := _tell(path, msgspec.structs.replace(stop, moment=Moment.WAIT, retaken=0)):
                test.close()
        _watched[id(step)], failure = (step, path, stop), None
        try:
            yield step
        except FAILURES as error:
            failure = error
        finally:
            _watched.pop(id(step), None)


def _announce(step: Step, way: Way, failure: Exception | None) -> socket.socket | None:
    """Tell the test that a step has ended, and return the socket that it will close, if it listens."""
    if id(step) not in _watched:
        return None
    _, path, stop = _watched.pop(id(step))
    stop.way, stop.reads = way, stop.reads and failure is None
    return _tell(path, stop)


def _tell(path: Path, stop: Stop) -> socket.socket | None:
    test = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    try:
        test.connect(str(path))
        test.send(msgspec.json.encode(stop))
    except OSError:
        test.close()
        return None
    return test


async def _take_and_stop(take: Callable[[Step], Awaitable], step: Step) -> Exception | None:
    try:
        failure = await take(step)
    except FAILURES as error:
        failure = error
    if test := _announce(step, Way.TASK, failure):
        with test:
            await trio.lowlevel.wait_readable(test)
    return failure


def _stopping_first(after_step: Callable) -> Callable:
    failures: dict[int, Exception | None] = {}

    def wrapped(session: RelayedSession, failure: Exception | None) -> None:
        step = session._fast_path.step

        def go_on() -> None:
            session._relay.forget(test.fileno())
            test.close()
            last = failures.pop(id(step))
            if session._fast_path.step is step:  # A KILL may have taken the read out of the relay.
                session._guarded(lambda: after_step(session, last))

        if id(step) in failures:
            failures[id(step)] = failure  # The connection is lost, and the delayed response with it.
        elif test := _announce(step, Way.RELAY, failure):
            failures[id(step)] = failure
            session._relay.watch(test.fileno(), EPOLLIN, go_on)
        else:
            after_step(session, failure)

    return wrapped


def _path(directory: Path, schema: str, way: Way) -> Path:
    return directory / f"{schema}.{way.value}"


# This part runs in the test.


class StoppedRead:
    """A stopped read is an iterator of its stops, and stands still until it is asked for the next.

    Attributes:
        response: what the client has got, once there are no more stops.
        retaken: the number of further tries up to the present stop.
    """

    def __init__(self, listener: trio.socket.SocketType, is_waiting: Callable[[], Awaitable[bool]]) -> None:
        self.response: Response = ()
        self.retaken = 0
        self._listener, self._is_waiting = listener, is_waiting
        self._last = Stop(moment=Moment.WAIT)
        self._present = ExitStack()
        self._accepting = trio.CancelScope()

    def __aiter__(self) -> StoppedRead:
        return self

    async def __anext__(self) -> Stop:
        self._present.close()
        while not self.response:
            with trio.move_on_after(POLL_SECONDS) as self._accepting:
                worker, _ = await self._listener.accept()
            if not self._accepting.cancelled_caught:
                self._present.enter_context(worker)
                self._last = msgspec.json.decode(await worker.recv(1024), type=Stop)
                self.retaken += self._last.retaken
                # A wait that begins is a stop only if the replica is held.
                if self._last.moment is not Moment.WAIT:
                    return self._last
            elif not self.response and await self._is_waiting():
                # The task stops at the `Until` that it skips, so the last stop shows who is waiting.
                return msgspec.structs.replace(self._last, moment=Moment.WAIT, retaken=0)
        raise StopAsyncIteration

    async def _run(self, read: Callable[[], Awaitable[Response]]) -> None:
        self.response = await read()
        self._accepting.cancel()


async def _never() -> bool:
    return False


@asynccontextmanager
async def stopped_read(
    directory: Path,
    schema: str,
    way: Way,
    read: Callable[[], Awaitable[Response]],
    is_waiting: Callable[[], Awaitable[bool]] = _never,
) -> AsyncIterator[StoppedRead]:
    """Begin a read with stops.

    Args:
        directory: the argument of `install`.
        schema: the default schema, in which no other transaction may read meanwhile.
        way: who should take the steps.
        read: sends the read, and returns its response.
        is_waiting: tells whether the read waits for a replica that the test holds, which is a stop too.
    """
    with _listening(_path(directory, schema, way)) as listener:
        stopped = StoppedRead(trio.socket.from_stdlib_socket(listener), is_waiting)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(stopped._run, read)
            with stopped._present:
                yield stopped


@contextmanager
def _listening(path: Path) -> Iterator[socket.socket]:
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as listener:
        listener.bind(str(path))
        listener.listen()
        try:
            yield listener
        finally:
            path.unlink()
