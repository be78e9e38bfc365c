"""Two processes wake each other through a pair of sockets, and find the reason in their shared memory."""

import socket
from collections.abc import Callable

from wolfscale.host.net.reactor import serve

_RINGS = 4096


class Bell:
    """A bell is one process's end of the pair. It never blocks, however long the other process hangs."""

    def __init__(self, end: socket.socket) -> None:
        """Take over one end of a socket pair, which `run` closes."""
        end.setblocking(False)
        self._end = end

    def ring(self) -> None:
        """Wake the other process."""
        try:
            self._end.send(b"!")
        except OSError:
            return  # It has yet to read earlier rings, or is gone.

    async def run(self, on_ring: Callable[[], None]) -> None:
        """Call back from the reactor, once for all rings that have arrived, until the other end closes."""

        def on_readable() -> bool:
            try:
                rings = self._end.recv(_RINGS)
            except OSError as error:
                return not isinstance(error, BlockingIOError)
            if rings:
                on_ring()
            return not rings

        with self._end:
            await serve(self._end.fileno(), on_readable)
