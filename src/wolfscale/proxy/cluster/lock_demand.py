"""A split transaction may defer its metadata locks on the leader, unless the leader demands them.

The leader demands them from before a statement that may need an exclusive lock until its end
(`cluster.proxy_calls.split.lock_calls`). A demand lapses unless it is renewed, so a lost leader leaves
nothing behind.
"""

from time import monotonic

from wolfscale.common.tasks.changes import Changes
from wolfscale.proxy.cluster.write_locks import WriteLocks

RENEW_SECONDS = 0.5
"""The leader repeats its demand this often."""
HOLD_SECONDS = 1.0
"""The leader keeps demanding locks for this long after a worker has reported a session's table locks."""


class LockDemand:
    """This object knows whether one worker's transactions may defer locks now.

    Attributes:
        number: a number that changes with each message of the leader.
        locks_tables: the notifier that fires before a session of this worker locks tables.
        locked_at: when it last fired, by the monotonic clock.
        write_locks: the reporter of those table locks that keep readers out.
    """

    __slots__ = ("_until", "locked_at", "locks_tables", "number", "write_locks")

    def __init__(self) -> None:
        self.number = 0
        self.locks_tables = Changes()
        self.locked_at = 0.0
        self.write_locks = WriteLocks()
        # A new worker has missed the beginning of a demand, and hears of it with the next renewal.
        self._until = monotonic() + 2 * RENEW_SECONDS

    def note(self, seconds: float) -> None:
        """Note that the leader demands locks for this long from now; 0 ends its demand."""
        self.number += 1
        self._until = monotonic() + seconds

    def on_lock_tables(self) -> None:
        """Note that a session of this worker is about to lock tables."""
        self.locked_at = monotonic()
        self.locks_tables.notify()

    def allows_deferring(self, number: int) -> bool:
        """Return whether there is no demand, and has been none since `self.number` was `number`."""
        return number == self.number and monotonic() >= self._until
