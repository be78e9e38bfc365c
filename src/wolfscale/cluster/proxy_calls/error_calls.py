"""A node passes the report of an error to the member whose server gave it, which then checks its data."""

from contextlib import suppress

from wolfscale.mysql.changed_tables import changed_tables
from wolfscale.node.declared_rpcs import RpcService, rpc
from wolfscale.node.errors import NodeError
from wolfscale.node.node import Node
from wolfscale.proxy.cluster.error_reports import ErrorReport
from wolfscale.replication.lifecycle.lifecycle import Lifecycle
from wolfscale.replication.members.damage import DEFINITIONS
from wolfscale.replication.members.notice import Cause

CALL_SECONDS = 2.0


class ErrorCalls(RpcService):
    """This class is both client and server of the RPC."""

    def __init__(self, node: Node, lifecycle: Lifecycle | None) -> None:
        super().__init__(node)
        self._lifecycle = lifecycle

    async def report(self, report: ErrorReport) -> None:
        """Pass a report on; if it is lost, the next error or comparison shows the damage."""
        with suppress(NodeError):
            await (self._take if report.leader else self._take.here)(report)

    @rpc("data.report_error", CALL_SECONDS)
    async def _take(self, report: ErrorReport, /) -> None:
        if (lifecycle := self._lifecycle) is None:
            return
        sql, schema = (text.decode(errors="replace") for text in (report.sql, report.schema))
        if report.corruption:
            lifecycle.corruption.suspect(report.corruption, f"{schema} {sql}")
            return
        with suppress(OSError):
            names = [name for name in changed_tables(sql, schema) or () if name.is_valid] or [DEFINITIONS]
            await lifecycle.concerns.add(Cause.FAILED_STATEMENT, names, lifecycle.committed_sequence)
