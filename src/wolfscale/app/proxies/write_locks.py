"""The leader tells all members while a session holds `LOCK TABLES ... WRITE`, so that reads come to it.

It does so in its notice, which reaches each member before the entries that are written afterwards. So no
member is waited for, and one that returns hears of the lock before it gets the work done under it. A
standalone proxy gets rows and views on different connections, so it must confirm that it has heard.
"""

from collections.abc import Awaitable, Callable, Hashable
from functools import partial

import msgspec
import trio

from wolfscale.app.node.announcement import Announcement
from wolfscale.app.proxies.split.lock_calls import CALL_SECONDS, WORKER_SECONDS, RollCall
from wolfscale.changes import Changes
from wolfscale.node.errors import RpcFailed
from wolfscale.node.node import Node
from wolfscale.node.peers.rpc import UNKNOWN_CALL
from wolfscale.proxy.cluster.control_stream import Caller
from wolfscale.proxy.cluster.progress import STILL_LOCKED, Progress
from wolfscale.proxy.cluster.write_locks import LAPSE_SECONDS
from wolfscale.replication.errors import DatabaseUnavailable

REPORT = "locks.write_locks"


class WriteLockCalls:
    """This class is both client and server of the RPC, so it must be created before the node runs.

    Args:
        node: the Raft node.
        progress: the node's commit position.
        proxies: a caller for each proxy that follows this node.
        announcement: the node's part of its notice.
        publish: sends the node's notice at once.
    """

    def __init__(
        self,
        node: Node,
        progress: Progress,
        proxies: set[Caller],
        announcement: Announcement,
        publish: Callable[[], None],
    ) -> None:
        self._node = node
        self._progress = progress
        self._proxies = proxies
        self._announcement = announcement
        self._publish = publish
        self._term = 0
        self._holders: dict[int, float] = {}
        """For each holder of write locks in that term, this has the time at which its report lapses."""
        self._changes = Changes()
        self._roll = RollCall(WORKER_SECONDS)
        self._nursery: trio.Nursery | None = None
        node.handle_rpc(REPORT, self._on_report)

    async def run(self) -> None:
        """Forget the holders that have fallen silent, until cancelled."""
        async with trio.open_nursery() as self._nursery:
            while True:
                await self._changes.wait_until(lambda: bool(self._holders))
                await trio.sleep_until(min(self._holders.values()))
                for holder, until in list(self._holders.items()):
                    if until <= trio.current_time():
                        self._release(holder)

    async def report(self, *, term: int, holder: int, holds: bool) -> None:
        """Pass a proxy's report to the leader; see `NodeCalls.report_write_locks`.

        Raises:
            WolfScaleError: the leader of that term may not have it.
        """
        payload = msgspec.msgpack.encode((term, holder, holds))
        try:
            await self._node.call(None, REPORT, payload, timeout=CALL_SECONDS)
        except RpcFailed as error:
            if error.kind != UNKNOWN_CALL:
                raise

    async def _on_report(self, payload: bytes) -> bytes:
        term, holder, holds = msgspec.msgpack.decode(payload, type=tuple[int, int, bool])
        if term != self._node.term or not self._node.is_leader or self._nursery is None:
            raise DatabaseUnavailable("the leader has changed since")
        if term != self._term:
            self._term, self._holders = term, {}
        if not holds:
            self._release(holder)
            return b""
        self._holders[holder] = trio.current_time() + LAPSE_SECONDS
        self._changes.notify()
        self._announce(STILL_LOCKED)
        calls: dict[Hashable, Callable[[], Awaitable[bool]]] = {
            proxy: partial(proxy.request, "hear_of_write_locks")
            for proxy in self._proxies
            if not proxy.is_local
        }
        await self._roll.ask(self._nursery, calls)
        return b""

    def _release(self, holder: int) -> None:
        if self._holders.pop(holder, None) is not None and not self._holders:
            self._announce(self._progress.committed_sequence)

    def _announce(self, locked_until: int) -> None:
        if self._announcement.locked_until != (announced := {self._term: locked_until}):
            self._announcement.locked_until = announced
            self._publish()
