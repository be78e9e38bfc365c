"""A local read first learns which commits it must see, and waits until its server has applied them."""

import contextlib

import trio

from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.proxy.cluster.backends import Backends
from wolfscale.proxy.cluster.consistency import SessionConsistency, sequence_of
from wolfscale.proxy.cluster.limits import SessionLimits
from wolfscale.proxy.errors import ControlLost, ProxyError
from wolfscale.proxy.execution.connections import Connections
from wolfscale.proxy.routing import Wait

CONFIRMATION = "Waiting for a majority to confirm what is committed"


class Freshness:
    """This class delays a session's local reads until the replica has applied the commits they must see."""

    def __init__(
        self,
        connections: Connections,
        backends: Backends,
        consistency: SessionConsistency,
        limits: SessionLimits,
    ) -> None:
        self._connections = connections
        self._backends = backends
        self._consistency = consistency
        self._limits = limits

    async def confirm(self) -> None:
        """Have a majority confirm the current commit position, which the next read must then see.

        Raises:
            ProxyError: no majority confirms the position.
        """
        try:
            with self._connections.waits.interruptible(CONFIRMATION):
                self._consistency.on_position(await self._backends.node.read_position())
        except ControlLost as error:
            raise ProxyError(
                Errno.UNKNOWN_ERROR,
                "HY000",
                f"No majority of the cluster confirms what is committed, as a strong read needs ({error}): "
                "try again, or read with wolfscale_consistency = 'node'",
            ) from error

    async def wait(self, wait: Wait) -> bool:
        """Wait, with a timeout, for the local MariaDB to catch up, and return whether it may be read.

        After one wait has timed out, no session waits again until the server has applied that position, since
        the server is then probably minutes behind in a long ALTER TABLE.
        """
        consistency = self._consistency
        views = self._backends.views
        if wait is Wait.NOTHING:
            return True
        if wait is Wait.POSITION:
            consistency.on_position(await self._leader_position())

        required = consistency.bound

        def has_applied() -> bool:
            return views.progress.applied_sequence >= required

        if not has_applied() and views.progress.applied_sequence >= views.missed_sequence:
            waiting = self._connections.waits.interruptible("Waiting for the local server to catch up")
            with waiting, trio.move_on_after(self._limits.replica_seconds):
                await views.wait_applied(lambda: has_applied() or not views.current.database_ready)
            if not has_applied():
                committed = views.progress.committed_sequence
                # If the log is merely late, the leader runs the read. Only a standalone proxy outlives its
                # cluster.
                if views.current.elsewhere or not views.current.writable:
                    consistency.on_never_applied(committed)
                views.missed_sequence = min(required, committed)
        return has_applied()

    async def _leader_position(self) -> int:
        """Return the leader's GTID sequence, which covers everything that the leader showed this session."""
        writer = self._connections.writer
        if writer is not None and not writer.closed and writer.term == self._backends.views.current.term:
            # If the leader hangs, the timeout abandons the query and the connection with it.
            with (
                trio.move_on_after(self._limits.replica_seconds),
                contextlib.suppress(ConnectionLost, ServerError),
            ):
                position = await writer.value("@@GLOBAL.gtid_binlog_pos") or b""
                return max(sequence_of(item) for item in position.decode().split(","))
        if self._backends.views.current.elsewhere:
            # Only a majority can confirm a position that covers what the previous server showed.
            waiting = self._connections.waits.interruptible(CONFIRMATION)
            with waiting, trio.move_on_after(self._limits.replica_seconds), contextlib.suppress(ControlLost):
                return await self._backends.node.read_position()
        return self._backends.views.progress.committed_sequence
