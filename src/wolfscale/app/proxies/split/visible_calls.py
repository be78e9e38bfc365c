"""A follower asks the leader which commits its MariaDB shows.

The leader commits in InnoDB only after the ACK, so a replica can be ahead of it.
"""

from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.node.node import Node
from wolfscale.replication.errors import DatabaseUnavailable
from wolfscale.replication.lifecycle.lifecycle import Lifecycle
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.primary_position import EngineCommits

VISIBLE = "snapshots.visible"
CALL_SECONDS = 1.0


class VisibleCalls:
    """This class is both client and server of that RPC, so it must be created before the node runs."""

    def __init__(self, node: Node, database: Database, lifecycle: Lifecycle) -> None:
        self._node = node
        self._lifecycle = lifecycle
        self._commits = EngineCommits(database, node.log)
        node.handle_rpc(VISIBLE, self._on_visible)

    async def ask(self) -> int:
        """Return a GTID sequence that every new snapshot of a leader includes, which may be 0.

        Raises:
            WolfScaleError: no leader has responded.
        """
        return int.from_bytes(await self._node.call(None, VISIBLE, timeout=CALL_SECONDS))

    async def _on_visible(self, _payload: bytes) -> bytes:
        if not self._lifecycle.writable:
            raise DatabaseUnavailable("it is not the primary")
        try:
            return (await self._commits.lower_bound()).to_bytes(8)
        except (ServerError, ConnectionLost) as error:
            raise DatabaseUnavailable(str(error)) from error
