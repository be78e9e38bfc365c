"""The replay starter has open transactions replayed as soon as a new leader takes writes."""

from collections.abc import Callable, Sequence
from typing import Protocol

import trio

from wolfscale.proxy.cluster.limits import SessionLimits
from wolfscale.proxy.cluster.view import View, Views
from wolfscale.proxy.failover.head_start import HeadStart

MAX_HEAD_START_SECONDS = 2.0
"""Other writes wait no longer than this for the worker's replays, which may be waiting for their locks."""
_POLL_SECONDS = 0.02


class ReplayingSession(Protocol):
    """A replay starter needs this much of a session."""

    @property
    def awaits_replay(self) -> bool:
        """Return whether the session's transaction has yet to be replayed."""

    def wake_if_idle(self) -> object:
        """Wake the session's task if it is waiting for a command."""


class ReplayStarter:
    """A replay starter wakes one worker's idle sessions after a change of leader, and times the head start.

    Args:
        sessions: a function that returns the current sessions.
        views: the views that show the term.
        limits: the shortest head start.
        head_start: the head start that the sessions observe.
    """

    def __init__(
        self,
        sessions: Callable[[], Sequence[ReplayingSession]],
        views: Views,
        limits: SessionLimits,
        head_start: HeadStart,
    ) -> None:
        self._sessions = sessions
        self._views = views
        self._limits = limits
        self._head_start = head_start
        self._last_writable = views.current

    async def run(self) -> None:
        """Watch for new leaders, until cancelled."""
        async with trio.open_nursery() as nursery:
            # A task might run only after a waiting session has sent its INSERT.
            with self._views.changes.calling(lambda: self._on_change(nursery)):
                await trio.sleep_forever()

    def _on_change(self, nursery: trio.Nursery) -> None:
        before, view = self._last_writable, self._views.current
        if view is before or not view.writable:
            return
        self._last_writable = view
        if before.writable and before.term != view.term:
            self._head_start.begin()
            nursery.start_soon(self._give_head_start, before, view.term)

    async def _give_head_start(self, before: View, term: int) -> None:
        with trio.move_on_after(MAX_HEAD_START_SECONDS):
            await self._let_replay(term, planned=before.ending)
        if self._last_writable.term == term:
            self._head_start.end()

    async def _let_replay(self, term: int, *, planned: bool) -> None:
        """Wait for this worker's replays, and leave time for those of other proxies, which it cannot see.

        A planned switchover has let all short transactions end, so it is not prolonged for other proxies.
        """
        views = self._views
        until = trio.current_time() + (0 if planned else self._limits.head_start_seconds)
        due = self._sessions()
        while views.current.term == term:
            due = [session for session in due if session.awaits_replay]
            if not due and trio.current_time() >= until:
                return
            # A session that is reading locally can be woken only after that.
            for session in due:
                session.wake_if_idle()
            await trio.sleep(_POLL_SECONDS)
