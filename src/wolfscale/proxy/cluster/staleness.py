"""How old the data of a server may be, and whether it is older.

A node that is cut off cannot tell from its own log what it misses. So a majority is asked, again and again,
what is committed: a server that has applied an answer is as new as the question, on the clock of who asked.
"""

from collections import deque
from collections.abc import Awaitable, Callable
from contextlib import suppress
from time import monotonic

import trio

from wolfscale.errors import WolfScaleError

QUESTIONS = 10
"""Within the bound. A server counts as too old up to the time between two of them early."""
RETRY_SECONDS = 0.5


class Staleness:
    """Bounds the age of what is read; `run` must be running.

    Args:
        max_seconds: the bound; 0: there is none, and nobody is asked.
        clock: gives seconds. It is not trio's, since the relay's engine reads it outside of any task.
    """

    __slots__ = ("_answers", "_clock", "max_seconds")

    def __init__(self, max_seconds: float = 0, clock: Callable[[], float] = monotonic) -> None:
        self.max_seconds = max_seconds
        self._clock = clock
        self._answers: deque[tuple[float, int]] = deque(maxlen=QUESTIONS + 1)
        """Until when each counts, and the GTID sequence that was committed; the oldest first."""

    def is_exceeded(self, applied_sequence: int) -> bool:
        """Whether a server that has applied so much may lack a commit that is older than the bound."""
        if not self.max_seconds:
            return False
        now = self._clock()
        for until, sequence in self._answers:
            if now < until:
                return applied_sequence < sequence
        return True

    async def run(self, confirmed_sequence: Callable[[], Awaitable[int]]) -> None:
        """Keep asking until cancelled.

        Args:
            confirmed_sequence: has a majority confirm the GTID sequence that is committed, or raises.
        """
        while self.max_seconds:
            asked_at, pause = self._clock(), RETRY_SECONDS
            with suppress(WolfScaleError):
                sequence = await confirmed_sequence()
                self._answers.append((asked_at + self.max_seconds, sequence))
                pause = self.max_seconds / QUESTIONS
            await trio.sleep(max(0.0, asked_at + pause - self._clock()))
