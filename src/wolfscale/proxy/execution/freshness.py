"""Freshness of local reads: how the session learns what they must see, and waits until its server has it."""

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
    """Holds one session's reads back until the server for them is as far as they need it."""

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
        """Have a majority confirm what is committed now; the read must have seen all of it.

        Raises:
            ProxyError: nobody confirms it.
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
        """Carry out the wait of a local read, within a timeout; return whether the local MariaDB may be read.

        Not again, by any session, while it has not even applied what somebody has waited for in vain: it is
        minutes behind then, in the middle of a long ALTER TABLE.
        """
        consistency = self._consistency
        views = self._backends.views
        if wait is Wait.NOTHING:
            return True
        if wait is Wait.POSITION:
            consistency.on_position(await self._leader_position())

        bound = consistency.bound

        def has_applied() -> bool:
            return views.progress.applied_sequence >= bound

        if not has_applied() and views.progress.applied_sequence >= views.missed_sequence:
            waiting = self._connections.waits.interruptible("Waiting for the local server to catch up")
            with waiting, trio.move_on_after(self._limits.replica_seconds):
                await views.wait_applied(lambda: has_applied() or not views.current.database_ready)
            if not has_applied():
                committed = views.progress.committed_sequence
                # The leader answers for a log that is late. Only a standalone proxy outlives its cluster.
                if views.current.elsewhere or not views.current.writable:
                    consistency.on_never_applied(committed)
                views.missed_sequence = min(bound, committed)
        return has_applied()

    async def _leader_position(self) -> int:
        """How far the leader is, which is at least what its answers to this session showed."""
        writer = self._connections.writer
        if writer is not None and not writer.closed and writer.term == self._backends.views.current.term:
            # A leader that hangs is not waited for: its connection is given up with the question.
            with (
                trio.move_on_after(self._limits.replica_seconds),
                contextlib.suppress(ConnectionLost, ServerError),
            ):
                position = await writer.value("@@GLOBAL.gtid_binlog_pos") or b""
                return max(sequence_of(item) for item in position.decode().split(","))
        if self._backends.views.current.elsewhere:
            # What the server showed that was read from before, only a majority knows for sure.
            waiting = self._connections.waits.interruptible(CONFIRMATION)
            with waiting, trio.move_on_after(self._limits.replica_seconds), contextlib.suppress(ControlLost):
                return await self._backends.node.read_position()
        return self._backends.views.progress.committed_sequence
