"""The relay's event loop accepts client connections, so that no task is woken for an accept."""

import errno
import socket
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from select import EPOLLIN

import trio

from wolfscale.common import logs
from wolfscale.host.net.streams import NonblockingStream
from wolfscale.proxy.relay.relay import Relay

log = logs.logger("wolfscale.proxy.entrance")

RETRY_SECONDS = 0.1
"""Accepting pauses this long when the system is out of descriptors or memory."""
GIVE_WAY_SECONDS = 0.002
"""A worker leaves a new connection to another worker for this long, and takes it if that one does not.

The kernel wakes the workers in the same order each time, so one of them would get most connections of a pool.
"""
_OUT_OF_RESOURCES = frozenset({errno.EMFILE, errno.ENFILE, errno.ENOMEM, errno.ENOBUFS})


async def accept_clients(
    sockets: Sequence[socket.socket],
    engine: Relay,
    welcome: Callable[[NonblockingStream], None],
    gives_way: Callable[[], bool] = lambda: False,
    *,
    until: Callable[[], Awaitable[object]] = trio.sleep_forever,
) -> None:
    """Accept clients until told to stop or cancelled, then close the listening sockets.

    Args:
        sockets: the listening sockets, blocking or not.
        engine: the running relay.
        welcome: the callback that starts serving an accepted client.
        gives_way: the function that tells whether another worker should take the next client.
        until: the function that returns when no further client is to connect.

    Raises:
        OSError: one of the sockets cannot accept connections.
    """
    full = logs.Repetition()

    def on_ready(listening: socket.socket) -> None:
        if gives_way():
            pause(listening, GIVE_WAY_SECONDS)
        else:
            accept(listening)

    def accept(listening: socket.socket) -> bool:
        try:
            accepted, _ = listening.accept()
        except BlockingIOError, ConnectionError:
            return False  # another process accepted the connection, or the client has left
        except OSError as error:
            if error.errno not in _OUT_OF_RESOURCES:
                raise
            if times := full.times(error.errno):
                log.error(logs.REFUSED_BY_THE_SYSTEM, reason=error.strerror, times=times)
            pause(listening, RETRY_SECONDS)
            return False
        welcome(NonblockingStream(accepted))
        return True

    def pause(listening: socket.socket, seconds: float) -> None:
        engine.forget(listening.fileno())
        nursery.start_soon(accept_later, listening, seconds)

    async def accept_later(listening: socket.socket, seconds: float) -> None:
        await trio.sleep(seconds)
        if listening.fileno() < 0:
            return  # accepting was cancelled just as the pause ended
        engine.watch(listening.fileno(), EPOLLIN, partial(on_ready, listening))
        accept(listening)

    async with trio.open_nursery() as nursery:
        try:
            for listening in sockets:
                listening.setblocking(False)
                engine.watch(listening.fileno(), EPOLLIN, partial(on_ready, listening))
            await until()
            # Closing resets the connections in the backlog, and a load balancer retries only refused ones.
            for listening in sockets:
                for _ in range(socket.SOMAXCONN):
                    if not accept(listening):
                        break
        finally:
            for listening in sockets:
                engine.forget(listening.fileno())
                listening.close()
