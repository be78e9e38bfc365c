"""This module ends connections to a machine that stopped responding while data was in flight to it.

TCP keepalive detects the dead peer of an idle connection within seconds, but Linux sends no keepalive probes
while sent bytes are unacknowledged. TCP then gives up only after a quarter of an hour. TCP_USER_TIMEOUT would
act sooner, but would also end a connection whose reader is merely slow.
"""

import fcntl
import socket
import struct
import termios

import trio

from wolfscale.host.net.streams import NonblockingStream

POLL_SECONDS = 2.0
"""A connection is checked for a dead peer this often."""
UNRESPONSIVE_MS = 10_000
"""A peer's machine counts as dead after this long without any TCP acknowledgement."""
STALLED_MS = 1000
"""Nothing new is started on a connection that has gone this long without any TCP acknowledgement.

TCP retransmits less and less often, so after a partition a new connection works seconds sooner.
"""

_TCP_INFO = struct.Struct("=8B13I")
"""This layout covers the beginning of `struct tcp_info` (linux/tcp.h)."""
_RETRANSMITS, _PROBES, _UNACKED, _LAST_DATA_RECEIVED, _LAST_ACK_RECEIVED = 2, 3, 12, 19, 20


def end_if_unresponsive(stream: NonblockingStream, timeout_ms: int | None = None) -> None:
    """Shut a connection down if the peer's machine is dead; the connection's user notices at once.

    Args:
        stream: the connection.
        timeout_ms: the timeout, if it is not `UNRESPONSIVE_MS`.
    """
    if is_unresponsive(stream.plain_socket, UNRESPONSIVE_MS if timeout_ms is None else timeout_ms):
        # Without a reset Linux keeps sending after the close: a statement could arrive after its client gave
        # up.
        stream.break_off()


def is_unresponsive(sock: socket.socket | trio.socket.SocketType, timeout_ms: int) -> bool:
    """Return whether the peer's machine owes a TCP acknowledgement, and has sent none for `timeout_ms`.

    The peer's kernel sends the acknowledgements, so a process that is busy or stopped still counts as
    responding.
    """
    try:
        info = _tcp_info(sock)
    except OSError:  # already closed, or not TCP
        return False
    # A slow reader has acknowledged all that it was sent, and responds to Linux's zero-window probes. Linux
    # also sends probes if a local firewall drops the outgoing packets.
    unacknowledged = (info[_UNACKED] and info[_RETRANSMITS]) or info[_PROBES] > 1
    return bool(unacknowledged) and info[_LAST_ACK_RECEIVED] >= timeout_ms


def is_idle(sock: socket.socket, idle_ms: int) -> bool:
    """Return whether a connection has no unacknowledged data, and has received nothing for `idle_ms`."""
    try:
        info = _tcp_info(sock)
    except OSError:
        return False
    return not info[_UNACKED] and info[_LAST_ACK_RECEIVED] >= idle_ms


def has_undelivered(sock: socket.socket) -> bool:
    """Return whether a connection holds sent bytes that the peer's machine has not acknowledged."""
    try:
        return any(fcntl.ioctl(sock, termios.TIOCOUTQ, bytes(4)))
    except OSError, ValueError:  # closed already
        return False


def unheard_ms(sock: socket.socket) -> int:
    """Return the milliseconds since a possibly broken connection last received anything; 0 if it is closed.

    TLS does not distinguish a connection that timed out from one that the peer ended.
    """
    try:
        info = _tcp_info(sock)
        return min(info[_LAST_DATA_RECEIVED], info[_LAST_ACK_RECEIVED])
    except OSError:
        return 0


def _tcp_info(sock: socket.socket | trio.socket.SocketType) -> tuple[int, ...]:
    return _TCP_INFO.unpack(sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size))
