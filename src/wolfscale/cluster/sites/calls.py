"""A node serves the commands `take-over` and `move-votes`, which call it with the cluster secret."""

from collections.abc import Callable

import msgspec
import trio

from wolfscale.cluster.announcement import Announcement
from wolfscale.cluster.leadership.switch_over import SwitchOvers
from wolfscale.cluster.sites.errors import TakeoverRefused
from wolfscale.cluster.sites.survey import REPORT, Report, build_report
from wolfscale.common import logs
from wolfscale.config import Config
from wolfscale.errors import WolfScaleError
from wolfscale.node.membership.takeover import Order, store_order
from wolfscale.node.node import Node
from wolfscale.node.storage.raft_storage import RaftStorage
from wolfscale.replication.members.notice import MemberNotice

log = logs.logger("wolfscale.app.sites")

TAKE_OVER, TAKE_VOTE, RESIGN = "member.take_over", "member.take_vote", "member.resign"
RESPONSE_SECONDS = 0.5
"""A node leaves this much time for its response to an order, before it stops."""


class RestartNeeded(WolfScaleError):
    """This node has stopped so that its next start executes the order for a takeover."""


class TakeOverCall(msgspec.Struct, frozen=True, kw_only=True):
    """This RPC request gives a survivor its order, provided that its log still ends at `last_index`."""

    order: Order
    last_index: int


class SiteCalls:
    """This class registers the RPC handlers of both commands, so it must be created before the node runs.

    Args:
        config: the node's configuration.
        node: the Raft node.
        storage: its log.
        notice: a function that returns the node's current notice.
        announcement: the object that tells the peers whether this member wants a vote.
        switch_overs: the object that transfers leadership before this member gives up its vote.

    Attributes:
        restarting: true once an order for a takeover is on disk.
    """

    def __init__(
        self,
        config: Config,
        node: Node,
        storage: RaftStorage,
        notice: Callable[[], MemberNotice],
        announcement: Announcement,
        switch_overs: SwitchOvers,
    ) -> None:
        self.restarting = False
        self._data_dir = config.data_dir
        self._is_configured_voter = config.node.voter
        self._node = node
        self._storage = storage
        self._notice = notice
        self._announcement = announcement
        self._switch_overs = switch_overs
        self._ordered = trio.Event()
        self._one_order = trio.Lock()
        self._announce()
        node.handle_rpc(REPORT, self._on_report)
        node.handle_rpc(TAKE_OVER, self._on_take_over)
        node.handle_rpc(TAKE_VOTE, self._on_take_vote)
        node.handle_rpc(RESIGN, self._on_resign)

    async def stop_when_ordered(self, stopping: trio.Event) -> None:
        """Set the event that stops the node, once an order for a takeover is on disk."""
        await self._ordered.wait()
        await trio.sleep(RESPONSE_SECONDS)
        stopping.set()

    def report(self) -> Report:
        """Return this node's current report."""
        return build_report(self._node, self._storage, self._notice(), restarting=self.restarting)

    async def _on_report(self, _payload: bytes) -> bytes:
        return msgspec.msgpack.encode(self.report())

    async def _on_take_over(self, payload: bytes) -> bytes:
        call, node = msgspec.msgpack.decode(payload, type=TakeOverCall), self._node
        async with self._one_order:
            if self.restarting or call.order.former != node.id:
                raise TakeoverRefused(f"{node.name} is part of another takeover")
            if node.leader is not None or call.last_index != self._storage.last_index:
                raise TakeoverRefused(f"{node.name} has heard from a leader meanwhile")
            # A write that has begun is not cancelled, so the caller's death cannot prevent the restart.
            await trio.to_thread.run_sync(store_order, self._data_dir, call.order)
            self.restarting = True
            self._ordered.set()
        log.warning("restarting for a takeover", term=call.order.term)
        return b""

    async def _on_take_vote(self, _payload: bytes) -> bytes:
        await self._set_resigned(False)
        await self._node.become_voter()
        return b""

    async def _on_resign(self, successor: bytes) -> bytes:
        if self._node.is_leader:
            await self._switch_overs.switch_over(successor.decode())
        # With `voter = false` the node asks for no vote anyway, and a later change of that key must count.
        await self._set_resigned(self._is_configured_voter)
        await self._node.become_learner()
        return b""

    async def _set_resigned(self, resigned: bool) -> None:
        with trio.CancelScope(shield=True):
            await self._node.set_resigned(resigned)
        self._announce()

    def _announce(self) -> None:
        self._announcement.wants_vote = self._is_configured_voter and not self._node.resigned
