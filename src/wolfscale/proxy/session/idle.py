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

from wolfscale.net.timers import sleep_aligned
from wolfscale.proxy.execution.runner import Runner
from wolfscale.proxy.session.admin.activity import Activity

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
                await sleep_aligned(STEP_SECONDS)
                self.check(time.monotonic())


class Lifetime:
    """The lifetime of one session.

    Args:
        runner: knows its connections, and whether a transaction is open.
        activity: knows since when it is idle.
        idle_sessions: looks at it.
        is_sending: whether the client has not taken all of an answer.
        end: ends the session without a word, as MariaDB does.
    """

    def __init__(
        self,
        *,
        runner: Runner,
        activity: Activity,
        idle_sessions: IdleSessions,
        is_sending: Callable[[], bool],
        end: Callable[[], None],
    ) -> None:
        self._runner = runner
        self._activity = activity
        self._idle_sessions = idle_sessions
        self._is_sending = is_sending
        self._end = end
        self._timeouts = runner.last.timeouts

    def begin(self) -> None:
        """Have the session looked at from now on."""
        self._idle_sessions.watch(self)

    def close(self) -> None:
        """It has ended."""
        self._idle_sessions.forget(self)

    def after_command(self) -> None:
        """The session's task has run a command, which may have set another time."""
        timeouts = self._runner.last.timeouts
        if timeouts is not self._timeouts:
            self._timeouts = timeouts
            self._idle_sessions.watch(self)

    def look(self, now: float) -> float:
        """End the session if it was idle for too long; have its servers hear of it if that is due."""
        busy = self._activity.is_busy or self._is_sending()
        since = now if busy else self._activity.since
        if self._is_over(now - since):
            self._end()
            return math.inf
        keepalive = self._runner.keepalive
        if keepalive.due(now) <= now:
            self._idle_sessions.start(self._tell)
        return min(since + self._runner.last.timeouts.next_after(now - since), keepalive.due(now))

    def end_if_quiet(self, seconds: float) -> None:
        """End the session if its client has asked for nothing for so long, and no transaction is open."""
        quiet = not (self._activity.is_busy or self._is_sending())
        if quiet and not self.in_transaction and time.monotonic() - self._activity.since >= seconds:
            self._end()

    @property
    def in_transaction(self) -> bool:
        """Whether a transaction is open on any server."""
        facts = self._runner.facts
        return facts.in_transaction or facts.local_transaction

    async def _tell(self) -> None:
        await self._runner.keepalive.tell(time.monotonic())

    def _is_over(self, idle_seconds: float) -> bool:
        facts, connections = self._runner.facts, self._runner.connections
        least, most = self._runner.last.timeouts.limits(in_transaction=self.in_transaction)
        if idle_seconds >= most:
            return True
        holder = connections.writer if facts.in_transaction else connections.reader
        return idle_seconds >= least and holder is not None and not holder.is_alive()
