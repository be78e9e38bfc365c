"""A side task starts again after an exception, whereas the exception of any other task ends the node.

A task is a side task only if it can begin anew at any point, and if no client gets a wrong or stale result
and no data is at risk while it is down.
"""

import time
from collections.abc import Awaitable, Callable

import msgspec
import trio

from wolfscale.common import logs
from wolfscale.errors import InvariantError, leaves

log = logs.logger("wolfscale.side_tasks")

FAILED = "a task has failed, and starts again"
FIRST_PAUSE_SECONDS, LAST_PAUSE_SECONDS = 1.0, 60.0
"""The pause after a failure doubles from the first value to the second."""
RECENT_SECONDS = 900.0
"""A task's failures are forgotten after this time without one; some tasks work only every ten minutes."""


class FailedTask(msgspec.Struct, frozen=True, kw_only=True):
    """A member reports a side task that has failed lately.

    Attributes:
        name: the task's job, in words.
        error: the class of its last exception; the message may hold data, and is only logged.
        times: the number of its failures.
    """

    name: str
    error: str
    times: int


class SideTasks:
    """This object runs a node's side tasks, and remembers their failures.

    Args:
        clock: a monotonic clock in seconds.
    """

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._failures: dict[str, tuple[float, FailedTask]] = {}

    @property
    def failed(self) -> tuple[FailedTask, ...]:
        """Return the tasks that have failed lately."""
        since = self._clock() - RECENT_SECONDS
        return tuple(task for failed_at, task in self._failures.values() if failed_at > since)

    def start(
        self,
        nursery: trio.Nursery,
        name: str,
        task: Callable[[], Awaitable[object]],
        *,
        after_failure: Callable[[], None] = lambda: None,
        raises: tuple[type[Exception], ...] = (),
    ) -> None:
        """Run a side task in a nursery until it returns or is cancelled.

        Args:
            nursery: the nursery with which the task ends.
            name: the task's job, in words that status shows.
            task: the function that is called for each attempt.
            after_failure: withdraws what the task has published, which would grow stale.
            raises: the errors that the nursery's owner deals with. `InvariantError` always reaches it.
        """
        passed_on: tuple[type[Exception], ...] = (InvariantError, *raises)

        async def keep_running() -> None:
            pause = FIRST_PAUSE_SECONDS
            while True:
                try:
                    await task()
                    return
                except* passed_on:
                    raise
                except* Exception as group:
                    is_first = self._note_failure(name, group) == 1
                    pause = FIRST_PAUSE_SECONDS if is_first else min(2 * pause, LAST_PAUSE_SECONDS)
                    after_failure()
                await trio.sleep(pause)

        nursery.start_soon(keep_running, name=name)

    def _note_failure(self, name: str, group: ExceptionGroup[Exception]) -> int:
        """Log and remember a task's failure, and return the number of its recent failures."""
        times = 1 + sum(task.times for task in self.failed if task.name == name)
        # A group's own traceback ends at the nursery.
        for error in leaves(group):
            log.error(FAILED, error=error, task=name, times=times)
            self._failures[name] = (
                self._clock(),
                FailedTask(name=name, error=type(error).__name__, times=times),
            )
        return times
