"""Who follows a replica closely, and who need not: nobody waits for most of what it applies."""

import math
from collections.abc import Callable

import trio

from wolfscale.changes import Changes

TURN_SECONDS = 0.1
"""From one turn to the next while nobody waits: each costs this process and the server as much as applying a
small transaction."""
MAX_TURN_SECONDS = 0.25
"""Likewise while commits keep coming."""
FEW_ENTRIES, TURN_ENTRIES = 10, 300
"""Of the log, in such a turn. With more, the status would show a busy replica as behind."""

DEMAND_SECONDS = 1.0
"""How long after somebody has waited the next one is expected."""


class Demand:
    """Whether somebody wants something of a replica at once, or has lately."""

    def __init__(self, implied: "Demand | None" = None) -> None:
        """Begin without any.

        Args:
            implied: renewed together with this one.
        """
        self._implied = implied
        self._changes = Changes()
        self._until = -math.inf

    @property
    def lasts(self) -> bool:
        """Whether everything is wanted at once."""
        return trio.current_time() < self._until

    def renew(self) -> None:
        """Somebody wants it now."""
        if self._implied is not None:
            self._implied.renew()
        began = not self.lasts
        self._until = trio.current_time() + DEMAND_SECONDS
        if began:
            self._changes.notify()

    async def wait(self) -> None:
        """Return while there is demand, or when it begins."""
        await self._changes.wait_until(lambda: self.lasts)


class Pace:
    """Turns of some work for a replica: each at once while somebody waits for it, else one in a while.

    Args:
        demand: knows whether somebody does.
        commit_index: tells the log's.
    """

    def __init__(self, demand: Demand, commit_index: Callable[[], int]) -> None:
        self._demand = demand
        self._commit_index = commit_index
        self._index = 0
        self._at = self._next_at = -math.inf

    async def turn(self) -> None:
        """Wait until it is time for the next turn; what has gathered by then is done in one."""
        if not self._demand.lasts and trio.current_time() < self._next_at:
            with trio.move_on_at(self._next_at):
                await self._demand.wait()
        now, index = trio.current_time(), self._commit_index()
        gathered, seconds = index - self._index, TURN_SECONDS
        if gathered >= FEW_ENTRIES and now - self._at < 2 * MAX_TURN_SECONDS:
            enough_seconds = (now - self._at) * TURN_ENTRIES / gathered
            seconds = min(max(enough_seconds, TURN_SECONDS), MAX_TURN_SECONDS)
        self._index, self._at, self._next_at = index, now, now + seconds
