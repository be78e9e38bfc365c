"""The control stream to one of several nodes, on which no request waits beyond the end of a term.

The node that is asked is the leader's if possible. When that is cut off it answers late or never, while the
others have elected another.
"""

from collections.abc import Callable
from typing import Any

import trio

from wolfscale.proxy.cluster.control_stream import ControlClient
from wolfscale.proxy.cluster.view import Views
from wolfscale.proxy.errors import ControlLost

_REPEATED = frozenset(
    {"accounts", "groups_written", "groups_written_by_unknown", "ids", "is_written", "read_position"}
)
"""Any node can answer these, and it does no harm if two do."""
_OF_ONE_TERM = frozenset({"intent_begin", "intent_end", "spread_settings"})
"""Only the leader that they name can carry these out."""


class FollowedControl(ControlClient):
    """A `ControlClient` of a proxy that follows all nodes.

    Args:
        stream: to one node.
        cluster_views: tell the newest term that any node knows.
        asked: gives the client of the node that is asked now; raises `ControlLost` if there is none.
    """

    def __init__(
        self, stream: trio.abc.Stream, cluster_views: Views, asked: Callable[[], ControlClient]
    ) -> None:
        super().__init__(stream)
        self._cluster_views = cluster_views
        self._asked = asked

    async def request(self, name: str, **arguments: Any) -> Any:
        """Ask the node, or the one that is asked in the next term; see `Caller.request`."""
        if name not in _REPEATED and name not in _OF_ONE_TERM:
            return await super().request(name, **arguments)
        with self._cluster_views.while_term_lasts():
            return await super().request(name, **arguments)
        if name in _OF_ONE_TERM:
            raise ControlLost(f"the leader changed before the node answered {name}")
        return await self._asked().request(name, **arguments)
