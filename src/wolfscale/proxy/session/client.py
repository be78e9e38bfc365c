"""A client that has connected, whether it is logged in or not."""

import contextlib
import socket

from wolfscale.mysql.proxy_protocol import build_local, build_v1
from wolfscale.mysql.transport import PacketStream
from wolfscale.net.streams import NonblockingStream
from wolfscale.proxy.backend.connection import RECEIVE_BYTES


class Client:
    """One that has just been accepted.

    Attributes:
        stream: as it was accepted.
        packets: over that stream, or over what it has changed to.
        address: its own, without the port; the same for all that have none.
        proxy_header: tells a server where it comes from.
        id: its session's; 0 until it is let in.
    """

    __slots__ = ("address", "id", "packets", "proxy_header", "stream")

    def __init__(self, stream: NonblockingStream) -> None:
        """Look at its socket.

        Raises:
            OSError: it is gone already.
        """
        self.stream = stream
        self.packets = PacketStream(stream, receive_bytes=RECEIVE_BYTES)
        self.id = 0
        sock = stream.plain_socket
        peer = sock.getpeername()
        if isinstance(peer, tuple):
            self.address, self.proxy_header = str(peer[0]), build_v1(peer[:2], sock.getsockname()[:2])
        else:
            self.address, self.proxy_header = "", build_local()
        with contextlib.suppress(OSError):
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            # As MariaDB does: else a client's lost machine keeps its locks for as long as `wait_timeout`.
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
