"""A proxy opens dedicated streams to a node to reach its MariaDB or the committed log."""

import trio

from wolfscale.net.streams import NonblockingStream
from wolfscale.node.errors import NodeError
from wolfscale.node.peers.dialer import Dialer
from wolfscale.proxy.cluster.view import View


async def open_leader_session(dialer: Dialer, view: View, proxy_header: bytes) -> trio.abc.Stream:
    """Open a stream to the MariaDB of a leader whose release is too old for shared links.

    Such a leader does not report what is committed, so the proxy waits for its own node to learn of each
    commit.

    Raises:
        OSError: no leader accepts writes, or the leader cannot be reached.
    """
    address = view.leader_address
    if address is None or not view.writable:
        raise OSError("no leader takes writes now")
    try:
        return await dialer.open_nonblocking_stream(address, "session", proxy_header)
    except NodeError as error:
        raise OSError(str(error)) from error


async def open_read_session(dialer: Dialer, address: str, proxy_header: bytes) -> NonblockingStream:
    """Open a stream to the MariaDB of any node that serves, for a read-only connection.

    Raises:
        OSError: the node cannot be reached.
    """
    try:
        return await dialer.open_nonblocking_stream(address, "read-session", proxy_header)
    except NodeError as error:
        raise OSError(str(error)) from error


async def open_log(dialer: Dialer, address: str, request: bytes) -> trio.abc.Stream:
    """Open a stream of a node's committed log.

    Args:
        dialer: the dialer, which authenticates with the cluster secret.
        address: the node's peer address.
        request: an encoded `LogRequest`.

    Raises:
        OSError: the node cannot be reached.
    """
    try:
        return await dialer.open_nonblocking_stream(address, "binlog", request)
    except NodeError as error:
        raise OSError(str(error)) from error
