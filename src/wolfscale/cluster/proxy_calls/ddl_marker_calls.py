"""Proxy workers on any node set and clear the leader's DDL-in-progress marker by RPC."""

from collections.abc import Iterable, Sequence

import msgspec
import trio

from wolfscale.cluster.proxy_calls.split.lock_calls import LockCalls
from wolfscale.mysql.changed_tables import TableName
from wolfscale.node.node import Node
from wolfscale.replication.capture.throttler import MAX_DDL_WAIT_SECONDS
from wolfscale.replication.errors import DatabaseUnavailable
from wolfscale.replication.lifecycle.lifecycle import Lifecycle

BEGIN = "intent.begin"
END = "intent.end"
CALL_SECONDS = 15.0
"""A slow leader has usually handed over within this time, and the statement then runs on the next one."""


class DdlMarkerCall(msgspec.Struct, frozen=True, kw_only=True):
    """This RPC request reports that a session on the primary begins or ends a non-transactional statement.

    Attributes:
        connection_id: the session's connection id on the leader's MariaDB.
        finished: whether the caller saw the statement finish.
        term: the term in which the statement began, since the next leader's MariaDB uses the same connection
            ids; 0 if not given.
        tables: the tables whose rows the statement may change; None if they are not known.
        is_program: whether the command may run several statements, as a CALL does.
    """

    connection_id: int
    finished: bool = False
    term: int = 0
    tables: list[TableName] | None = None
    is_program: bool = False


class DdlMarkerCalls:
    """This class is both client and server of the RPCs that set and clear the DDL-in-progress marker.

    It registers the RPC handlers, so it must be created before the node runs.

    Args:
        node: the Raft node, which calls the leader's node.
        lifecycle: the lifecycle of this node's MariaDB; None on a witness, which never serves these RPCs.
        locks: the demand for the locks that split transactions have deferred, which each marked statement
            needs.
    """

    def __init__(self, node: Node, lifecycle: Lifecycle | None, locks: LockCalls) -> None:
        self._locks = locks
        self._node = node
        self._lifecycle = lifecycle
        if lifecycle is not None:
            node.handle_rpc(BEGIN, self._on_begin)
            node.handle_rpc(END, self._on_end)

    async def begin(
        self,
        connection_id: int,
        *,
        term: int = 0,
        tables: Iterable[Sequence[str]] | None = None,
        is_program: bool = False,
    ) -> None:
        """Have the leader persist its DDL-in-progress marker; the statement may be sent only afterwards.

        Raises:
            RpcUnavailable, RpcUncertain, RpcFailed: the marker may not be on disk.
        """
        names = None if tables is None else [TableName(str(schema), str(name)) for schema, name in tables]
        call = DdlMarkerCall(connection_id=connection_id, term=term, tables=names, is_program=is_program)
        await self._call(BEGIN, call)

    async def end(self, connection_id: int, *, term: int = 0, finished: bool) -> None:
        """Report to the leader that a statement under its DDL-in-progress marker has ended.

        Raises:
            RpcUnavailable, RpcUncertain, RpcFailed: the report may be lost; the leader's periodic sweep then
                clears the marker.
        """
        await self._call(END, DdlMarkerCall(connection_id=connection_id, finished=finished, term=term))

    async def _call(self, name: str, call: DdlMarkerCall) -> None:
        await self._node.call(None, name, msgspec.msgpack.encode(call), timeout=CALL_SECONDS)

    async def _on_begin(self, payload: bytes) -> bytes:
        call = msgspec.msgpack.decode(payload, type=DdlMarkerCall)
        lifecycle = await self._primary_of(call)
        with trio.move_on_after(MAX_DDL_WAIT_SECONDS):
            await lifecycle.changes.wait_until(lambda: not lifecycle.throttled.ddl)
        # That wait is long enough for a switchover.
        await self._primary_of(call)
        await lifecycle.marked_sessions.begin(call.connection_id, call.tables, is_program=call.is_program)
        await self._locks.demand()
        return b""

    async def _primary_of(self, call: DdlMarkerCall) -> Lifecycle:
        lifecycle = self._lifecycle
        if (
            lifecycle is None
            or call.term not in (0, self._node.term)
            or not await lifecycle.takes_statements_of(call.connection_id)
        ):
            raise DatabaseUnavailable("it is not the primary")
        return lifecycle

    async def _on_end(self, payload: bytes) -> bytes:
        call = msgspec.msgpack.decode(payload, type=DdlMarkerCall)
        if self._lifecycle is not None and call.term in (0, self._node.term):
            self._lifecycle.marked_sessions.end(call.connection_id, finished=call.finished)
        return b""
