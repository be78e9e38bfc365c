"""Ends connections to a machine that fell silent while something was on its way to it.

TCP's keepalive notices an idle connection's lost machine within seconds, but Linux sends none while sent
bytes are unacknowledged. Then TCP gives up after a quarter of an hour only. TCP_USER_TIMEOUT would be sooner,
and would also end a connection whose reader lets it wait.
"""

import contextlib
import socket
import struct

import trio

from wolfscale.net.streams import NonblockingStream

POLL_SECONDS = 2.0
"""Between two looks at a connection."""
SILENT_MS = 10_000
"""Without any acknowledgement, after which the machine counts as lost."""
STALLED_MS = 1000
"""Without any acknowledgement, after which nothing new is begun on a connection. TCP retransmits less and
less often, so after a partition a new connection works seconds sooner."""

_TCP_INFO = struct.Struct("=8B13I")
"""The beginning of `struct tcp_info` (linux/tcp.h)."""
_RETRANSMITS, _PROBES, _UNACKED, _LAST_DATA_RECEIVED, _LAST_ACK_RECEIVED = 2, 3, 12, 19, 20


def end_if_silent(stream: NonblockingStream, silent_ms: int | None = None) -> None:
    """Shut a connection down, which whoever uses it notices at once, if its other machine is lost.

    Args:
        stream: the connection.
        silent_ms: in place of `SILENT_MS`.
    """
    if is_silent(stream.plain_socket, SILENT_MS if silent_ms is None else silent_ms):
        # Or Linux would go on sending after the close: a statement could arrive after its client gave up.
        stream.reset_on_close()
        with contextlib.suppress(OSError):
            stream.plain_socket.shutdown(socket.SHUT_RDWR)


def is_silent(sock: socket.socket | trio.socket.SocketType, silent_ms: int) -> bool:
    """Whether the other machine owes an acknowledgement, and has sent none for so long.

    Its kernel acknowledges, so a process that is busy or stopped is not silent.
    """
    try:
        info = _tcp_info(sock)
    except OSError:  # closed already, or no TCP
        return False
    # A reader that lets this side wait has acknowledged all that it was sent, and answers when Linux asks
    # whether it has room again. A local firewall that drops what is sent has Linux ask, too.
    unanswered = (info[_UNACKED] and info[_RETRANSMITS]) or info[_PROBES] > 1
    return bool(unanswered) and info[_LAST_ACK_RECEIVED] >= silent_ms


def is_idle(sock: socket.socket, idle_ms: int) -> bool:
    """Whether nothing is unacknowledged on a connection, and nothing has arrived for so long."""
    try:
        info = _tcp_info(sock)
    except OSError:
        return False
    return not info[_UNACKED] and info[_LAST_ACK_RECEIVED] >= idle_ms


def unheard_ms(sock: socket.socket) -> int:
    """For how long nothing has arrived on a connection, which may be broken; 0 if it is closed.

    TLS does not tell a connection that was given up for that reason from one that the other side ended.
    """
    try:
        info = _tcp_info(sock)
        return min(info[_LAST_DATA_RECEIVED], info[_LAST_ACK_RECEIVED])
    except OSError:
        return 0


def _tcp_info(sock: socket.socket | trio.socket.SocketType) -> tuple[int, ...]:
    return _TCP_INFO.unpack(sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size))
