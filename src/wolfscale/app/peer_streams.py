"""What other nodes open streams to this one for: copies of its data, and its log."""

import msgspec
import trio

from wolfscale import logs
from wolfscale.errors import WolfScaleError
from wolfscale.mysql.binlog.log_request import LogRequest
from wolfscale.node.node import Node
from wolfscale.replication.feed.outside import OutsideReplicas
from wolfscale.replication.lifecycle.lifecycle import Lifecycle
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.recovery.clone import AFTER_CHECKPOINT, serve_clone

log = logs.logger("wolfscale.app.member")


class PeerStreams:
    """Serves each stream to its end.

    Args:
        node: whose peers open them.
        database: the server beside it.
        lifecycle: the server's.
    """

    def __init__(self, node: Node, database: Database, lifecycle: Lifecycle) -> None:
        self._node = node
        self._database = database
        self._lifecycle = lifecycle
        self._outside_replicas = OutsideReplicas(node.log)

    async def serve_clone(self, _kind: str, header: bytes, stream: trio.abc.Stream) -> None:
        """A copy of this node's data."""
        try:
            started = trio.current_time()
            size = await serve_clone(
                self._database,
                stream,
                tenure=lambda: self._lifecycle.tenure,
                checkpoint=header == AFTER_CHECKPOINT,
            )
            seconds = round(trio.current_time() - started, 3)
            log.info("gave a clone to a peer", bytes=size, seconds=seconds)
            self._lifecycle.statistics.clones_given += 1
        except (WolfScaleError, OSError, trio.BrokenResourceError) as error:
            log.warning("a clone for a peer failed", reason=str(error))

    async def serve_binlog(self, _kind: str, header: bytes, stream: trio.abc.Stream) -> None:
        """The committed log, for a replica outside the cluster that has come to one of the proxies."""
        request = msgspec.msgpack.decode(header, type=LogRequest)
        await self._outside_replicas.serve(stream, request, term=self._node.term)
