"""A new leader asks all proxies to replay their open transactions, and confirms each replay that is in time.

`proxy/failover/DESIGN.md` explains the barrier, which the leader's lifecycle opens.
"""

from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from functools import partial

import trio

from wolfscale.errors import WolfScaleError
from wolfscale.node.declared_rpcs import RpcService, rpc
from wolfscale.node.node import Node
from wolfscale.node.peers.links import HEARD_MS
from wolfscale.proxy.cluster.control_stream import Caller
from wolfscale.raft.types import Member, Suffrage
from wolfscale.replication.lifecycle.lifecycle import Lifecycle

CALL_SECONDS = 5.0
SILENT_SHARE = 0.75
"""A member is silent after this share of an election timeout, as a leader that has timed out must be."""


class ReplayCalls(RpcService):
    """This class is both client and server of the RPCs about the barrier.

    Args:
        node: the Raft node.
        lifecycle: the lifecycle of the node's MariaDB.
        proxies: a caller for each proxy that follows this node.
        election_seconds: the election timeout.
    """

    def __init__(
        self, node: Node, lifecycle: Lifecycle, proxies: set[Caller], election_seconds: float
    ) -> None:
        super().__init__(node)
        self._lifecycle = lifecycle
        self._proxies = proxies
        self._silent_seconds = min(HEARD_MS / 1000, SILENT_SHARE * election_seconds)

    async def wait_for_replays(self) -> None:
        """Wait until each proxy within reach of this leader has replayed, or has nothing to replay."""
        node = self._node
        calls = [
            partial(self._replay.at, member.address, node.term)
            for member in node.membership.members
            if member.id != node.id and member.suffrage is not Suffrage.WITNESS and self._is_heard(member)
        ]
        await _ask_all([partial(self._replay.here, node.term), *calls])

    @rpc("replays.confirm", CALL_SECONDS)
    async def confirm(self, *, term: int, former_term: int) -> bool:
        """Return whether this node leads in a term, and no barrier has opened since a former term."""
        lifecycle = self._lifecycle
        return lifecycle.writable and term == self._node.term and lifecycle.replayed_term == former_term

    def _is_heard(self, member: Member) -> bool:
        # The streams of a machine that has stopped responding stay open for a while.
        notice = self._node.notices.get(member.id)
        return (
            notice is not None
            and trio.current_time() - notice.received_at < self._silent_seconds
            and self._node.connected(member.id)
        )

    @rpc("replays.replay", CALL_SECONDS)
    async def _replay(self, term: int) -> None:
        await _ask_all(partial(proxy.request, "replay", term=term) for proxy in self._proxies)


async def _ask_all(calls: Iterable[Callable[[], Awaitable[object]]]) -> None:
    """Wait for all calls. One fails if its party is gone, or runs release 0.7.0."""

    async def ask(call: Callable[[], Awaitable[object]]) -> None:
        with suppress(WolfScaleError):
            await call()

    async with trio.open_nursery() as nursery:
        for call in calls:
            nursery.start_soon(ask, call)
