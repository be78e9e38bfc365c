"""A hold stops the binlog server after a chosen group, so that the replica stays at exactly that position."""

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from wolfscale.common.tasks.changes import Changes
from wolfscale.replication.log.group_reader import LoggedGroup


class Hold:
    """While a hold lasts, the binlog server sends no group after its limit.

    Attributes:
        limit: the GTID sequence number of the last group that may be sent.
    """

    def __init__(self, limit: int, changes: Changes) -> None:
        self.limit = limit
        self._changes = changes

    def move(self, limit: int) -> None:
        """Set the limit; a lower one takes effect only on the replica's next connection."""
        self.limit = limit
        self._changes.notify()


class Holds:
    """This object keeps the holds on one binlog server, across all its connections."""

    def __init__(self) -> None:
        self._holds: list[Hold] = []
        self._admitted = 0
        self._changes = Changes()

    @contextmanager
    def hold(self) -> Iterator[Hold]:
        """Hold the binlog server inside the context, at first after the newest group that it ever sent."""
        hold = Hold(self._admitted, self._changes)
        self._holds.append(hold)
        try:
            yield hold
        finally:
            self._holds.remove(hold)
            self._changes.notify()

    def admit(self, groups: Sequence[LoggedGroup]) -> int:
        """Return how many of these groups may be sent now, and count them as sent."""
        count = len(groups)
        for hold in self._holds:
            count = bisect_right(groups, hold.limit, hi=count, key=lambda group: group.gtid.sequence)
        if count:
            self._admitted = max(self._admitted, groups[count - 1].gtid.sequence)
        return count

    async def wait_for(self, group: LoggedGroup) -> None:
        """Wait until no hold keeps a group back."""
        await self._changes.wait_until(lambda: all(group.gtid.sequence <= hold.limit for hold in self._holds))
