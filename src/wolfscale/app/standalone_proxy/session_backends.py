"""The servers of one session of a proxy that has none beside it.

They are `proxy.cluster.backends.Backends` over all nodes. The session reads at one node, which it keeps
while that serves, keeps up, and has no more than its share of the sessions; everything else is the leader's.
"""

from collections.abc import Container, Iterator
from contextlib import contextmanager

import msgspec
import trio

from wolfscale.app.proxies.leader_session import open_log
from wolfscale.app.standalone_proxy.followed_cluster import FollowedCluster, FollowedNode
from wolfscale.mysql.binlog.log_request import LogRequest
from wolfscale.net.streams import NonblockingStream
from wolfscale.node.errors import NodeError
from wolfscale.proxy.cluster.control_stream import ControlClient
from wolfscale.proxy.cluster.node_backends import open_in_term
from wolfscale.proxy.cluster.view import Views

AVOID_SECONDS = 1.0
"""A server that has failed the session is not chosen for so long."""


@contextmanager
def session_backends(cluster: FollowedCluster) -> Iterator["SessionBackends"]:
    """The servers of one new session, while it lasts."""
    session = SessionBackends(cluster)
    try:
        yield session
    finally:
        session.leave()


class SessionBackends:
    """One session's `Backends`: the node that it reads at, and the leader.

    Args:
        cluster: all nodes.
    """

    def __init__(self, cluster: FollowedCluster) -> None:
        self._cluster = cluster
        self._node: FollowedNode | None = None
        self._avoided: dict[str, float] = {}
        """Nodes that have failed this session, and until when they are not chosen."""
        self._stream: NonblockingStream | None = None

    @property
    def views(self) -> Views:
        """Who leads, and how far the MariaDB of the chosen node is."""
        return self._cluster.views if self._node is None else self._node.views

    @property
    def node(self) -> ControlClient:
        """The node that is asked for all sessions.

        Raises:
            ControlLost: no node is followed now.
        """
        return self._cluster.control

    @property
    def reading_node(self) -> ControlClient | None:
        """The chosen node, the only one to be asked about its MariaDB; None: there is none, or it is lost."""
        node = self._node
        return None if node is None or node.lost.is_set() else node.control

    def reselect_reader(self) -> bool:
        """Choose another node if this one does not serve, lags, leads or is crowded; whether there is one."""
        view, node = self.views.current, self._node
        if not view.database_ready:
            return self._move_to(self._choice())
        if node is None or not view.crowded:
            return False
        other = self._cluster.choose_anew(node, self._avoided_now)
        return other is not None and self._move_to(other)

    def reject_reader(self) -> bool:
        """The chosen node has failed this session: choose another; false: there is none but the leader."""
        node = self._node
        if node is None:
            return False
        self._avoided[node.id] = trio.current_time() + AVOID_SECONDS
        other = self._choice()
        return other is not None and self._move_to(other)

    def _choice(self) -> FollowedNode | None:
        return self._cluster.choose(self._avoided_now)

    @property
    def _avoided_now(self) -> Container[str]:
        now = trio.current_time()
        self._avoided = {id: until for id, until in self._avoided.items() if now < until}
        return self._avoided

    def _move_to(self, node: FollowedNode | None) -> bool:
        if node is self._node:
            return False
        self.leave()
        self._node = node
        if node is not None:
            node.sessions.add(self)
        return True

    def leave(self) -> None:
        """Read nowhere any more."""
        node, self._node, self._stream = self._node, None, None
        if node is not None:
            node.sessions.discard(self)

    def cut(self) -> None:
        """Close the connection to the chosen node's MariaDB: what it runs has no answer to come."""
        stream, self._stream = self._stream, None
        if stream is not None:
            stream.close()

    async def open_local(self, proxy_header: bytes) -> trio.abc.Stream:
        """A stream to the MariaDB of the chosen node, or of the leader if the session reads there."""
        node = self._node
        if node is None:
            return await self.open_leader(proxy_header)
        try:
            stream = await self._cluster.dialer.open_nonblocking_stream(
                node.address, "read-session", proxy_header
            )
        except NodeError as error:
            raise OSError(str(error)) from error
        if node.lost.is_set():
            stream.close()
            raise OSError(f"the node {node.id} has just been lost")
        self._stream = stream
        return stream

    async def open_log(self, request: LogRequest) -> trio.abc.Stream:
        """The committed log of the chosen node, or of the leader."""
        node = self._node
        address = self._cluster.views.current.leader_address if node is None else node.address
        if address is None:
            raise OSError("no node of the cluster is there now")
        return await open_log(self._cluster.dialer, address, msgspec.msgpack.encode(request))

    async def request_login(self, request: bytes, *, pipelined: bool) -> trio.abc.Stream | None:
        """Ask the leader's node to log in to its MariaDB."""
        links = self._cluster.leader_links
        return await open_in_term(
            self._cluster.views, lambda view: links.request_login(view, request, pipelined)
        )

    async def open_leader(self, proxy_header: bytes) -> trio.abc.Stream:
        """A stream to the leader's MariaDB, which gets the PROXY header first."""
        links = self._cluster.leader_links
        return await open_in_term(self._cluster.views, lambda view: links.open(view, proxy_header))
