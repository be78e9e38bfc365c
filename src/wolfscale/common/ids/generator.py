"""The generator computes a node's next ids, and says what must happen before it may issue them (sans-IO).

Times are milliseconds since 1970 by the node's own clock, which may step either way between two calls.
"""

from dataclasses import dataclass

from wolfscale.common.ids.bits import (
    END_MS,
    EPOCH_MS,
    MAX_COUNT,
    NODE_NUMBERS,
    SEQUENCE_BITS,
    id_at,
    position_of,
    time_of,
)
from wolfscale.common.ids.errors import IdTimeOverflow
from wolfscale.errors import InvariantError

MARK_STEP_MS = 3_000
"""The high-water mark is set this far ahead of the ids in use, so a restart skips this much time at most."""

LEASE_MS = 3_600_000
"""A node issues ids for this long without hearing from a majority.

Ids may also run at most this far ahead of the node's clock.
"""

CLOCK_ERROR_MS = 3_600_000
"""The clocks of two members may differ by this much when one reuses the other's ten node bits."""

QUARANTINE_MS = LEASE_MS + CLOCK_ERROR_MS
"""A member waits this long if its ten node bits may have been used before, or its high-water mark is lost."""

_LAST_MARK = position_of(END_MS)


@dataclass(frozen=True, slots=True, kw_only=True)
class MarkNeeded:
    """The caller must write this high-water mark to disk, and then call `IdGenerator.mark_written`."""

    mark_ms: int


@dataclass(frozen=True, slots=True, kw_only=True)
class LeaseNeeded:
    """The caller must have a majority confirm the node's membership, and then call `extend_lease`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class AheadOfClock:
    """The ids have run too far ahead of the clock, so the caller must wait for the clock to catch up.

    Attributes:
        wait_ms: the milliseconds by which the clock must advance.
    """

    wait_ms: int


Obstacle = MarkNeeded | LeaseNeeded | AheadOfClock


class IdGenerator:
    """An id generator issues the ids of one member.

    Args:
        number: the member's number, as assigned by the cluster.
        mark_ms: the newest high-water mark on disk, at which the ids begin.
    """

    def __init__(self, number: int, *, mark_ms: int = EPOCH_MS) -> None:
        self.number = number
        self._node = number % NODE_NUMBERS
        self._next = self._mark = position_of(max(EPOCH_MS, mark_ms))
        self._lease = 0

    def obstacle(self, now_ms: int, count: int) -> Obstacle | None:
        """Return the obstacle to `take` with the same arguments, or None; ask again after clearing it.

        Raises:
            IdTimeOverflow: the clock or the last id has reached the end of the 41 bits.
        """
        end = self._start(now_ms) + count
        if end > _LAST_MARK:
            raise IdTimeOverflow(time_of(end))
        if end > self._lease:
            wait_ms = time_of(end) + 1 - now_ms - LEASE_MS
            return AheadOfClock(wait_ms=wait_ms) if wait_ms > 0 else LeaseNeeded()
        if end > self._mark:
            return MarkNeeded(mark_ms=time_of(min(end + (MARK_STEP_MS << SEQUENCE_BITS), _LAST_MARK)))
        return None

    def take(self, now_ms: int, count: int) -> list[int]:
        """Issue the next `count` ids in ascending order, at the clock's time or later.

        Raises:
            InvariantError: `count` is out of range, or `obstacle` reports an obstacle.
        """
        if not 1 <= count <= MAX_COUNT or self.obstacle(now_ms, count) is not None:
            raise InvariantError(f"{count} ids were taken that may not be given yet")
        start = self._start(now_ms)
        self._next = start + count
        return [id_at(position, self._node) for position in range(start, self._next)]

    def mark_written(self, mark_ms: int) -> None:
        """Record that a high-water mark is durable on disk."""
        self._mark = max(self._mark, position_of(mark_ms))

    def extend_lease(self, asked_ms: int) -> None:
        """Extend the lease, after a majority has confirmed that this node still holds its number.

        Args:
            asked_ms: the clock's time before the majority was asked.
        """
        self._lease = max(self._lease, asked_ms + LEASE_MS - EPOCH_MS << SEQUENCE_BITS)

    def _start(self, now_ms: int) -> int:
        return max(self._next, now_ms - EPOCH_MS << SEQUENCE_BITS)
