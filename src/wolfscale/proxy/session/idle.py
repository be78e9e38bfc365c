"""This module checks each session when it, or one of its connections, may reach an idle timeout.

MariaDB silently closes a connection that was idle for `wait_timeout` seconds. The connection's state is then
gone, so the session must not continue on other connections. Each session sits in the bucket of the moment at
which something could be due. If it was used meanwhile, it moves to a later bucket at that moment. So most
idle sessions cost nothing, and a command costs nothing here.
"""

import math
import time
from collections import defaultdict
from collections.abc import Awaitable, Callable
from typing import Protocol

import trio

from wolfscale.common.tasks.timers import sleep_aligned
from wolfscale.proxy.execution.context import SessionContext
from wolfscale.proxy.session.admin.activity import Activity

STEP_SECONDS = 0.25
"""Idle sessions are checked this often, so MariaDB's timeout fires at most this much earlier."""


class IdleSession(Protocol):
    """An idle session is checked periodically for timeouts and keepalives."""

    def look(self, now: float) -> float:
        """Handle the session's idle timeout or keepalive, if one is due.

        Args:
            now: the time by the monotonic clock, in seconds.

        Returns:
            The time of the next check, or infinity if the session ends.
        """
        ...


class IdleSessions:
    """This timer wheel orders one worker's sessions by the time of their next idle check."""

    def __init__(self) -> None:
        self._buckets: dict[int, set[IdleSession]] = defaultdict(set)
        self._places: dict[IdleSession, int] = {}
        self._checked = math.floor(time.monotonic() / STEP_SECONDS)
        self._nursery: trio.Nursery | None = None

    def watch(self, session: IdleSession) -> None:
        """Check a session at the next step, and then when it asks. Call this again if its timeouts change."""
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
        """Stop checking a session for idle timeouts."""
        place = self._places.pop(session, None)
        if place is None:
            return
        bucket = self._buckets[place]
        bucket.discard(session)
        if not bucket:
            del self._buckets[place]

    def check(self, now: float) -> None:
        """Check the sessions that are due at `now`, in seconds of the monotonic clock."""
        for place in range(self._checked + 1, math.floor(now / STEP_SECONDS) + 1):
            self._checked = place
            for session in tuple(self._buckets.get(place, ())):
                self.forget(session)
                self._look(session, now)

    def start(self, task: Callable[[], Awaitable[None]]) -> None:
        """Start a background task, or do nothing if `run` is not running."""
        if self._nursery is not None:
            self._nursery.start_soon(task)

    async def run(self) -> None:
        """Check the sessions that are due at each step, until cancelled."""
        async with trio.open_nursery() as self._nursery:
            while True:
                await sleep_aligned(STEP_SECONDS)
                self.check(time.monotonic())


class Lifetime:
    """A lifetime ends one session at its idle timeout, and schedules keepalives on its connections.

    Args:
        context: the holder of the session's connections and transaction state.
        activity: the record of when the session became idle.
        idle_sessions: the timer that checks the session.
        is_sending: a function that returns whether the client has yet to take a part of a response.
        end: a function that ends the session silently, as MariaDB does.
    """

    def __init__(
        self,
        *,
        context: SessionContext,
        activity: Activity,
        idle_sessions: IdleSessions,
        is_sending: Callable[[], bool],
        end: Callable[[], None],
    ) -> None:
        self._context = context
        self._activity = activity
        self._idle_sessions = idle_sessions
        self._is_sending = is_sending
        self._end = end
        self._timeouts = context.last.timeouts

    def begin(self) -> None:
        """Start the session's idle checks."""
        self._idle_sessions.watch(self)

    def close(self) -> None:
        """Stop the idle checks of a session that has ended."""
        self._idle_sessions.forget(self)

    def after_command(self) -> None:
        """Reschedule the idle check if the task's last command has changed the session's timeouts."""
        timeouts = self._context.last.timeouts
        if timeouts is not self._timeouts:
            self._timeouts = timeouts
            self._idle_sessions.watch(self)

    def look(self, now: float) -> float:
        """End the session if it was idle too long, send due keepalives, and return when to check next."""
        busy = self._activity.is_busy or self._is_sending()
        since = now if busy else self._activity.since
        if self._is_over(now - since):
            self._end()
            return math.inf
        keepalive = self._context.keepalive
        if keepalive.due(now) <= now:
            self._idle_sessions.start(self._tell)
        return min(since + self._context.last.timeouts.next_after(now - since), keepalive.due(now))

    def end_if_quiet(self, seconds: float) -> None:
        """End the session if its client has been idle for `seconds`."""
        quiet = not (self._activity.is_busy or self._is_sending())
        if quiet and time.monotonic() - self._activity.since >= seconds:
            self._end()

    @property
    def in_transaction(self) -> bool:
        """Return whether the session has a transaction open on any server."""
        return self._context.facts.transaction.state.in_trans

    async def _tell(self) -> None:
        await self._context.keepalive.tell(time.monotonic())

    def _is_over(self, idle_seconds: float) -> bool:
        facts, connections = self._context.facts, self._context.connections
        shortest, longest = self._context.last.timeouts.limits(in_transaction=self.in_transaction)
        if idle_seconds >= longest:
            return True
        holder = connections.writer if facts.transaction.state.on_leader else connections.reader
        return idle_seconds >= shortest and holder is not None and not holder.is_alive()
