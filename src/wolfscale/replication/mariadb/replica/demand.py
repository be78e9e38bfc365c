"""Work for a replica runs at once while a task waits for it, and in batches otherwise, which is usual."""

import math

import trio

from wolfscale.common.tasks.changes import Changes

DEMAND_SECONDS = 1.0
"""After a task has waited for the replica, another one is expected for this long."""


class Demand:
    """A demand records whether a task needs a replica's progress at once, or did so recently."""

    def __init__(self, implied: Demand | None = None) -> None:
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

    def renew(self, seconds: float = DEMAND_SECONDS) -> None:
        """Note that the replica's progress is needed now, and will be for some seconds."""
        if self._implied is not None:
            self._implied.renew(seconds)
        began = not self.lasts
        self._until = max(self._until, trio.current_time() + seconds)
        if began:
            self.began.notify()
