"""The health watch remembers the members' last seconds, so that a load balancer gets a stable result."""

from collections.abc import Callable
from contextlib import suppress
from time import monotonic

from wolfscale.api.health import MAX_LAG_SECONDS, RecentPast, why_no_writes_through
from wolfscale.api.models import NodeStatus
from wolfscale.common.tasks.timers import sleep_aligned

GRACE_SECONDS = 5.0
"""A member stays healthy this long after it loses writes, which outlasts a failover or a switchover."""
CAUGHT_UP_SECONDS = MAX_LAG_SECONDS / 2
"""A replica that lagged too far serves fresh reads again once its lag is down to this value."""
POLL_SECONDS = 1.0


class HealthWatch:
    """A health watch follows one node's status over time.

    Args:
        clock: returns the current time in seconds.
    """

    def __init__(self, clock: Callable[[], float] = monotonic) -> None:
        self._clock = clock
        self._grace_until: dict[str, float] = {}
        self._catching_up: frozenset[str] = frozenset()

    def look(self, status: NodeStatus) -> RecentPast:
        """Record the current status, and return the recent past that the health check needs."""
        now = self._clock()
        self._grace_until = {id: until for id, until in self._grace_until.items() if now < until}
        for member in status.members:
            if member.alive and not why_no_writes_through(member, status):
                self._grace_until[member.id] = now + GRACE_SECONDS
        self._catching_up = frozenset(
            member.id
            for member in status.members
            if (member.applied.lag_seconds or 0.0)
            > (CAUGHT_UP_SECONDS if member.id in self._catching_up else MAX_LAG_SECONDS)
        )
        return RecentPast(had_writes=frozenset(self._grace_until), catching_up=self._catching_up)

    async def run(self, status: Callable[[], NodeStatus]) -> None:
        """Poll the status until cancelled, so that results do not depend on how often clients ask."""
        while True:
            await sleep_aligned(POLL_SECONDS)
            # A process that is out of file descriptors cannot build a status for the moment.
            with suppress(OSError):
                self.look(status())
