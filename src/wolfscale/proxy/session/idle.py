"""Looks at each session when it, or one of its servers' connections, may have been idle for too long.

MariaDB closes a connection that was idle for `wait_timeout` seconds without a word, and what lives on it is
gone: the session must not go on with others. Each session stands in the bucket of the moment at which
something could be due; one that has been used meanwhile moves to a later one when that moment comes. So most
cost nothing while they are idle, and a command costs nothing here.
"""

import math
import time
from collections import defaultdict
from collections.abc import Awaitable, Callable
from typing import Protocol

import trio

from wolfscale.beat import sleep_a_beat

STEP_SECONDS = 0.25
"""Between two looks: MariaDB is no more than this ahead."""


class IdleSession(Protocol):
    """A session that may be idle."""

    def look(self, now: float) -> float:
        """Do what is due.

        Args:
            now: by the monotonic clock, in seconds.

        Returns:
            When to look again; infinite when the session ends.
        """
        ...


class IdleSessions:
    """One worker's sessions, by when something could be due."""

    def __init__(self) -> None:
        self._buckets: dict[int, set[IdleSession]] = defaultdict(set)
        self._places: dict[IdleSession, int] = {}
        self._checked = math.floor(time.monotonic() / STEP_SECONDS)
        self._nursery: trio.Nursery | None = None

    @property
    def count(self) -> int:
        """How many are watched."""
        return len(self._places)

    def watch(self, session: IdleSession) -> None:
        """Look at the session at the next step, and when it says; again if that has become another time."""
        self.forget(session)
        self._place(session, self._checked + 1)

    def _look(self, session: IdleSession, now: float) -> None:
        due = session.look(now)
        if due == math.inf:
            return
        self._place(session, max(math.ceil(due / STEP_SECONDS), self._checked + 1))

    def _place(self, session: IdleSession, place: int) -> None:
        self._places[session] = place
        self._buckets[place].add(session)

    def forget(self, session: IdleSession) -> None:
        """It has ended, or is watched no more."""
        place = self._places.pop(session, None)
        if place is None:
            return
        bucket = self._buckets[place]
        bucket.discard(session)
        if not bucket:
            del self._buckets[place]

    def check(self, now: float) -> None:
        """Look at those that are due at this time of the monotonic clock, in seconds."""
        for place in range(self._checked + 1, math.floor(now / STEP_SECONDS) + 1):
            self._checked = place
            for session in tuple(self._buckets.get(place, ())):
                self.forget(session)
                self._look(session, now)

    def start(self, task: Callable[[], Awaitable[None]]) -> None:
        """Have something done that takes its time; nothing while `run` is not running."""
        if self._nursery is not None:
            self._nursery.start_soon(task)

    async def run(self) -> None:
        """Check until cancelled."""
        async with trio.open_nursery() as self._nursery:
            while True:
                await sleep_a_beat(STEP_SECONDS)
                self.check(time.monotonic())
