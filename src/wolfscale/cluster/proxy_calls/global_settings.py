"""A SET GLOBAL travels from a proxy worker to the leader's node, and from there to every other node."""

from collections.abc import Sequence

import msgspec
import trio

from wolfscale.common import logs
from wolfscale.errors import WolfScaleError
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.node.errors import NodeError
from wolfscale.node.node import Node
from wolfscale.proxy.cluster.node_calls import SLOW_CALL_SECONDS
from wolfscale.proxy.rules.delegated_variables import is_delegated
from wolfscale.replication.errors import DatabaseUnavailable
from wolfscale.replication.lifecycle.lifecycle import Lifecycle
from wolfscale.replication.mariadb.scheduled_events import SCHEDULER

log = logs.logger("wolfscale.app.global_settings")

RECORD = "settings.record"
CHANGE = "settings.change"
APPLY = "settings.apply"
SPREAD_SECONDS = 2.0
"""A SET GLOBAL waits this long for the other nodes; a node that is down gets the value when it returns."""
_SWITCH = dict.fromkeys(("'ON'", "1", "TRUE", "DEFAULT"), True) | dict.fromkeys(
    ("'OFF'", "0", "FALSE"), False
)


class RecordCall(msgspec.Struct, frozen=True, kw_only=True):
    """This RPC request asks the leader to record the global variables set on its MariaDB in a term."""

    term: int
    names: list[str]
    defaults: list[str]
    user: str


class ChangeCall(msgspec.Struct, frozen=True, kw_only=True):
    """This RPC request asks the leader to set global variables for an administrator, and to record them."""

    term: int
    values: dict[str, str]
    user: str


class ApplyCall(msgspec.Struct, frozen=True, kw_only=True):
    """This RPC request asks a node to apply the global variables recorded up to a GTID sequence number."""

    sequence: int


