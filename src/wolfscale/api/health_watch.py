"""Remembers the last seconds of the members, so that a load balancer gets a steady answer."""

from collections.abc import Callable
from contextlib import suppress
from time import monotonic

from wolfscale.api.health import MAX_LAG_SECONDS, RecentPast, why_no_writes_through
from wolfscale.api.models import NodeStatus
from wolfscale.net.timers import sleep_aligned

GRACE_SECONDS = 5.0
"""A failover or a switchover takes less."""
CAUGHT_UP_SECONDS = MAX_LAG_SECONDS / 2
"""A replica that lagged too far serves fresh reads again from this lag on."""
POLL_SECONDS = 1.0


class HealthWatch:
    """Follows the statuses of one node.

    Args:
        clock: gives seconds.
    """

    def __init__(self, clock: Callable[[], float] = monotonic) -> None:
        self._clock = clock
        self._grace_until: dict[str, float] = {}
        self._catching_up: frozenset[str] = frozenset()

    def look(self, status: NodeStatus) -> RecentPast:
        """Note the status of this moment; returns what the earlier ones add to it."""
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
        """Look regularly until cancelled, so that an answer does not depend on how often somebody asks."""
        while True:
            await sleep_aligned(POLL_SECONDS)
            # A process that may open no more files has no status for the moment.
            with suppress(OSError):
                self.look(status())
