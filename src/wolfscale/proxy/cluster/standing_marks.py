"""The intent marks that a worker's sessions have had the leader make: each serves a burst of statements.

To have a mark begun and ended takes two questions to the leader's node, which cost more than many a CALL. So
one stands for a moment after its statement, for the next on the same connection.
"""

import contextlib
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

import trio

from wolfscale.changes import Changes
from wolfscale.proxy.errors import ControlLost

STANDING_SECONDS = 0.05
"""After its statement; and from its beginning once it has served `FEW_STATEMENTS`. Then the leader may have
the next statement wait for followers that are behind."""
FEW_STATEMENTS = 12
MAX_SECONDS = 0.5
"""From its beginning, however few it has served."""

Ask = Callable[..., Awaitable[object]]
"""Asks the node, as `Caller.request`."""

_Key = tuple[int, int]
"""The term, and the id of the connection to that leader's MariaDB."""


@dataclass(slots=True)
class _Mark:
    began: float
    served: int = 0
    until: float | None = None
    """When it is let go; None: it is in use."""


class StandingMarks:
    """Those of one worker."""

    def __init__(self, ask: Ask) -> None:
        self._ask = ask
        self._marks: dict[_Key, _Mark] = {}
        self._changes = Changes()

    async def begin(self, connection_id: int, term: int) -> None:
        """Have the mark on the leader's disk.

        Raises:
            ControlLost: it is not known to be there.
        """
        mark = self._marks.get((term, connection_id))
        if mark is not None:
            mark.until = None
            return
        began = trio.current_time()
        await self._ask("intent_begin", connection_id=connection_id, term=term)
        self._marks[term, connection_id] = _Mark(began)

    async def end(self, connection_id: int, term: int, *, finished: bool) -> None:
        """Let it go soon, or at once if nobody saw the statement's end.

        Raises:
            ControlLost: the node was not told.
        """
        mark = self._marks.get((term, connection_id))
        if mark is not None and finished:
            now = trio.current_time()
            mark.served += 1
            if now < mark.began + (MAX_SECONDS if mark.served < FEW_STATEMENTS else STANDING_SECONDS):
                mark.until = now + STANDING_SECONDS
                self._changes.notify()
                return
        self._marks.pop((term, connection_id), None)
        await self._ask("intent_end", connection_id=connection_id, term=term, finished=finished)

    async def run(self) -> None:
        """End those that no statement needs any more, until cancelled."""
        # A leader that hangs answers late, and its successor's marks are not to wait for that.
        async with trio.open_nursery() as nursery:
            while True:
                await self._changes.wait_until(lambda: bool(self._idle()))
                await trio.sleep_until(min(self._idle().values(), default=0.0))
                due = [key for key, until in self._idle().items() if until <= trio.current_time()]
                for key in due:
                    del self._marks[key]
                    nursery.start_soon(self._end, *key)

    def _idle(self) -> dict[_Key, float]:
        """Those that are not in use, and until when they stand."""
        return {key: mark.until for key, mark in self._marks.items() if mark.until is not None}

    async def _end(self, term: int, connection_id: int) -> None:
        # The leader's node looks for sessions that are gone, should it not hear of this.
        with contextlib.suppress(ControlLost):
            await self._ask("intent_end", connection_id=connection_id, term=term, finished=True)
