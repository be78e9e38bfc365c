"""A node has a majority confirm what is committed, for proxies that cannot ask for a read index."""

from collections.abc import Callable

import trio

from wolfscale.node.errors import NodeError, RpcError
from wolfscale.node.node import Node
from wolfscale.proxy.cluster.view import Views
from wolfscale.raft.errors import RaftError
from wolfscale.replication.log.positions import CommittedSequence

RETRY_SECONDS = 0.05


class ConfirmedPosition:
    """This class finds the GTID sequence of the newest write that may have been acknowledged.

    Args:
        wait_seconds: returns how long it waits for a leader.
    """

    def __init__(self, node: Node, views: Views, wait_seconds: Callable[[], float]) -> None:
        self._node = node
        self._views = views
        self._wait_seconds = wait_seconds
        self._committed = CommittedSequence(node.log)

    async def sequence(self) -> int:
        """Obtain a read index, wait until it is committed here, and return the committed GTID sequence.

        Raises:
            NodeError: no leader could confirm its leadership with a majority.
        """
        node, seconds = self._node, self._wait_seconds()
        reason = "no majority confirmed a leader"
        with trio.move_on_after(seconds), self._views.unless_cut_off():
            while True:
                try:
                    index = await node.read_index(timeout=seconds)
                except (RpcError, RaftError) as error:
                    # The leader was lost during the request, so ask its successor.
                    reason = str(error)
                    await trio.sleep(RETRY_SECONDS)
                    continue
                if node.commit_index < index:
                    node.reads.hurry_leader()
                await node.log.changes.wait_until(lambda seen=index: node.commit_index >= seen)  # type: ignore[misc]
                return self._committed.value
        raise NodeError(f"{reason} within [proxy] write_wait_ms")
