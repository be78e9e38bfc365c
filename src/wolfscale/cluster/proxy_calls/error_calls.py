"""A node passes the report of an error to the member whose server gave it, which then checks its data."""

from contextlib import suppress

import msgspec

from wolfscale.mysql.changed_tables import changed_tables
from wolfscale.node.errors import NodeError
from wolfscale.node.node import Node
from wolfscale.proxy.cluster.error_reports import ErrorReport
from wolfscale.replication.lifecycle.lifecycle import Lifecycle
from wolfscale.replication.members.damage import DEFINITIONS
from wolfscale.replication.members.notice import Cause

REPORT = "data.report_error"
CALL_SECONDS = 2.0


class ErrorCalls:
    """This class is both client and server of the RPC, and must be created before the node runs."""

    def __init__(self, node: Node, lifecycle: Lifecycle | None) -> None:
        self._node = node
        self._lifecycle = lifecycle
        node.handle_rpc(REPORT, self._on_call)

    async def report(self, report: ErrorReport) -> None:
        """Pass a report on; if it is lost, the next error or comparison shows the damage."""
        with suppress(NodeError):
            if report.leader:
                await self._node.call(None, REPORT, msgspec.msgpack.encode(report), timeout=CALL_SECONDS)
            else:
                await self._take(report)

    async def _on_call(self, payload: bytes) -> bytes:
        await self._take(msgspec.msgpack.decode(payload, type=ErrorReport))
        return b""

    async def _take(self, report: ErrorReport) -> None:
        if (lifecycle := self._lifecycle) is None:
            return
        sql, schema = (text.decode(errors="replace") for text in (report.sql, report.schema))
        if report.corruption:
            lifecycle.corruption.suspect(report.corruption, f"{schema} {sql}")
            return
        with suppress(OSError):
            names = [name for name in changed_tables(sql, schema) or () if name.is_valid] or [DEFINITIONS]
            await lifecycle.concerns.add(Cause.FAILED_STATEMENT, names, lifecycle.committed_sequence)
