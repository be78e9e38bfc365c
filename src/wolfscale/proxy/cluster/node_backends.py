"""The servers of a proxy that runs beside a node.

How a stream to the leader's MariaDB is opened is given by the caller (`StreamOpener`), since that is the
node's knowledge.
"""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import TypeVar

import msgspec
import trio

from wolfscale.mysql.binlog.log_request import LogRequest
from wolfscale.net.streams import open_unix_stream
from wolfscale.proxy.cluster.control_stream import ControlClient
from wolfscale.proxy.cluster.view import View, Views

_StreamT = TypeVar("_StreamT")
StreamOpener = Callable[[View, bytes], Awaitable[trio.abc.Stream]]
"""Opens a stream to a server, given the newest view and a PROXY header that the server must get first."""
LoginRequester = Callable[[View, bytes, bool], Awaitable[trio.abc.Stream | None]]
"""Does what `Backends.request_login` says, given the newest view."""


async def open_local_socket(view: View, proxy_header: bytes) -> trio.abc.Stream:
    """The MariaDB beside the node, by the socket that the view names.

    Raises:
        OSError: it cannot be reached.
    """
    if view.database_socket is None:
        raise OSError("this node has no MariaDB of its own")
    stream = await open_unix_stream(view.database_socket)
    # MariaDB greets without it, and wants to know it before the answer.
    stream.send_first(proxy_header)
    return stream


async def open_in_term(views: Views, open_stream: Callable[[View], Awaitable[_StreamT]]) -> _StreamT:
    """Open a stream to the leader of the newest view, unless its term ends first.

    Raises:
        OSError: it has ended, or the leader cannot be reached.
    """
    with views.while_term_lasts():
        return await open_stream(views.current)
    raise OSError("the leader has just changed")


@dataclass(slots=True)
class ControlledBackends:
    """`Backends` by what the node pushes over the control stream.

    Attributes:
        node: the stream's client, running.
        local: opens the MariaDB beside the node.
        leader: opens the leader's through a peer link.
        log: opens the node's log, asked for with an encoded `LogRequest`.
        login: asks the leader's node for a login.
    """

    node: ControlClient
    leader: StreamOpener
    log: StreamOpener
    login: LoginRequester
    local: StreamOpener = open_local_socket

    @property
    def views(self) -> Views:
        """What the node pushes."""
        return self.node.views

    @property
    def reading_node(self) -> ControlClient:
        """The same: reads run on the MariaDB beside it."""
        return self.node

    def reselect_reader(self) -> bool:
        """There is one MariaDB beside the node."""
        return False

    def reject_reader(self) -> bool:
        """There is one MariaDB beside the node."""
        return False

    async def open_local(self, proxy_header: bytes) -> trio.abc.Stream:
        """A stream to the MariaDB beside the node."""
        return await self.local(self.views.current, proxy_header)

    async def open_log(self, request: LogRequest) -> trio.abc.Stream:
        """The committed log of the node."""
        return await self.log(self.views.current, msgspec.msgpack.encode(request))

    async def request_login(self, request: bytes, *, pipelined: bool) -> trio.abc.Stream | None:
        """Ask the leader's node to log in to its MariaDB."""
        return await open_in_term(self.views, lambda view: self.login(view, request, pipelined))

    async def open_leader(self, proxy_header: bytes) -> trio.abc.Stream:
        """A stream to the leader's MariaDB."""
        return await open_in_term(self.views, lambda view: self.leader(view, proxy_header))
