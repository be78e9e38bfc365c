"""A worker has its open transactions replayed when a new leader asks, whose barrier waits for that."""

from collections.abc import Callable, Sequence
from typing import Protocol

import trio

from wolfscale.proxy.cluster.view import Views

LOOK_SECONDS = 0.002
"""Sessions that owe a replay are checked this often, so that no statement has to report its end."""


class ReplayingSession(Protocol):
    """`replay_all` needs this much of a session."""

    @property
    def awaits_replay(self) -> bool:
        """Return whether the session's transaction has yet to be replayed."""

    def wake_if_idle(self) -> object:
        """Wake the session's task if it is waiting for a command."""


async def replay_all(sessions: Callable[[], Sequence[ReplayingSession]], views: Views, term: int) -> None:
    """Wake the sessions that owe a replay, and return when none does, or the barrier of a term has opened."""
    # The request may overtake the view. Before that, a session's transaction does not seem lost.
    await views.changes.wait_until(lambda: (views.current.term, views.current.writable) >= (term, True))
    due = sessions()
    while views.current.term == term and views.current.replaying:
        if not (due := [session for session in due if session.awaits_replay]):
            return
        # A session that is busy can be woken only after its command.
        for session in due:
            session.wake_if_idle()
        await trio.sleep(LOOK_SECONDS)
