"""A read that waits for a leader, and goes back to a replica as soon as one can answer it.

It waits since none could when it began: the server was down or behind, or was lost with the read. That may
be over before the cluster has a leader, which without a majority never comes.
"""

from collections.abc import Callable

import trio

from wolfscale.proxy.cluster.consistency import SessionConsistency
from wolfscale.proxy.execution.connections import Connections
from wolfscale.proxy.routing import Route, Target, Wait

LOOK_SECONDS = 0.2
"""How often the servers are chosen among while they tell nothing: one that has failed may be chosen again."""
RETRY_SECONDS = 1.0
"""A server that seemed to be able to answer, and was not, is tried again after this time."""
MOST_SERVERS = 3
"""A read that has lost so many is the leader's: perhaps it is what ends them."""


class ReplicaAvailable(Exception):
    """A replica can answer the read now; nothing of it was sent to a leader."""


class ReadAwaitingLeader:
    """A read that no replica has answered, and that waits for a leader.

    Attributes:
        until: how long it waits in all, by trio's clock.
    """

    def __init__(
        self,
        connections: Connections,
        consistency: SessionConsistency,
        route: Callable[[], Route],
        timeout: float,
        failed_before: int,
    ) -> None:
        """Begin to wait.

        Args:
            connections: the session's.
            consistency: what its reads must have seen.
            route: decides where the read would run now.
            timeout: how many seconds it waits in all.
            failed_before: `connections.failed_replicas` when the read began.
        """
        self.until = trio.current_time() + timeout
        self._connections = connections
        self._consistency = consistency
        self._route = route
        self._failed_before = failed_before

    async def until_writable(self) -> None:
        """Wait until the cluster has a leader that takes statements; a checkpoint.

        Raises:
            ReplicaAvailable: the read need not wait.
        """
        await trio.lowlevel.checkpoint()
        connections = self._connections
        served, retry_at = self._serves(), trio.current_time() + RETRY_SECONDS
        while not connections.backends.views.current.writable:
            with trio.move_on_after(LOOK_SECONDS):
                await connections.backends.views.changes.wait()
            if await connections.reselect_reader():
                served = False
            if trio.current_time() >= retry_at:
                self._consistency.on_never_applied(connections.backends.views.progress.committed_sequence)
            serves = self._serves()
            if serves and (not served or trio.current_time() >= retry_at):
                raise ReplicaAvailable
            served = served and serves

    def _serves(self) -> bool:
        connections, chosen = self._connections, self._route()
        return (
            chosen.target is Target.LOCAL
            and chosen.wait is not Wait.APPLY
            and connections.may_read
            and connections.failed_replicas - self._failed_before < MOST_SERVERS
        )
