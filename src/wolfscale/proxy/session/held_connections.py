"""Bounds the connections to MariaDB that idle sessions hold: who is idle for longest gives them back first.

Below the bound every session keeps its own, and nothing of this is ever seen. So a server has connections for
those who are busy, however many clients there are.
"""

import time
from collections.abc import Callable
from typing import Protocol

from wolfscale.net.timers import sleep_aligned

STEP_SECONDS = 0.25
"""Between two looks."""
MIN_IDLE_SECONDS = 1.0
"""A session that was busy a moment ago soon will be again."""
MAX_AT_ONCE = 250
"""Sessions that are asked in one look, which each take a turn of the process."""


class HoldingSession(Protocol):
    """A session that may hold connections."""

    @property
    def held_connections(self) -> int:
        """How many it holds."""
        ...

    @property
    def idle_since(self) -> float | None:
        """Since when nothing is under way, by the monotonic clock; None: something is."""
        ...

    def release_connections(self) -> None:
        """Give them back soon, if nothing lives on them and no command comes before."""
        ...


class HeldConnections:
    """The connections of one worker's sessions.

    Args:
        share: how many they may hold while idle.
    """

    def __init__(self, share: Callable[[], float]) -> None:
        self._share = share
        # Each with the moment since which it was idle when it was asked last.
        self._sessions: dict[HoldingSession, float] = {}

    def watch(self, session: HoldingSession) -> None:
        """A command of the session has run, for which it may have opened connections."""
        self._sessions.setdefault(session, 0.0)

    def ask_again(self, session: HoldingSession) -> None:
        """Have a session asked once more that could not decide yet."""
        self._sessions[session] = 0.0

    def forget(self, session: HoldingSession) -> None:
        """It has ended."""
        self._sessions.pop(session, None)

    async def run(self) -> None:
        """Look until cancelled."""
        while True:
            await sleep_aligned(STEP_SECONDS)
            self.check(time.monotonic())

    def check(self, now: float) -> None:
        """Have as many given back as there are too many, at this time of the monotonic clock."""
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
            # One that has kept them would do so again.
            if since is not None and since != asked and now - since >= MIN_IDLE_SECONDS:
                idle.append((since, count, session))
        idle.sort(key=lambda item: item[0])
        for since, count, session in idle[:MAX_AT_ONCE]:
            if held <= share:
                return
            held -= count
            self._sessions[session] = since
            session.release_connections()
