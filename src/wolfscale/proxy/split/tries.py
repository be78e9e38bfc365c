"""A read of a split transaction waits for a moment at which the replica has all changes of some tables.

A further change of those tables spoils that moment, and the read then tries again. Tables that spoil its last
try are *restless* (`TableChanges.restless`): for a while no read waits for them.

All of this is a matter of speed. Whether a read may be local is decided afterwards, and always alike.
"""

from collections.abc import Set
from functools import partial
from time import monotonic

from wolfscale.proxy.cluster.fallback import seconds_left, wait_unless_leader_is_sooner
from wolfscale.proxy.cluster.table_changes import TableChanges
from wolfscale.proxy.execution.context import SessionContext
from wolfscale.proxy.execution.freshness import CATCHING_UP, RELAYED_WAIT_SECONDS
from wolfscale.proxy.execution.steps import Await, Steps, Until

MAX_TRIES, MAX_SECONDS = 6, 0.5
"""A read tries again this often at most, and only within this time."""


class Tries:
    """This object counts the tries of one read, and has it wait for the replica before each."""

    __slots__ = ("_changes", "_context", "_left", "_until")

    def __init__(self, context: SessionContext, changes: TableChanges) -> None:
        self._context, self._changes = context, changes
        self._left, self._until = MAX_TRIES, monotonic() + MAX_SECONDS

    def first(self, slots: Set[int]) -> Steps[None]:
        """Wait until no change of these slots is on its way to the replica, if that happens soon."""
        if (changed := self._on_their_way(slots)) and (yield from self._wait_for(changed)):
            yield from self.again(slots, self._on_their_way(slots))

    def again(self, slots: Set[int], changed: Set[int]) -> Steps[bool]:
        """Wait like `first` if some of the slots have spoilt a try, and return whether to make another."""
        if not (changed := changed - self._changes.restless):
            return False
        while changed:
            if not self._left or monotonic() > self._until:
                self._changes.note_restless(changed)
                return False
            self._left -= 1
            if not (yield from self._wait_for(changed)):
                return False
            changed = self._on_their_way(slots)
        return True

    def _on_their_way(self, slots: Set[int]) -> Set[int]:
        changed = self._changes.changed_after(slots, self._context.views.progress.applied_sequence)
        return changed and changed - self._changes.restless

    def _wait_for(self, slots: Set[int]) -> Steps[bool]:
        """Wait as a read outside a transaction does, and return whether the replica has the known changes."""
        views, seconds = self._context.views, self._context.limits.replica_seconds
        progress, sequence, began = views.progress, self._changes.newest_of(slots), monotonic()

        def may_wait() -> bool:
            has_time = seconds_left(views, seconds, monotonic() - began) > 0
            return views.missed_sequence <= progress.applied_sequence < sequence and has_time

        if may_wait():
            # The relay does not know the node from which a session of a standalone proxy reads.
            if not views.current.elsewhere:
                yield Until(sequence, began, min(seconds, RELAYED_WAIT_SECONDS))
            if may_wait():
                yield Await(partial(self._wait_in_task, sequence, began))
            if progress.applied_sequence < sequence:
                views.missed_sequence = min(sequence, progress.committed_sequence)
        return progress.applied_sequence >= sequence

    async def _wait_in_task(self, sequence: int, began: float) -> None:
        context, views = self._context, self._context.views

        def is_over() -> bool:
            view = views.current
            return views.progress.applied_sequence >= sequence or not (view.database_ready and view.writable)

        waiting = partial(wait_unless_leader_is_sooner, views, is_over, context.limits.replica_seconds)
        with context.connections.waits.interruptible(CATCHING_UP):
            # DDL need not wait for the replica too: another task may take the deferred locks meanwhile.
            await context.keepalive.while_away(waiting(monotonic() - began))
