"""A member finds out whether a takeover has left it out, and serves clients only while it knows of none."""

from collections.abc import Awaitable, Callable, Iterable
from contextlib import AbstractContextManager, suppress
from functools import partial
from pathlib import Path

import msgspec
import trio

from wolfscale.cluster.sites.left_out import find_replacement
from wolfscale.cluster.sites.survey import REPORT, REPORT_SECONDS, Report
from wolfscale.common import logs
from wolfscale.common.tasks.timers import sleep_aligned
from wolfscale.host.net.streams import NonblockingStream
from wolfscale.node.errors import RpcError
from wolfscale.node.membership.replacement import Replacement, store_replacement
from wolfscale.node.node import Node
from wolfscale.node.peers.acceptor import StreamHandler
from wolfscale.node.peers.rpc import RpcClient
from wolfscale.raft.types import NodeId

log = logs.logger("wolfscale.app.sites")

REPLACED = "member.replaced"
"""A replaced member sends its report to the other old members with this RPC."""
START_SECONDS = 1.0
"""At a start, clients wait at most this long for unresponsive members; MariaDB boots meanwhile."""
POLL_SECONDS = 1.0


class TakeoverWatch:
    """The watch sets `Node.replaced`. It registers an RPC, so it must be created before the node runs.

    Args:
        node: the Raft node.
        data_dir: the node's data directory.
        peers: the peer addresses from the configuration.
        report: a function that returns the node's current report.
    """

    def __init__(
        self, node: Node, data_dir: Path, peers: Iterable[str], report: Callable[[], Report]
    ) -> None:
        self._node = node
        self._data_dir = data_dir
        self._peers = tuple(peers)
        self._report = report
        self._asked = trio.Event()
        self._is_stored = node.replaced is not None
        self._found_at: dict[str, NodeId] = {}
        node.handle_rpc(REPLACED, self._on_replaced)

    async def refusal(self) -> str | None:
        """Wait until the members were asked at the start; return why no client is served, or None."""
        if not self._asked.is_set():
            await self._asked.wait()
        return self._refusal()

    async def while_serving(self, serve: Callable[[], Awaitable[None]]) -> None:
        """Run a service for clients once the members were asked, and cancel it if this one is replaced."""
        if await self.refusal() is None:
            with self._until_replaced():
                await serve()

    def handle_stream(self, kind: str, handler: StreamHandler) -> None:
        """Register the handler for a kind of stream that serves the clients of other proxies."""

        async def serve(kind: str, header: bytes, stream: NonblockingStream) -> None:
            await self.while_serving(partial(handler, kind, header, stream))

        self._node.handle_stream(kind, serve, lambda _: self._refusal())

    async def run(self) -> None:
        """Ask the members until this one is replaced, and then tell them, until cancelled."""
        with self._until_replaced():
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._keep_asking)
                await trio.sleep(START_SECONDS)
                self._asked.set()
        self._asked.set()
        replaced = self._node.replaced
        assert replaced is not None
        log.error(
            "this node was replaced, and serves no clients: see `wolfscale status`", reason=str(replaced)
        )
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._store, replaced)
            while True:
                await self._tell_all()
                await sleep_aligned(POLL_SECONDS)

    def _until_replaced(self) -> AbstractContextManager[trio.CancelScope]:
        return self._node.role_changes.move_on_when(lambda: self._node.replaced is not None)

    def _refusal(self) -> str | None:
        node = self._node
        if node.replaced is None:
            return None
        return f"{node.name} serves no clients, since {node.replaced}: connect to that cluster"

    async def _keep_asking(self) -> None:
        while True:
            if addresses := self._unlinked_addresses():
                await self._ask_all(addresses)
            self._asked.set()
            await sleep_aligned(POLL_SECONDS)

    def _unlinked_addresses(self) -> set[str]:
        """Return where a survivor may be: it has a new id, and so refuses this member's Raft stream."""
        node = self._node
        members = node.membership.members
        if all(node.can_send_to(member.id) for member in members):
            return set()
        linked = {address for address, id in self._found_at.items() if node.can_send_to(id)}
        return {*self._peers, *(member.address for member in members)} - linked - {node.address}

    async def _ask_all(self, addresses: Iterable[str]) -> None:
        # In the node's own client, other calls would share the failure of a dial to an unresponsive member.
        rpc = RpcClient(self._node.dialer)
        async with trio.open_nursery() as nursery:
            await nursery.start(rpc.run)
            async with trio.open_nursery() as asking:
                for address in addresses:
                    asking.start_soon(self._ask, rpc, address)
            nursery.cancel_scope.cancel()

    async def _ask(self, rpc: RpcClient, address: str) -> None:
        with suppress(RpcError, msgspec.MsgspecError):
            response = await rpc.call(address, REPORT, b"", timeout=REPORT_SECONDS)
            other = msgspec.msgpack.decode(response, type=Report)
            self._judge(other)
            self._found_at[address] = other.id

    async def _on_replaced(self, payload: bytes) -> bytes:
        self._judge(msgspec.msgpack.decode(payload, type=Report))
        return b""

    def _judge(self, other: Report) -> None:
        may_be_news = self._node.replaced is None and (other.replaced or other.history.takeover_term)
        if may_be_news and (found := find_replacement(self._report(), other)) is not None:
            self._node.note_replaced(found)

    async def _store(self, replaced: Replacement) -> None:
        failures = logs.Repetition()
        while not self._is_stored:
            try:
                await trio.to_thread.run_sync(store_replacement, self._data_dir, replaced)
                self._is_stored = True
            except OSError as error:
                if times := failures.times(error.errno):
                    log.warning("cannot record that this node was replaced", reason=str(error), times=times)
                await sleep_aligned(POLL_SECONDS)

    async def _tell_all(self) -> None:
        payload = msgspec.msgpack.encode(self._report())

        async def tell(address: str) -> None:
            with suppress(RpcError):
                await self._node.call(address, REPLACED, payload, timeout=REPORT_SECONDS)

        async with trio.open_nursery() as nursery:
            for link in self._node.status().links:
                if link.outgoing:
                    nursery.start_soon(tell, link.address)
