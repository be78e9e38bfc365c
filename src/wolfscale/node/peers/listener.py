"""The listener accepts connections from other nodes on the peer port."""

import socket

import trio

from wolfscale.node.peers.acceptor import Acceptor
from wolfscale.node.peers.dialer import format_address, parse_address


class Listener:
    """A listener owns the peer port's sockets, and passes each new connection to the acceptor."""

    def __init__(self, acceptor: Acceptor, bind_address: str) -> None:
        self._acceptor = acceptor
        self._bind_address = bind_address
        self.bound_address: str | None = None
        """The listener is bound to this address, which is known once `run` has started."""

    async def run(self, *, task_status: trio.TaskStatus[str] = trio.TASK_STATUS_IGNORED) -> None:
        """Listen until cancelled, and report the bound address through `task_status`.

        Raises:
            OSError: the node cannot listen on the address.
        """
        host, port = parse_address(self._bind_address)
        try:
            listeners = await trio.open_tcp_listeners(port, host=host)
        except OSError as error:
            reason = f"cannot listen for peers at {self._bind_address}: {error.strerror or error}"
            raise OSError(error.errno, f"{reason}. Choose another [node] bind_address") from error
        bound = listeners[0].socket.getsockname()
        self.bound_address = format_address(host, bound[1])
        task_status.started(self.bound_address)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._acceptor.end_unresponsive)
            await trio.serve_listeners(self._serve, listeners)

    async def _serve(self, transport: trio.SocketStream) -> None:
        await self._acceptor.serve(socket.socket(fileno=transport.socket.detach()))
