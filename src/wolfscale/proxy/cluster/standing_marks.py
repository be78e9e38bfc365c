"""A worker keeps a DDL-in-progress marker on the leader for a burst of statements.

Beginning and ending a mark takes two RPCs to the leader's node, which cost more than many a CALL. So a mark
stays for a moment after its statement, for the next statement on the same connection.
"""

import contextlib
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

import trio

from wolfscale.common.tasks.changes import Changes
from wolfscale.mysql.changed_tables import TableName
from wolfscale.proxy.cluster.node_calls import NodeCalls
from wolfscale.proxy.errors import ControlLost

STANDING_SECONDS = 0.05
"""A DDL marker stays this long after its statement.

Once it has served `FEW_STATEMENTS`, it is renewed if it is older than this, so that the leader can make the
next statement wait for lagging followers.
"""
FEW_STATEMENTS = 12
MAX_SECONDS = 0.5
"""A DDL marker older than this ends with its statement, however few statements it has served."""

_Key = tuple[int, int]
"""A DDL marker is identified by the term and by the id of the connection to that term's leader."""


@dataclass(slots=True)
class _Mark:
    began: float
    tables: frozenset[TableName] | None
    is_program: bool
    served: int = 0
    until: float | None = None
    """The mark is ended at this time; None means that a statement is using it."""


class StandingMarks:
    """This object holds one worker's DDL markers, and ends each shortly after its last statement."""

    def __init__(self, node: NodeCalls) -> None:
        self._node = node
        self._marks: dict[_Key, _Mark] = {}
        self._replaced: list[_Key] = []
        """These marks have yet to be ended, for which no statement waits: the leader ends the oldest."""
        self._changes = Changes()

    async def begin(
        self,
        connection_id: int,
        term: int,
        tables: frozenset[TableName] | None = None,
        *,
        is_program: bool = False,
    ) -> None:
        """Make sure that the connection's DDL marker for these tables is on the leader's disk.

        Raises:
            ControlLost: the mark is not known to be on disk.
        """
        mark = self._marks.get((term, connection_id))
        if mark is not None and (mark.tables, mark.is_program) == (tables, is_program):
            mark.until = None
            return
        self._marks.pop((term, connection_id), None)
        if mark is not None and mark.is_program:
            # The leader takes a session for a program until all its marks have ended.
            await self._end(term, connection_id)
            while (term, connection_id) in self._replaced:
                self._replaced.remove((term, connection_id))
                await self._end(term, connection_id)
        began = trio.current_time()
        named = {} if tables is None else {"tables": sorted(tables)}
        try:
            await self._node.set_mark(connection_id, term=term, is_program=is_program, **named)
        finally:
            if mark is not None and not mark.is_program:
                self._replaced.append((term, connection_id))
                self._changes.notify()
        self._marks[term, connection_id] = _Mark(began, tables, is_program)

    async def end(self, connection_id: int, term: int, *, finished: bool) -> None:
        """End a connection's DDL marker soon, or at once if the proxy did not see the statement's end.

        Raises:
            ControlLost: the node could not be notified.
        """
        mark = self._marks.get((term, connection_id))
        if mark is not None and finished:
            now = trio.current_time()
            mark.served += 1
            if now < mark.began + (MAX_SECONDS if mark.served < FEW_STATEMENTS else STANDING_SECONDS):
                self._keep((term, connection_id), mark)
                return
        self._marks.pop((term, connection_id), None)
        await self._node.clear_mark(connection_id, term=term, finished=finished)

    def can_lend(self, connection_id: int, term: int) -> bool:
        """Return whether a connection's mark is on disk, unused, recent, and covers any statement."""
        mark = self._marks.get((term, connection_id))
        return (
            mark is not None
            and mark.until is not None
            and mark.tables is None
            and mark.is_program
            and trio.current_time() < mark.began + MAX_SECONDS
        )

    def lend(self, connection_id: int, term: int) -> Callable[[], None] | None:
        """Keep a connection's unused mark for a statement that the relay sends.

        Returns:
            The function to call at the end of the response; None if there is no unused mark. If it is never
            called, the leader's node ends the mark when the session is gone.
        """
        mark = self._marks.get((term, connection_id))
        if mark is None or mark.until is None:
            return None
        return partial(self._keep, (term, connection_id), self._marks.pop((term, connection_id)))

    def _keep(self, key: _Key, mark: _Mark) -> None:
        mark.until = trio.current_time() + STANDING_SECONDS
        self._marks[key] = mark
        self._changes.notify()

    async def run(self) -> None:
        """End the DDL markers that no statement needs any more, until cancelled."""
        # A hanging leader responds late, and the marks on its successor must not wait for that.
        async with trio.open_nursery() as nursery:
            while True:
                await self._changes.wait_until(lambda: bool(self._replaced or self._idle()))
                await trio.sleep_until(min(self._idle().values(), default=0.0))
                due = [key for key, until in self._idle().items() if until <= trio.current_time()]
                for key in due:
                    del self._marks[key]
                due, self._replaced = due + self._replaced, []
                for key in due:
                    nursery.start_soon(self._end, *key)

    def _idle(self) -> dict[_Key, float]:
        """Return the expiry time of each DDL marker that is not in use."""
        return {key: mark.until for key, mark in self._marks.items() if mark.until is not None}

    async def _end(self, term: int, connection_id: int) -> None:
        # If this request is lost, the leader's node still finds the marks of sessions that are gone.
        with contextlib.suppress(ControlLost):
            await self._node.clear_mark(connection_id, term=term, finished=True)
