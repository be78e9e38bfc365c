"""Work that must precede a client's statement is written once, as a generator of steps.

The session's task drives it with `take_steps`, and the relay with `relay.own_steps`. A step's failure is
raised inside the generator. The relay gives a generator up at its first `Await`, and the task then starts a
new one. So whenever a generator yields an `Await`, the session's state must show what has been done.
"""

from collections.abc import Awaitable, Callable, Generator
from typing import TypeVar

import msgspec
import trio

from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.backend.position_requests import PositionRequests
from wolfscale.proxy.cluster.confirmed_socket import Heads
from wolfscale.proxy.errors import ControlLost


class Run(msgspec.Struct, frozen=True, gc=False):
    """This step runs the proxy's own commands in one round trip. They change no session variable."""

    connection: BackendConnection
    commands: tuple[bytes, ...]


class AskPosition(msgspec.Struct, frozen=True, gc=False):
    """This step asks for the leader's positions, which its connection then shows."""

    writer: BackendConnection
    requests: PositionRequests

    def start(self, on_end: Callable[[Exception | None], None]) -> bool:
        """Send the request, and call back later with its failure or None; return False if it is not sent."""

        def on_position(heads: Heads | None) -> None:
            if heads is not None:
                self.writer.note_positions(heads)
            on_end(None if heads else no_position())

        return self.requests.ask(self.writer, on_position)


class Await(msgspec.Struct, frozen=True, gc=False):
    """This step needs the session's task."""

    work: Callable[[], Awaitable[object]]


Step = Run | AskPosition | Await
_Result = TypeVar("_Result")
Steps = Generator[Step, None, _Result]
FAILURES = (ConnectionLost, RemoteProtocolError, ServerError, ControlLost)
"""A step may fail with these errors."""


def no_position() -> ControlLost:
    """Return the failure of an `AskPosition`."""
    return ControlLost("the leader has not told its commit position")


async def take_steps(steps: Steps[_Result]) -> _Result:
    """Take all steps of a generator, and return its result."""
    failure: Exception | None = None
    while True:
        try:
            step = next(steps) if failure is None else steps.throw(failure)
        except StopIteration as end:
            result: _Result = end.value
            return result
        try:
            failure = await _take(step)
        except FAILURES as error:
            failure = error


async def _take(step: Step) -> Exception | None:
    if isinstance(step, Await):
        await step.work()
        return None
    if isinstance(step, Run):
        # The server reports the values of SET STATEMENT, but not that it restores the old ones.
        variables = step.connection.variables.copy()
        try:
            await step.connection.run_all(step.commands)
        finally:
            step.connection.variables = variables
        return None
    failures: list[Exception | None] = []
    ended = trio.Event()

    def on_end(failure: Exception | None) -> None:
        failures.append(failure)
        ended.set()

    if not step.start(on_end):
        return no_position()
    await ended.wait()
    return failures[0]
