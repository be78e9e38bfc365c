"""How a proxy reaches what only nodes have: the leader's MariaDB, and the log."""

import trio

from wolfscale.node.errors import NodeError
from wolfscale.node.peers.dialer import Dialer
from wolfscale.proxy.cluster.view import View


async def open_leader_session(dialer: Dialer, view: View, proxy_header: bytes) -> trio.abc.Stream:
    """Open a stream to the MariaDB of a leader that is too old for shared links.

    Such a leader does not say what is committed, so the proxy waits for its own node to learn it.

    Raises:
        OSError: there is no leader that takes writes, or it cannot be reached.
    """
    address = view.leader_address
    if address is None or not view.writable:
        raise OSError("no leader takes writes now")
    try:
        return await dialer.open_nonblocking_stream(address, "session", proxy_header)
    except NodeError as error:
        raise OSError(str(error)) from error


async def open_log(dialer: Dialer, address: str, request: bytes) -> trio.abc.Stream:
    """Open a stream of a node's committed log.

    Args:
        dialer: proves the secret.
        address: the node's peer address.
        request: an encoded `LogRequest`.

    Raises:
        OSError: the node cannot be reached.
    """
    try:
        return await dialer.open_nonblocking_stream(address, "binlog", request)
    except NodeError as error:
        raise OSError(str(error)) from error
