"""The servers of a session, and the nodes that are asked about them."""

from typing import Protocol

import trio

from wolfscale.mysql.binlog.log_request import LogRequest
from wolfscale.proxy.cluster.node_link import NodeLink
from wolfscale.proxy.cluster.view import Views


class Backends(Protocol):
    """Chooses and opens the servers of a session."""

    @property
    def views(self) -> Views:
        """What the cluster looks like."""
        ...

    @property
    def node(self) -> NodeLink:
        """The node that answers for the cluster.

        Raises:
            ControlLost: there is none now.
        """
        ...

    @property
    def reading_node(self) -> NodeLink | None:
        """The node whose MariaDB the session reads from; None: it reads from the leader's, or has lost it."""
        ...

    def reselect_reader(self) -> bool:
        """Choose another server for a session's reads if the present one does not serve or is crowded.

        Only a proxy without a MariaDB beside it can: then `views` and everything local are that server's.

        Returns:
            Whether it is another one, so that what is open on the former is of no use.
        """
        ...

    def reject_reader(self) -> bool:
        """The server for a session's reads has failed: choose another; false: there is none."""
        ...

    async def open_local(self, proxy_header: bytes) -> trio.abc.Stream:
        """A stream to the MariaDB beside the node, the PROXY header already sent.

        Raises:
            OSError: it cannot be reached.
        """
        ...

    async def open_log(self, request: LogRequest) -> trio.abc.Stream:
        """A stream of the committed log, as MariaDB sends its binary log.

        Raises:
            OSError: no node can be reached that has it.
        """
        ...

    async def request_login(self, request: bytes, *, pipelined: bool) -> trio.abc.Stream | None:
        """Ask the leader's node to log in to its MariaDB; the stream brings its response and the connection.

        Args:
            request: see `remote_login`.
            pipelined: the caller would rather send a statement than wait for the response.

        Returns:
            None if that node takes no such request, as in older releases: see `open_leader`.

        Raises:
            OSError: the leader cannot be reached.
        """
        ...

    async def open_leader(self, proxy_header: bytes) -> trio.abc.Stream:
        """A stream to the leader's MariaDB, which gets the PROXY header first.

        Raises:
            OSError: the leader cannot be reached.
        """
        ...
