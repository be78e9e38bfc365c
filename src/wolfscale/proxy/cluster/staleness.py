"""This module checks whether a server's data may be older than `max_staleness_seconds` allows.

A node that is cut off cannot see from its own log what it is missing. So the proxy polls a majority for the
commit position. A server that has applied such a position is at least as fresh as the moment of the poll, on
the proxy's own clock.
"""

from collections import deque
from collections.abc import Awaitable, Callable
from contextlib import suppress
from time import monotonic

import trio

from wolfscale.common.tasks.changes import Changes
from wolfscale.errors import WolfScaleError

QUERIES = 10
"""The proxy polls this many times per staleness limit, so data may count as stale one interval early."""
RETRY_SECONDS = 0.5


class Staleness:
    """This object limits the age of the data that sessions read. Its `run` must be running.

    Args:
        max_seconds: the limit; 0 disables the limit and the polling.
        clock: a clock in seconds. It is not trio's, since the relay reads it outside of any task.
    """

    __slots__ = ("_changes", "_clock", "_responses", "max_seconds")

    def __init__(self, max_seconds: float = 0, clock: Callable[[], float] = monotonic) -> None:
        self.max_seconds = max_seconds
        self._clock = clock
        self._changes = Changes()
        self._responses: deque[tuple[float, int]] = deque(maxlen=QUERIES + 1)
        """Each entry holds the time of a poll and its committed GTID sequence, oldest first."""

    def set_limit(self, max_seconds: float) -> None:
        """Change the limit. Data counts as stale until a poll is recent enough for the new one."""
        self.max_seconds = max_seconds
        self._changes.notify()

    def is_exceeded(self, applied_sequence: int) -> bool:
        """Return whether a server at this applied position may lack a commit that is older than the limit."""
        if not self.max_seconds:
            return False
        oldest = self._clock() - self.max_seconds
        for asked_at, sequence in self._responses:
            if asked_at > oldest:
                return applied_sequence < sequence
        return True

    async def run(self, confirmed_sequence: Callable[[], Awaitable[int]]) -> None:
        """Poll the commit position until cancelled.

        Args:
            confirmed_sequence: a function that has a majority confirm the committed GTID sequence, or raises.
        """
        while True:
            await self._changes.wait_until(lambda: self.max_seconds > 0)
            asked_at, pause, limit = self._clock(), RETRY_SECONDS, self.max_seconds
            with suppress(WolfScaleError):
                self._responses.append((asked_at, await confirmed_sequence()))
                pause = limit / QUERIES
            with trio.move_on_after(max(0.0, asked_at + pause - self._clock())):
                await self._changes.wait_until(lambda used=limit: self.max_seconds != used)  # type: ignore[misc]
