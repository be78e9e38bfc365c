"""Any node passes a request for a comparison to the leader, and one for a repair to the member it names."""

from contextlib import suppress
from typing import Any

import msgspec

from wolfscale.api.verification import (
    AcceptReport,
    AcceptRequest,
    RepairReport,
    RepairRequest,
    VerifyFailed,
    VerifyReport,
    VerifyRequest,
)
from wolfscale.cluster.leadership.leader_change import asking_leader, named_member
from wolfscale.mysql.changed_tables import TableName
from wolfscale.node.declared_rpcs import RpcService, rpc
from wolfscale.node.errors import RpcFailed, RpcUnavailable, RpcUncertain
from wolfscale.node.node import Node
from wolfscale.node.peers.leader_calls import AtTermEnd
from wolfscale.replication.comparison.judge import overrule
from wolfscale.replication.errors import DatabaseUnavailable, ReplicationError
from wolfscale.replication.lifecycle.lifecycle import Lifecycle

CALL_SECONDS = 15.0


class _Start(msgspec.Struct, frozen=True, tag="start"):
    only: TableName | None
    share: float


class _Ask(msgspec.Struct, frozen=True, tag="ask"):
    job: str


class _Repair(msgspec.Struct, frozen=True, tag="repair"):
    """This call asks for the outcome of the newest repair; with tables, it begins one."""

    source: str = ""
    tables: tuple[TableName, ...] = ()


class Verifications(RpcService):
    """This class is both client and server of the RPCs.

    The response is a report, or a string that says why the call was refused. See `DataVerifier`.
    """

    def __init__(self, node: Node, lifecycle: Lifecycle | None) -> None:
        super().__init__(node)
        self._lifecycle = lifecycle

    async def start(self, request: VerifyRequest) -> VerifyReport:
        """Have the leader begin a comparison."""
        name = TableName(request.database, request.table)
        return await self._ask_leader(_Start(name if any(name) else None, request.percent / 100))

    async def report(self, job: str) -> VerifyReport:
        """Return the report of the comparison with this id."""
        return await self._ask_leader(_Ask(job))

    async def repair(self, request: RepairRequest) -> RepairReport:
        """Have a follower begin a repair."""
        tables = tuple(TableName(each.database, each.table) for each in request.tables)
        return await self._ask_member(request.member, _Repair(request.source, tables))

    async def repair_report(self, member: str) -> RepairReport:
        """Return the report of a member's newest repair."""
        return await self._ask_member(member, _Repair())

    async def accept(self, request: AcceptRequest) -> AcceptReport:
        """Have the leader clear the errors about what last resorts have skipped."""
        async with asking_leader(self._node, VerifyFailed, "the leader did not respond: try again"):
            return _decoded(AcceptReport, await self._accept(ids=request.ids))

    async def _ask_leader(self, call: _Start | _Ask) -> VerifyReport:
        uncertain = "the leader did not respond: start the comparison again"
        async with asking_leader(self._node, VerifyFailed, uncertain):
            return _decoded(VerifyReport, await self._verify(call))

    async def _ask_member(self, name: str, call: _Repair) -> RepairReport:
        member = named_member(self._node, name, VerifyFailed)
        if not self._node.connected(member.id):
            # The node at its address may belong to another cluster by now.
            raise VerifyFailed("unreachable", 503, f"{name} cannot be reached: it is not connected")
        try:
            response = await self._verify.at(member.address, call)
        except (RpcUnavailable, RpcUncertain, RpcFailed) as error:
            raise VerifyFailed("unreachable", 503, f"{name} cannot be reached: {error}") from error
        return _decoded(RepairReport, response)

    @rpc("data.verify", CALL_SECONDS, AtTermEnd.WAIT)
    async def _verify(self, call: _Start | _Ask | _Repair, /) -> Any:
        try:
            return await self._respond(call)
        except ReplicationError as error:
            return f"{self._node.name}: {error}"

    @rpc("data.overrule", CALL_SECONDS / 3)
    async def _overrule(self, call: _Repair, /) -> None:
        if self._lifecycle is not None and call.source == self._node.name:
            overrule(self._lifecycle.findings, call.source, call.tables)

    @rpc("data.accept", CALL_SECONDS, AtTermEnd.WAIT)
    async def _accept(self, *, ids: list[str]) -> Any:
        if (lifecycle := self._lifecycle) is None:
            return "the leader is a witness at the moment: try again"
        try:
            ended = await lifecycle.concerns.last_resorts.accept(ids)
        except OSError as error:
            return f"{self._node.name} cannot record it, so check its disk: {error}"
        lifecycle.notify_peers()
        return {"accepted": [each.id for each in ended]}

    async def _respond(self, call: _Start | _Ask | _Repair) -> msgspec.Struct:
        lifecycle = self._lifecycle
        if lifecycle is None:
            raise DatabaseUnavailable("a witness has no MariaDB")
        match call:
            case _Start():
                return lifecycle.verifier.start(call.only, call.share)
            case _Ask():
                return lifecycle.verifier.report(call.job)
            case _Repair():
                if call.tables:
                    await lifecycle.repair.request(call.tables, call.source)
                    with suppress(RpcUnavailable, RpcUncertain, RpcFailed):
                        await self._overrule(call)
                return lifecycle.repair.outcome


def _decoded[Report: (VerifyReport, RepairReport, AcceptReport)](model: type[Report], value: Any) -> Report:
    if isinstance(value, str):
        raise VerifyFailed("refused", 409, value)
    return model.model_validate(value)
