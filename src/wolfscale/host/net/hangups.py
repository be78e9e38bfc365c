"""This module reports the sockets whose peers have stopped sending, whether or not anything reads them."""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from select import EPOLLRDHUP, epoll

import trio

from wolfscale.host.net.channels import Handler

REPEAT_SECONDS = 0.05
"""A handler is called this often from the hangup on, for as long as its socket is watched."""


class Hangups:
    """This class watches sockets in an epoll of its own, which their data does not wake."""

    def __init__(self) -> None:
        self._epoll = epoll()
        self._handlers: dict[int, Handler] = {}

    @contextmanager
    def watching(self, descriptor: int, handler: Handler) -> Iterator[None]:
        """Call the handler repeatedly during the enclosed block, once the peer has hung up or is lost."""
        self._epoll.register(descriptor, EPOLLRDHUP)
        self._handlers[descriptor] = handler
        try:
            yield
        finally:
            # A socket that was closed in the block has left the epoll, and another may have its number.
            if self._handlers.get(descriptor) is handler:
                del self._handlers[descriptor]
                with suppress(OSError):
                    self._epoll.unregister(descriptor)

    async def run(self) -> None:
        """Call the handlers until cancelled."""
        while True:
            await trio.lowlevel.wait_readable(self._epoll.fileno())
            for descriptor, _mask in self._epoll.poll(0):
                self._handlers[descriptor]()
            await trio.sleep(REPEAT_SECONDS)
