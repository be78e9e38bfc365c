"""The kernel names the Unix user at the other end of a connection over loopback (sock_diag(7)).

It finds one socket by its addresses in a table in memory, and has responded when `send` returns. So a lookup
takes some microseconds however many sockets there are, and never waits.
"""

import pwd
import socket
import struct
from contextlib import suppress
from typing import Any, Final

import trio

from wolfscale.api.serving.origins import is_loopback, plain_address

_NETLINK_SOCK_DIAG: Final = 4
_SOCK_DIAG_BY_FAMILY: Final = 20
_NLM_F_REQUEST: Final = 1
_HEADER: Final = struct.Struct("=IHHII")
"""This is `nlmsghdr` of linux/netlink.h."""
_RESPONSE: Final = struct.Struct("=4xH10xxB62xII")
"""These are the type in `nlmsghdr`, and the state, the user and the inode in `inet_diag_msg`."""
_ALL_STATES: Final = 0xFFFFFFFF
_NO_COOKIE: Final = b"\xff" * 8
_CONNECTED: Final = frozenset({1, 4, 5})
"""These states are ESTABLISHED, and FIN_WAIT1 and FIN_WAIT2 of a client that has only finished sending."""
_NAME_SECONDS: Final = 1.0


def peer_user(connection: socket.socket | trio.socket.SocketType) -> int | None:
    """Return the id of the user who owns the other end of a connection, or None if that is not certain."""
    try:
        peer = connection.getpeername()
        if not is_loopback(peer[0]):
            return None
        state, user, inode = _look_up(peer, connection.getsockname())
        # This fails after a reset, when the socket that was found may be a new one with the same addresses.
        connection.getpeername()
    except OSError:
        return None
    # A closed socket has no inode, and shows the user 0. In place of a missing one the kernel returns
    # whichever listens on its port.
    return user if state in _CONNECTED and inode else None


def can_tell_users(listener: socket.socket) -> bool:
    """Return whether the kernel responds to lookups; the first one may make it load a module."""
    own = listener.getsockname()
    try:
        _look_up(own, (own[0], 0))
    except OSError:
        return False
    return True


def _look_up(own: Any, other: Any) -> tuple[int, int, int]:
    """Return the state, the user and the inode of the TCP socket with these two socket addresses."""
    source, destination = plain_address(own[0]), plain_address(other[0])
    family = socket.AF_INET if source.version == 4 else socket.AF_INET6
    request = (  # inet_diag_req_v2
        struct.pack("=BB2xI", family, socket.IPPROTO_TCP, _ALL_STATES)
        + struct.pack("!HH16s16s4x", own[1], other[1], source.packed, destination.packed)
        + _NO_COOKIE
    )
    header = _HEADER.pack(_HEADER.size + len(request), _SOCK_DIAG_BY_FAMILY, _NLM_F_REQUEST, 0, 0)
    with socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM, _NETLINK_SOCK_DIAG) as kernel:
        kernel.send(header + request)
        response, (sender, _) = kernel.recvfrom(4096, socket.MSG_DONTWAIT)
    if sender == 0 and len(response) >= _RESPONSE.size:
        kind, state, user, inode = _RESPONSE.unpack_from(response)
        if kind == _SOCK_DIAG_BY_FAMILY:
            return state, user, inode
    raise OSError("the kernel has named no socket")


class UserNames:
    """This class looks up each user's name once, in a thread, since a directory service may hang."""

    def __init__(self) -> None:
        self._names: dict[int, str] = {}

    async def name_of(self, user: int) -> str:
        """Return a user's name, or the id as text as long as the name is unknown."""
        if user not in self._names:
            self._names[user] = str(user)
            with trio.move_on_after(_NAME_SECONDS):
                await trio.to_thread.run_sync(self._look_up, user, abandon_on_cancel=True)
        return self._names[user]

    def _look_up(self, user: int) -> None:
        with suppress(KeyError):
            self._names[user] = pwd.getpwuid(user).pw_name