class GlobalSettingCalls:
    """This class is both client and server of the RPCs that replicate SET GLOBAL.

    It registers the RPC handlers, so it must be created before the node runs.

    Args:
        node: the Raft node, which calls the other nodes.
        lifecycle: the lifecycle of this node's MariaDB; None on a witness.
    """

    def __init__(self, node: Node, lifecycle: Lifecycle | None) -> None:
        self._node = node
        self._lifecycle = lifecycle
        if lifecycle is not None:
            node.handle_rpc(RECORD, self._on_record)
            node.handle_rpc(CHANGE, self._on_change)
            node.handle_rpc(APPLY, self._on_apply)

    async def spread(self, *, term: int, names: Sequence[str], defaults: Sequence[str], user: str) -> None:
        """Ask the leader's node to record its values of these global variables and send them to all nodes.

        Raises:
            RpcUnavailable, RpcUncertain, RpcFailed: the values may not have been recorded.
        """
        call = RecordCall(term=term, names=list(names), defaults=list(defaults), user=user)
        await self._node.call(None, RECORD, msgspec.msgpack.encode(call), timeout=SLOW_CALL_SECONDS)

    async def change(self, *, term: int, values: dict[str, str], user: str) -> tuple[int, str, str] | None:
        """Ask the leader's node to set global variables on all nodes.

        Returns:
            The error number, SQLSTATE and message if a value is refused, otherwise None.

        Raises:
            RpcUnavailable, RpcUncertain, RpcFailed: the values may not have been recorded.
        """
        call = ChangeCall(term=term, values=values, user=user)
        refusal = await self._node.call(None, CHANGE, msgspec.msgpack.encode(call), timeout=SLOW_CALL_SECONDS)
        return msgspec.msgpack.decode(refusal, type=tuple[int, str, str]) if refusal else None

    async def listed(self) -> list[dict[str, str]]:
        """Return the cluster-wide global variables as this node's MariaDB has them.

        Raises:
            DatabaseUnavailable: MariaDB cannot be queried.
        """
        if self._lifecycle is None or not self._lifecycle.serving:
            raise DatabaseUnavailable("it is not ready")
        try:
            return await self._lifecycle.settings.listed()
        except (ServerError, ConnectionLost) as error:
            raise DatabaseUnavailable(str(error)) from error

    def _primary(self, term: int) -> Lifecycle:
        lifecycle = self._lifecycle
        if lifecycle is None or not lifecycle.writable or lifecycle.primary_term != term:
            raise DatabaseUnavailable("the leader has changed meanwhile")
        return lifecycle

    async def _on_change(self, payload: bytes) -> bytes:
        call = msgspec.msgpack.decode(payload, type=ChangeCall)
        # The values become part of the node's own SQL, and the proxy may be of another release.
        if not all(is_delegated(name, value) for name, value in call.values.items()):
            raise WolfScaleError("the leader's node does not make this setting for an administrator")
        others = {name: value for name, value in call.values.items() if name != SCHEDULER}
        values = {name: value for name, value in others.items() if value != "DEFAULT"}
        try:
            if SCHEDULER in call.values:
                await self._set_scheduler(call.term, call.values[SCHEDULER], call.user)
            await self._primary(call.term).settings.assign(values)
        except ServerError as error:
            return msgspec.msgpack.encode((error.errno, error.sqlstate, error.message))
        except ConnectionLost as error:
            raise DatabaseUnavailable(str(error)) from error
        defaults = [name for name in others if name not in values]
        await self._record(RecordCall(term=call.term, names=list(values), defaults=defaults, user=call.user))
        return b""

    async def _set_scheduler(self, term: int, value: str | None, user: str) -> None:
        """Set `event_scheduler` to a constant, or with None to what a client has given the server."""
        events = self._primary(term).events
        assert events is not None
        if value is not None and value.upper() not in _SWITCH:
            message = f"Variable '{SCHEDULER}' can't be set to the value of {value}: give ON or OFF"
            raise ServerError(Errno.WRONG_VALUE_FOR_VAR, "42000", message)
        await events.set_scheduler(user, on=None if value is None else _SWITCH[value.upper()])

    async def _on_record(self, payload: bytes) -> bytes:
        await self._record(msgspec.msgpack.decode(payload, type=RecordCall))
        return b""

    async def _record(self, call: RecordCall) -> None:
        lifecycle = self._primary(call.term)
        names, defaults = (
            [name for name in each if name.lower() != SCHEDULER] for each in (call.names, call.defaults)
        )
        try:
            if names or defaults:
                await lifecycle.settings.record(names, defaults, call.user)
            if names != call.names or defaults != call.defaults:
                await self._set_scheduler(call.term, None if names != call.names else "DEFAULT", call.user)
        except (ServerError, ConnectionLost) as error:
            raise DatabaseUnavailable(str(error)) from error
        apply = msgspec.msgpack.encode(ApplyCall(sequence=lifecycle.committed_sequence))
        with trio.move_on_after(SPREAD_SECONDS):
            async with trio.open_nursery() as nursery:
                for member in self._node.membership.members:
                    if member.id != self._node.id and self._node.connected(member.id):
                        nursery.start_soon(self._tell, member.address, apply)

    async def _tell(self, address: str, payload: bytes) -> None:
        try:
            await self._node.call(address, APPLY, payload, timeout=SPREAD_SECONDS)
        except (NodeError, WolfScaleError) as error:
            log.debug("a member learns of a setting later", address=address, reason=str(error))

    async def _on_apply(self, payload: bytes) -> bytes:
        call = msgspec.msgpack.decode(payload, type=ApplyCall)
        lifecycle = self._lifecycle
        if lifecycle is None or not lifecycle.serving:
            raise DatabaseUnavailable("it is not ready")
        await lifecycle.applied_changes.wait_until(lambda: lifecycle.applied_sequence >= call.sequence)
        try:
            await lifecycle.settings.apply()
        except (ServerError, ConnectionLost) as error:
            raise DatabaseUnavailable(str(error)) from error
        return b""
