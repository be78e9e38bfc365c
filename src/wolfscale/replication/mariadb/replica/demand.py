"""Work for a replica runs at once while a task waits for it, and in batches otherwise, which is usual."""

import math
from collections.abc import Callable

import trio

from wolfscale.changes import Changes

TURN_SECONDS = 0.1
"""A batch runs this often while no task waits for the replica.

Each batch costs this process and the server as much as applying a small transaction.
"""
MAX_TURN_SECONDS = 0.25
"""While commits keep coming and no task waits for the replica, batches may be up to this far apart."""
FEW_ENTRIES, TURN_ENTRIES = 10, 300
"""Batches of at least `FEW_ENTRIES` log entries are spaced out until they hold about `TURN_ENTRIES`.

With larger batches, the status would show a busy replica as lagging.
"""

DEMAND_SECONDS = 1.0
"""After a task has waited for the replica, another one is expected for this long."""


class Demand:
    """A demand records whether a task needs a replica's progress at once, or did so recently."""

    def __init__(self, implied: "Demand | None" = None) -> None:
        """Start without any demand.

        Args:
            implied: another demand that is renewed together with this one.
        """
        self._implied = implied
        self.began = Changes()
        """This notifier fires when a demand begins."""
        self._until = -math.inf

    @property
    def lasts(self) -> bool:
        """Return whether there is demand, so that the replica's work should not be batched."""
        return trio.current_time() < self._until

    def renew(self) -> None:
        """Note that a task needs the replica's progress now."""
        if self._implied is not None:
            self._implied.renew()
        began = not self.lasts
        self._until = trio.current_time() + DEMAND_SECONDS
        if began:
            self.began.notify()

    async def wait(self) -> None:
        """Wait until there is demand for the replica's progress."""
        await self.began.wait_until(lambda: self.lasts)


class Pace:
    """Work for a replica is timed here: it runs at once on demand, and otherwise in periodic batches.

    Args:
        demand: knows whether a task is waiting for the work.
        commit_index: returns the log's commit index.
    """

    def __init__(self, demand: Demand, commit_index: Callable[[], int]) -> None:
        self._demand = demand
        self._commit_index = commit_index
        self._index = 0
        self._at = self._next_at = -math.inf

    async def turn(self) -> None:
        """Wait until the next batch is due; the caller then handles everything that has accumulated."""
        if not self._demand.lasts and trio.current_time() < self._next_at:
            with trio.move_on_at(self._next_at):
                await self._demand.wait()
        now, index = trio.current_time(), self._commit_index()
        gathered, seconds = index - self._index, TURN_SECONDS
        if gathered >= FEW_ENTRIES and now - self._at < 2 * MAX_TURN_SECONDS:
            enough_seconds = (now - self._at) * TURN_ENTRIES / gathered
            seconds = min(max(enough_seconds, TURN_SECONDS), MAX_TURN_SECONDS)
        self._index, self._at, self._next_at = index, now, now + seconds
