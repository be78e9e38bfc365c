"""Proxy workers on any node set and clear the leader's DDL-in-progress marker by RPC."""

from collections.abc import Sequence

import trio

from wolfscale.cluster.proxy_calls.split.lock_calls import LockCalls
from wolfscale.mysql.changed_tables import TableName
from wolfscale.node.declared_rpcs import RpcService, rpc
from wolfscale.node.node import Node
from wolfscale.replication.capture.throttler import MAX_DDL_WAIT_SECONDS
from wolfscale.replication.errors import DatabaseUnavailable
from wolfscale.replication.lifecycle.lifecycle import Lifecycle

CALL_SECONDS = 15.0
"""A slow leader has usually handed over within this time, and the statement then runs on the next one."""


class DdlMarkerCalls(RpcService):
    """This class is both client and server of the RPCs that set and clear the DDL-in-progress marker.

    Args:
        node: the Raft node, which calls the leader's node.
        lifecycle: the lifecycle of this node's MariaDB; None on a witness.
        locks: the demand for the locks that split transactions have deferred, which each marked statement
            needs.
    """

    def __init__(self, node: Node, lifecycle: Lifecycle | None, locks: LockCalls) -> None:
        self._locks = locks
        super().__init__(node)
        self._lifecycle = lifecycle

    @rpc("intent.begin", CALL_SECONDS)
    async def begin(
        self,
        connection_id: int,
        *,
        term: int = 0,
        tables: Sequence[TableName] | None = None,
        is_program: bool = False,
    ) -> None:
        """Persist the leader's DDL marker; a non-transactional statement may be sent only afterwards.

        Args:
            connection_id: the session's connection id on the leader's MariaDB.
            term: the term in which the statement began, since the next leader's MariaDB uses the same
                connection ids; 0 if not given.
            tables: the tables whose rows the statement may change; None if they are not known.
            is_program: whether the command may run several statements, as a CALL does.
        """
        lifecycle = await self._primary_of(connection_id, term)
        with trio.move_on_after(MAX_DDL_WAIT_SECONDS):
            await lifecycle.changes.wait_until(lambda: not lifecycle.throttled.ddl)
        # That wait is long enough for a switchover.
        await self._primary_of(connection_id, term)
        await lifecycle.marked_sessions.begin(connection_id, tables, is_program=is_program)
        await self._locks.demand()

    @rpc("intent.end", CALL_SECONDS)
    async def end(self, connection_id: int, *, term: int = 0, finished: bool) -> None:
        """Note that a statement under the marker has ended, and whether the caller saw it finish.

        If this report is lost, the leader's periodic sweep clears the marker.
        """
        if self._lifecycle is not None and term in (0, self._node.term):
            self._lifecycle.marked_sessions.end(connection_id, finished=finished)

    async def _primary_of(self, connection_id: int, term: int) -> Lifecycle:
        lifecycle = self._lifecycle
        if (
            lifecycle is None
            or term not in (0, self._node.term)
            or not await lifecycle.takes_statements_of(connection_id)
        ):
            raise DatabaseUnavailable("it is not the primary")
        return lifecycle
