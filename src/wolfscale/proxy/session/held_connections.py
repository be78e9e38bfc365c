"""This module limits the MariaDB connections that idle sessions hold; the longest idle release first.

Below the limit every session keeps its connections. Above it, a server still has connections for the busy
sessions, however many clients there are.
"""

import time
from collections.abc import Callable
from typing import Protocol

from wolfscale.common.tasks.timers import sleep_aligned

STEP_SECONDS = 0.25
"""The worker checks the number of held connections this often."""
MIN_IDLE_SECONDS = 1.0
"""A session must be idle this long to be asked: one that was busy a moment ago soon will be again."""
MAX_AT_ONCE = 250
"""One check asks at most this many sessions to release connections, since each wakes a task."""


class HoldingSession(Protocol):
    """A holding session may have backend connections that it can release while it is idle."""

    @property
    def held_connections(self) -> int:
        """Return how many backend connections the session holds."""
        ...

    @property
    def idle_since(self) -> float | None:
        """Return when the session became idle, by the monotonic clock, or None if it is busy."""
        ...

    def release_connections(self) -> None:
        """Release the session's connections soon, unless they hold state or a command arrives first."""
        ...


class HeldConnections:
    """This object limits the backend connections that one worker's idle sessions hold.

    Args:
        share: a function that returns how many connections the worker's sessions may hold.
    """

    def __init__(self, share: Callable[[], float]) -> None:
        self._share = share
        # Each session maps to the start of the idle period in which it was last asked.
        self._sessions: dict[HoldingSession, float] = {}

    def watch(self, session: HoldingSession) -> None:
        """Count a session's connections from now on, since its last command may have opened some."""
        self._sessions.setdefault(session, 0.0)

    def forget(self, session: HoldingSession) -> None:
        """Stop counting the connections of a session that has ended."""
        self._sessions.pop(session, None)

    async def run(self) -> None:
        """Check the number of held connections periodically, until cancelled."""
        while True:
            await sleep_aligned(STEP_SECONDS)
            self.check(time.monotonic())

    def check(self, now: float) -> None:
        """Ask idle sessions to release the connections above the limit; `now` is by the monotonic clock."""
        share = self._share()
        if 2 * len(self._sessions) <= share:
            return
        held = 0
        idle: list[tuple[float, int, HoldingSession]] = []
        for session, asked in list(self._sessions.items()):
            count = session.held_connections
            if not count:
                del self._sessions[session]
                continue
            held += count
            since = session.idle_since
            # A session that kept its connections in this idle period would keep them again.
            if since is not None and since != asked and now - since >= MIN_IDLE_SECONDS:
                idle.append((since, count, session))
        idle.sort(key=lambda item: item[0])
        for since, count, session in idle[:MAX_AT_ONCE]:
            if held <= share:
                return
            held -= count
            self._sessions[session] = since
            session.release_connections()
