"""This module represents a connected client, whether or not it has logged in."""

import contextlib
import socket

from wolfscale.host.net.streams import NonblockingStream
from wolfscale.mysql.proxy_protocol import build_local, build_v1
from wolfscale.mysql.transport import PacketStream
from wolfscale.proxy.backend.connection import RECEIVE_BYTES
from wolfscale.proxy.login.origin import Origin, TrustedNetworks


class Client:
    """A client holds an accepted connection and its peer's address.

    Attributes:
        stream: the stream as it was accepted.
        packets: the packet stream, which may later switch to TLS or compression.
        address: the IP address for which the login counts; "" for all clients that have none.
        origin: the address that servers are given, which a load balancer's PROXY header may replace.
        id: the session id; 0 until the client is admitted.
        is_own: whether the client is the node's data API, which does not count among the proxy's clients.
    """

    __slots__ = ("address", "id", "is_own", "origin", "packets", "stream")

    def __init__(self, stream: NonblockingStream, trusted: TrustedNetworks) -> None:
        """Read the peer address of an accepted socket, and set its TCP options.

        Raises:
            OSError: the client is already gone.
        """
        self.stream = stream
        self.packets = PacketStream(stream, receive_bytes=RECEIVE_BYTES)
        self.id = 0
        self.is_own = False
        sock = stream.plain_socket
        peer = sock.getpeername()
        if isinstance(peer, tuple):
            self.address, header = str(peer[0]), build_v1(peer[:2], sock.getsockname()[:2])
        else:
            self.address, header = "", build_local()
        self.origin = Origin(self.address, header, trusted)
        with contextlib.suppress(OSError):
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            # MariaDB does the same. Otherwise a lost client machine keeps its locks until `wait_timeout`.
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
