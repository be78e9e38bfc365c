"""The node's process passes the sockets of connections from other nodes' proxies to its workers."""

import itertools
import socket

from wolfscale.node.node import Node


class DescriptorPassing:
    """The node sends accepted sockets over a Unix socket pair, each with the number of a worker.

    The numbers go round, so that other nodes' links are spread. Any worker takes a socket that is left
    waiting.

    Args:
        node: the Raft node that accepts the connections from its peers.
        workers: the number of workers.
    """

    def __init__(self, node: Node, workers: int = 1) -> None:
        self._node = node
        self._turns = itertools.cycle(range(workers))
        self._sender, self._receiver = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self._sender.setblocking(False)
        self._sessions: dict[int, int] = {}
        node.acceptor.pass_on = self._pass_on

    @property
    def descriptor(self) -> int:
        """Return the descriptor on which all workers receive sockets; see `peer_sessions.serve_passed_on`."""
        return self._receiver.fileno()

    def note(self, worker: int, sessions: int) -> None:
        """Record how many sessions from other nodes a worker is serving now."""
        self._sessions[worker] = sessions
        self._node.acceptor.passed_on = sum(self._sessions.values())

    def close(self) -> None:
        """Stop passing sockets to the workers, and close the socket pair."""
        self._node.acceptor.pass_on = None
        self._sender.close()
        self._receiver.close()

    def _pass_on(self, connection: socket.socket) -> bool:
        try:
            socket.send_fds(self._sender, [bytes((next(self._turns),))], [connection.fileno()])
        except OSError:
            return False  # the workers' queue is full
        return True
