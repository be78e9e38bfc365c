"""A node that stops lets its load balancers notice that, and then lets its clients finish, in a set time."""

from collections.abc import Callable, Collection
from contextlib import AbstractContextManager, suppress

import trio

from wolfscale.api.services import Services
from wolfscale.app.database_parts import DatabaseParts
from wolfscale.app.proxies.workers import Workers
from wolfscale.common import logs
from wolfscale.common.tasks.changes import Changes
from wolfscale.errors import WolfScaleError
from wolfscale.proxy.cluster.control_stream import Caller
from wolfscale.proxy.cluster.limits import DRAIN_SECONDS
from wolfscale.proxy.errors import ControlLost
from wolfscale.proxy.session.draining import END_SECONDS
from wolfscale.replication.lifecycle.promotion import end_transactions

log = logs.logger("wolfscale.app.drain")

BALANCED_SECONDS = 30.0
"""A node with a load balancer may drain this long, since its new clients are served elsewhere meanwhile."""
POLL_SECONDS = 0.1
REACTION_SECONDS = 0.5
"""A load balancer gets this long to act on its last health check."""
WORKER_SECONDS = 2.0
"""A worker that hangs delays the drain of the others by no more than this."""


class Drain:
    """A drain ends the work of a node's clients, over MySQL and HTTP.

    Args:
        seconds: returns the configured time for the drain; None lets a load balancer's presence decide.
        callers: a caller for each proxy that follows this node.

    Attributes:
        leader_settled: to be set when this node has transferred its leadership, or will not do so now.
        ended: set when no client is waited for any more.
    """

    def __init__(self, seconds: Callable[[], float | None], callers: Collection[Caller]) -> None:
        self.leader_settled, self.ended = trio.Event(), trio.Event()
        self._seconds = seconds
        self._callers = callers
        self._is_cut_short = False
        self._changes = Changes()

    @property
    def max_seconds(self) -> float:
        """Return the longest that the drain can take."""
        seconds = self._seconds()
        return BALANCED_SECONDS if seconds is None else seconds

    def cut_short(self) -> None:
        """Wait for no load balancer from now on, and for clients only until they have their responses."""
        self._is_cut_short = True
        self._changes.notify()

    async def run(
        self, parts: DatabaseParts, workers: Workers | None, http: Services | None, *, is_planned: bool
    ) -> None:
        """Drain a node whose health check already says that it stops.

        Args:
            parts: the node's MariaDB and its lifecycle.
            workers: the node's proxy workers, if it has any.
            http: the services of its HTTP API, if it has one.
            is_planned: false for a node that has failed or was removed, and so must not serve for long.
        """
        began = trio.current_time()
        if http is not None:
            http.data_requests.keeps_alive = False
        with self._unless_cut_short(), trio.move_on_after(self.max_seconds / 2 if is_planned else 0):
            if http is not None:
                await _wait_for_balancers(http)
            if workers is not None and workers.status().sessions:
                # The pause of a switchover would use up the sessions' time.
                await self.leader_settled.wait()
        has_balancer = http is not None and http.balancers.have_noticed
        deadline = began + self.max_seconds
        if not (is_planned and (has_balancer or self._seconds() is not None)):
            deadline = min(deadline, trio.current_time() + DRAIN_SECONDS)
        seconds = max(0.0, deadline - trio.current_time())
        log.info("taking no new clients", load_balancer=has_balancer, seconds_left=round(seconds, 1))
        with self._unless_cut_short() as waiting, trio.move_on_at(deadline) as timeout:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._wait_for_standalone_reads, parts)
                if http is not None:
                    nursery.start_soon(http.data_requests.drain)
                if workers is not None:
                    await self._drain_workers(workers, "plan_drain", seconds=seconds)
        if timeout.cancelled_caught:
            log.info("the drain timed out before all clients had finished; see [proxy] drain_seconds")
        self.ended.set()
        if workers is not None and (timeout.cancelled_caught or waiting.cancelled_caught):
            with trio.move_on_after(END_SECONDS):
                await self._drain_workers(workers, "end_drain")

    def _unless_cut_short(self) -> AbstractContextManager[trio.CancelScope]:
        return self._changes.move_on_when(lambda: self._is_cut_short)

    async def _drain_workers(self, workers: Workers, request: str, **arguments: float) -> None:
        """Send each worker a request, and wait until all their sessions have ended."""

        async def tell(caller: Caller) -> None:
            with suppress(ControlLost), trio.move_on_after(WORKER_SECONDS):
                await caller.request(request, **arguments)

        try:
            async with trio.open_nursery() as nursery:
                for caller in self._callers:
                    if caller.is_local:
                        nursery.start_soon(tell, caller)
        finally:
            # Even when it is cancelled, this call closes the port.
            await workers.drain()

    async def _wait_for_standalone_reads(self, parts: DatabaseParts) -> None:
        """Let standalone proxies finish their transactions here; on a primary the switchover does that."""
        is_replica = parts.lifecycle.serving and parts.lifecycle.primary_term is None
        if is_replica and not all(caller.is_local for caller in self._callers):
            with suppress(WolfScaleError, OSError):
                await end_transactions(parts.database)


async def _wait_for_balancers(http: Services) -> None:
    """Wait while a load balancer may send clients here that another member could serve."""
    balancers = http.balancers
    balancers.note_stopping()
    # A process that is out of file descriptors cannot build a status.
    with suppress(OSError):
        while True:
            status = http.status.status()
            http.count_clients(status)
            others = [one for one in status.members if one.alive and not one.stopping]
            if not (balancers.may_send_clients and any(one.suffrage != "witness" for one in others)):
                break
            await trio.sleep(POLL_SECONDS)
    if balancers.have_noticed:
        await trio.sleep(REACTION_SECONDS)
