"""Declared RPCs reach their methods, and keep the names and forms that release 0.7.0 sends and reads."""

from unittest.mock import AsyncMock, Mock

import msgspec
import pytest

from tests.node.node_cluster import cluster
from wolfscale.cluster.leadership.removal import Outcome, Removals
from wolfscale.cluster.leadership.switch_over import SwitchOvers
from wolfscale.cluster.proxy_calls.account_lookup import AccountLookup
from wolfscale.cluster.proxy_calls.ddl_marker_calls import DdlMarkerCalls
from wolfscale.cluster.proxy_calls.global_settings import GlobalSettingCalls
from wolfscale.cluster.proxy_calls.procedure_calls import ProcedureCalls
from wolfscale.cluster.proxy_calls.session_calls import SessionCalls
from wolfscale.cluster.proxy_calls.split.lock_calls import LockCalls
from wolfscale.cluster.proxy_calls.write_locks import WriteLockCalls
from wolfscale.cluster.verification import Verifications
from wolfscale.errors import WolfScaleError
from wolfscale.mysql.changed_tables import TableName
from wolfscale.node.declared_rpcs import Rpc, RpcService, rpc
from wolfscale.node.errors import RpcFailed

TABLE = TableName("a", "b")


class Greeter(RpcService):
    @rpc("greet", 30)
    async def greet(self, whom: str, *, tables: frozenset[TableName] = frozenset()) -> str:
        if whom == self._node.name:
            raise WolfScaleError("that is me")
        return f"{self._node.name}: {whom}{''.join(each.name for each in tables)}"


async def test_method_runs_on_the_node_that_the_call_chooses(tmp_path):
    greeters = []

    def prepare(node):
        greeters.append(Greeter(node))

    async with cluster(tmp_path) as nodes:
        for name in "abc":
            started = await nodes.start(name, bootstrap=name == "a", prepare=prepare)
            await started.node.become_voter()
        first, second, _ = greeters
        assert await second.greet("x", tables={TABLE}) == "a: xb"
        assert await second.greet.here("x") == "b: x"
        assert await second.greet.at(started.node.address, whom="x") == "c: x"
        assert await first.greet.on_others("b") == ["c: b"]
        assert await Greeter.greet.sent_by(started.node)("x") == "a: x"
        with pytest.raises(RpcFailed, match="that is me"):
            await second.greet("a")


def packed(value):
    return msgspec.msgpack.encode(value)


SET = {"term": 1, "user": "u"}
MARK = {"connection_id": 7, "term": 1}
SWITCH = {"to": "a", "accept_damage": True}
RELEASED = {
    "settings.record": (GlobalSettingCalls.spread, SET | {"names": ["a"], "defaults": []}, None, None, b""),
    "settings.change": (GlobalSettingCalls.change, SET | {"values": {"a": "1"}}, None, None, b""),
    "settings.apply": (GlobalSettingCalls._apply, {"sequence": 3}, None, None, b""),
    "intent.begin": (DdlMarkerCalls.begin, MARK | {"tables": [TABLE], "is_program": True}, None, None, b""),
    "intent.end": (DdlMarkerCalls.end, MARK | {"finished": True}, None, None, b""),
    "accounts": (AccountLookup._read, {"user": "u"}, None, [], b"\x90"),
    "procedure.is_stateless": (
        ProcedureCalls.is_stateless,
        {"term": 1, "procedure": TABLE},
        None,
        True,
        b"\xc3",
    ),
    "locks.demand": (LockCalls._demand, {"term": 1, "seconds": 0.5}, [1, 0.5], False, b"\x00"),
    "locks.lock_tables": (LockCalls.lock_tables, {"term": 1, "begins": True}, [1, True], None, b""),
    "locks.is_overtaken": (
        *(LockCalls.is_overtaken, {"term": 1, "tables": [TABLE], "after": 2}, [1, [TABLE], 2]),
        *(True, b"\x01"),
    ),
    "locks.write_locked_tables": (
        *(WriteLockCalls.report, {"term": 1, "holder": 2, "holds": True, "locks": None, "connection_id": 3}),
        *([1, 2, True, None, 3], None, b""),
    ),
    "sessions.interrupt": (
        *(SessionCalls._interrupt_on_leader, MARK | {"connection": True, "unasked": False}, None),
        *(True, b"\x01"),
    ),
    "sessions.interrupt_read": (
        *(SessionCalls._interrupt_read, {"connection_id": 7, "connection": True}, [7, True]),
        *(True, b"\x01"),
    ),
    "sessions.uploads": (SessionCalls._uploads, {}, None, 0, b"\x00"),
    "data.accept": (Verifications._accept, {"ids": ["a"]}, None, "no", b"\xa2no"),
    "member.remove": (Removals._remove_as_leader, {"member": "a"}, None, Outcome(), packed(Outcome())),
    "leader.switch": (SwitchOvers._switch, SWITCH, None, None, b""),
    "leader.switch_when_idle": (SwitchOvers._switch_when_idle, SWITCH, None, None, b""),
}
"""By an RPC's name: its method, some arguments, their array if they are no map, a result and its response."""


@pytest.mark.parametrize("name", RELEASED)
async def test_rpc_has_the_form_that_the_last_release_sends_and_reads(name):
    declared, arguments, array, result, response = RELEASED[name]
    payload = packed(arguments if array is None else array)
    node = Mock(call=AsyncMock(return_value=response))
    assert await declared.sent_by(node)(**arguments) == result
    _, sent_name, sent = node.call.call_args.args
    assert (sent_name, msgspec.msgpack.decode(sent)) == (name, msgspec.msgpack.decode(payload))

    served = Rpc(declared.declaration, declared.method)
    served.method = AsyncMock(return_value=result)
    assert await served.respond(None, payload if arguments else b"") == response
    assert served.method.call_args.kwargs == arguments


async def test_bytes_travel_as_they_are():
    node = Mock(call=AsyncMock(return_value=b"\x01"))
    assert await SessionCalls._has_thread.sent_by(node)(b"17") is True
    assert node.call.call_args.args == (None, "sessions.has_thread", b"17")
