"""Cuts sessions' connections that must not be waited for: to old leaders, silent machines, and in the way."""

import contextlib
from collections import defaultdict
from collections.abc import Callable, Sequence

import trio

from wolfscale.net.dead_peers import POLL_SECONDS
from wolfscale.net.timers import sleep_aligned
from wolfscale.proxy.cluster.limits import SessionLimits
from wolfscale.proxy.cluster.view import Views
from wolfscale.proxy.errors import ControlLost
from wolfscale.proxy.session.session import Session


class Reaper:
    """Looks after those of one worker.

    Args:
        sessions: gives those of the moment.
        views: tell the term.
        limits: how long is waited before.
    """

    def __init__(self, sessions: Callable[[], list[Session]], views: Views, limits: SessionLimits) -> None:
        self._sessions = sessions
        self._views = views
        self._limits = limits

    async def run(self) -> None:
        """Look until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._fence)
            nursery.start_soon(self._end_silent)
            nursery.start_soon(self._let_apply)

    async def _fence(self) -> None:
        """After a change of term, cut the connections to old leaders once they have had time to answer."""
        views = self._views
        term = views.current.term
        async with trio.open_nursery() as nursery:
            while True:
                await views.changes.wait_until(lambda seen=term: views.current.term != seen)  # type: ignore[misc]
                term = views.current.term
                for session in self._sessions():
                    session.connections.give_up_opening()
                nursery.start_soon(self._cut_before, term)

    async def _cut_before(self, term: int) -> None:
        """What the old leader has committed it tells at once, if it can: a frozen one never does."""
        views = self._views
        answered_at = trio.current_time() + self._limits.fence_seconds
        with trio.move_on_after(self._limits.leader_seconds):
            await views.changes.wait_until(lambda: views.current.writable or views.current.term != term)
        await trio.sleep_until(answered_at)
        for session in self._sessions():
            await session.connections.fence(term)

    async def _end_silent(self) -> None:
        """A machine can be lost to this one alone: then no new term ends the wait for its answers."""
        while True:
            await sleep_aligned(POLL_SECONDS)
            for session in self._sessions():
                if session.idle_since is None:
                    session.connections.end_silent()

    async def _let_apply(self) -> None:
        """Roll local transactions back whose locks keep the local MariaDB from applying the log."""
        stuck_at: dict[Views, int] = {}
        while True:
            await trio.sleep(self._limits.apply_seconds)
            servers: dict[Views, list[Session]] = defaultdict(list)
            for session in self._sessions():
                servers[session.connections.backends.views].append(session)
            before, stuck_at = stuck_at, {}
            for views, sessions in servers.items():
                applied = views.progress.applied_sequence
                if applied < views.progress.committed_sequence:
                    stuck_at[views] = applied
                    if applied == before.get(views):
                        await self._cut_local_transactions(sessions)

    async def _cut_local_transactions(self, sessions: Sequence[Session]) -> None:
        """Of sessions that read from one server."""
        inside = [session for session in sessions if session.in_local_transaction]
        node = inside[0].connections.backends.reading_node if inside else None
        with contextlib.suppress(ControlLost):
            if node is not None and await node.is_applying_blocked():
                for session in inside:
                    await session.connections.cut_local()
