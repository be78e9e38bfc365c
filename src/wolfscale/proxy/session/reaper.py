"""The reaper closes connections to old leaders, to unresponsive machines and to clients that have stalled,
and those that block replication.
"""

import contextlib
import time
from collections import defaultdict
from collections.abc import Callable, Sequence

import trio

from wolfscale.common.tasks.timers import sleep_aligned
from wolfscale.host.net.dead_peers import POLL_SECONDS
from wolfscale.proxy.cluster.limits import SessionLimits
from wolfscale.proxy.cluster.view import Views
from wolfscale.proxy.errors import ControlLost
from wolfscale.proxy.session.session import Session


class Reaper:
    """A reaper closes the connections of one worker's sessions that must not be waited for.

    Args:
        sessions: a function that returns the current sessions.
        views: the views that show the term.
        limits: the timeouts before a connection is closed.
    """

    def __init__(self, sessions: Callable[[], list[Session]], views: Views, limits: SessionLimits) -> None:
        self._sessions = sessions
        self._views = views
        self._limits = limits

    async def run(self) -> None:
        """Watch for connections that must be closed, until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._fence)
            nursery.start_soon(self._end_unresponsive)
            nursery.start_soon(self._let_apply)

    async def _fence(self) -> None:
        """Close the connections to old leaders after each term change, once they have had time to respond."""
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
        """Close connections of earlier terms after a grace period.

        An old leader reports its commits at once if it can, but a frozen one never does.
        """
        views = self._views
        deadline = trio.current_time() + self._limits.fence_seconds
        with trio.move_on_after(self._limits.leader_seconds):
            await views.changes.wait_until(lambda: views.current.writable or views.current.term != term)
        await trio.sleep_until(deadline)
        for session in self._sessions():
            await session.connections.fence(term)

    async def _end_unresponsive(self) -> None:
        """Close connections to unresponsive machines, and to clients that have stalled.

        If only this proxy has lost a machine, no new term ends the wait.
        """
        while True:
            await sleep_aligned(POLL_SECONDS)
            now = time.monotonic()
            for session in self._sessions():
                if is_busy := session.idle_since is None:
                    session.connections.end_unresponsive()
                session.end_if_stalled(now, is_busy=is_busy)

    async def _let_apply(self) -> None:
        """Roll back local transactions whose locks keep the local MariaDB from applying the log."""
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
        """Roll back the local transactions of sessions on one server, if a lock blocks its replication."""
        inside = [session for session in sessions if session.in_local_transaction]
        node = inside[0].connections.backends.reading_node if inside else None
        with contextlib.suppress(ControlLost):
            if node is not None and await node.is_applying_blocked():
                for session in inside:
                    await session.connections.cut_local()
