"""A SET GLOBAL travels from a proxy worker to the leader's node, and from there to every other node."""

from collections.abc import Sequence

from wolfscale.errors import WolfScaleError
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.node.declared_rpcs import RpcService, rpc
from wolfscale.node.node import Node
from wolfscale.proxy.cluster.node_calls import SLOW_CALL_SECONDS
from wolfscale.proxy.rules.delegated_variables import is_delegated
from wolfscale.replication.errors import DatabaseUnavailable
from wolfscale.replication.lifecycle.lifecycle import Lifecycle
from wolfscale.replication.mariadb.scheduled_events import SCHEDULER

SPREAD_SECONDS = 2.0
"""A SET GLOBAL waits this long for the other nodes; a node that is down gets the value when it returns."""
_SWITCH = dict.fromkeys(("'ON'", "1", "TRUE", "DEFAULT"), True) | dict.fromkeys(
    ("'OFF'", "0", "FALSE"), False
)


class GlobalSettingCalls(RpcService):
    """This class is both client and server of the RPCs that replicate SET GLOBAL.

    Args:
        node: the Raft node, which calls the other nodes.
        lifecycle: the lifecycle of this node's MariaDB.
    """

    def __init__(self, node: Node, lifecycle: Lifecycle) -> None:
        super().__init__(node)
        self._lifecycle = lifecycle

    async def listed(self) -> list[dict[str, str]]:
        """Return the cluster-wide global variables as this node's MariaDB has them.

        Raises:
            DatabaseUnavailable: MariaDB cannot be queried.
        """
        if not self._lifecycle.serving:
            raise DatabaseUnavailable("it is not ready")
        try:
            return await self._lifecycle.settings.listed()
        except (ServerError, ConnectionLost) as error:
            raise DatabaseUnavailable(str(error)) from error

    def _primary(self, term: int) -> Lifecycle:
        lifecycle = self._lifecycle
        if not lifecycle.writable or lifecycle.primary_term != term:
            raise DatabaseUnavailable("the leader has changed meanwhile")
        return lifecycle

    @rpc("settings.change", SLOW_CALL_SECONDS)
    async def change(self, *, term: int, values: dict[str, str], user: str) -> tuple[int, str, str] | None:
        """Set global variables on all nodes for an administrator, and record them.

        Returns:
            The error number, SQLSTATE and message if a value is refused, otherwise None.
        """
        # The values become part of the node's own SQL, and the proxy may be of another release.
        if not all(is_delegated(name, value) for name, value in values.items()):
            raise WolfScaleError("the leader's node does not make this setting for an administrator")
        others = {name: value for name, value in values.items() if name != SCHEDULER}
        assigned = {name: value for name, value in others.items() if value != "DEFAULT"}
        try:
            if SCHEDULER in values:
                await self._set_scheduler(term, values[SCHEDULER], user)
            await self._primary(term).settings.assign(assigned)
        except ServerError as error:
            return error.errno, error.sqlstate, error.message
        except ConnectionLost as error:
            raise DatabaseUnavailable(str(error)) from error
        defaults = [name for name in others if name not in assigned]
        await self.spread.here(term=term, names=list(assigned), defaults=defaults, user=user)
        return None

    async def _set_scheduler(self, term: int, value: str | None, user: str) -> None:
        """Set `event_scheduler` to a constant, or with None to what a client has given the server."""
        events = self._primary(term).events
        assert events is not None
        if value is not None and value.upper() not in _SWITCH:
            message = f"Variable '{SCHEDULER}' can't be set to the value of {value}: give ON or OFF"
            raise ServerError(Errno.WRONG_VALUE_FOR_VAR, "42000", message)
        await events.set_scheduler(user, on=None if value is None else _SWITCH[value.upper()])

    @rpc("settings.record", SLOW_CALL_SECONDS)
    async def spread(self, *, term: int, names: Sequence[str], defaults: Sequence[str], user: str) -> None:
        """Record the values that the leader's MariaDB has got in a term, and send them to all nodes."""
        lifecycle = self._primary(term)
        given, reset = ([name for name in each if name.lower() != SCHEDULER] for each in (names, defaults))
        try:
            if given or reset:
                await lifecycle.settings.record(given, reset, user)
            if given != names or reset != defaults:
                await self._set_scheduler(term, None if given != names else "DEFAULT", user)
        except (ServerError, ConnectionLost) as error:
            raise DatabaseUnavailable(str(error)) from error
        await self._apply.on_others(sequence=lifecycle.committed_sequence)

    @rpc("settings.apply", SPREAD_SECONDS)
    async def _apply(self, *, sequence: int) -> None:
        """Apply the global variables that are recorded up to a GTID sequence number."""
        lifecycle = self._lifecycle
        if not lifecycle.serving:
            raise DatabaseUnavailable("it is not ready")
        await lifecycle.applied_changes.wait_until(lambda: lifecycle.applied_sequence >= sequence)
        try:
            await lifecycle.settings.apply()
        except (ServerError, ConnectionLost) as error:
            raise DatabaseUnavailable(str(error)) from error
