"""Work that must precede a client's statement is written once, as a generator of steps.

The session's task drives it with `take_steps`, and the relay with `relay.own_steps`. A step's failure is
raised inside the generator. The relay gives a generator up at its first `Await`, and the task then starts a
new one. So whenever a generator yields an `Await`, the session's state must show what has been done. A KILL
does the same to a generator that has yielded `Confirm` or `Until`.
"""

from collections.abc import Awaitable, Callable, Generator

import msgspec

from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.cluster.read_lease import Confirmation, ReadLease
from wolfscale.proxy.errors import ControlLost


class Run(msgspec.Struct, frozen=True, gc=False):
    """This step runs the proxy's own commands in one round trip. They change no session variable."""

    connection: BackendConnection
    commands: tuple[bytes, ...]


class Confirm(msgspec.Struct, frozen=True, gc=False):
    """This step has the leader of a term confirm that the node has received all that is committed."""

    lease: ReadLease
    term: int


class Until(msgspec.Struct, frozen=True, gc=False):
    """In this step a read waits in the relay until the replica has applied a GTID sequence.

    A new view ends the step too, and so does `fallback.seconds_left`. `began` is by the monotonic clock.
    The task skips the step, so an `Await` must follow for whatever is left of the wait.
    """

    sequence: int
    began: float
    seconds: float


class Await(msgspec.Struct, frozen=True, gc=False):
    """This step needs the session's task."""

    work: Callable[[], Awaitable[object]]


Step = Run | Confirm | Until | Await
type Steps[Result] = Generator[Step, None, Result]
FAILURES = (ConnectionLost, RemoteProtocolError, ServerError, ControlLost)
"""A step may fail with these errors."""


def failure_of(confirmation: Confirmation) -> ControlLost | None:
    """Return the failure of a `Confirm` step with this result, or None if it has succeeded."""
    is_received = confirmation is Confirmation.RECEIVED
    return None if is_received else ControlLost("this node is not known to have all commits")


async def take_steps[Result](steps: Steps[Result]) -> Result:
    """Take all steps of a generator, and return its result."""
    failure: Exception | None = None
    while True:
        try:
            step = next(steps) if failure is None else steps.throw(failure)
        except StopIteration as end:
            result: Result = end.value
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
    return failure_of(await step.lease.confirm(step.term)) if isinstance(step, Confirm) else None
