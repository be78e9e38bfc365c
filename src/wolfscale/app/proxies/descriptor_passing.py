"""Gives connections of other nodes' proxies from the node's process to its workers."""

import socket

from wolfscale.node.node import Node


class DescriptorPassing:
    """The node's end: whichever worker is free first takes a connection.

    Args:
        node: whose peers connect.
    """

    def __init__(self, node: Node) -> None:
        self._node = node
        self._sender, self._receiver = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self._sender.setblocking(False)
        self._sessions: dict[int, int] = {}
        node.acceptor.pass_on = self._pass_on

    @property
    def descriptor(self) -> int:
        """Where all workers receive, see `peer_sessions.serve_passed_on`."""
        return self._receiver.fileno()

    def note(self, worker: int, sessions: int) -> None:
        """A worker serves so many sessions of other nodes now."""
        self._sessions[worker] = sessions
        self._node.acceptor.passed_on = sum(self._sessions.values())

    def close(self) -> None:
        """Pass none on any more."""
        self._node.acceptor.pass_on = None
        self._sender.close()
        self._receiver.close()

    def _pass_on(self, connection: socket.socket) -> bool:
        try:
            socket.send_fds(self._sender, [b"\0"], [connection.fileno()])
        except OSError:
            return False  # so many wait for the workers already
        return True
