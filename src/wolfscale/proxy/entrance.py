"""The relay's event loop accepts client connections, so that no task is woken for an accept."""

import errno
import socket
from collections.abc import Callable, Sequence
from functools import partial
from select import EPOLLIN

import trio

from wolfscale import logs
from wolfscale.net.streams import NonblockingStream
from wolfscale.proxy.relay.relay import Relay

log = logs.logger("wolfscale.proxy.entrance")

RETRY_SECONDS = 0.1
"""Accepting pauses this long when the system is out of descriptors or memory."""
_OUT_OF_RESOURCES = frozenset({errno.EMFILE, errno.ENFILE, errno.ENOMEM, errno.ENOBUFS})


async def accept_clients(
    sockets: Sequence[socket.socket], engine: Relay, welcome: Callable[[NonblockingStream], None]
) -> None:
    """Accept clients until cancelled, then close the listening sockets.

    Args:
        sockets: the listening sockets, blocking or not.
        engine: the running relay.
        welcome: the callback that starts serving an accepted client.
    Raises:
        OSError: one of the sockets cannot accept connections.
    """
    full = logs.Repetition()

    def accept(listening: socket.socket) -> None:
        try:
            accepted, _ = listening.accept()
        except (BlockingIOError, ConnectionError):
            return  # another process accepted the connection, or the client has left
        except OSError as error:
            if error.errno not in _OUT_OF_RESOURCES:
                raise
            if times := full.times(error.errno):
                log.error(logs.REFUSED_BY_THE_SYSTEM, reason=error.strerror, times=times)
            engine.forget(listening.fileno())
            nursery.start_soon(accept_later, listening)
        else:
            welcome(NonblockingStream(accepted))

    async def accept_later(listening: socket.socket) -> None:
        await trio.sleep(RETRY_SECONDS)
        engine.watch(listening.fileno(), EPOLLIN, partial(accept, listening))

    async with trio.open_nursery() as nursery:
        try:
            for listening in sockets:
                listening.setblocking(False)
                engine.watch(listening.fileno(), EPOLLIN, partial(accept, listening))
            await trio.sleep_forever()
        finally:
            for listening in sockets:
                engine.forget(listening.fileno())
                listening.close()
