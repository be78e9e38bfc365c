"""A worker asks its node to poll the local MariaDB closely while sessions wait for it to catch up.

The node then queries the server's position after each transaction, which costs both of them as much as
applying a small transaction. Publishing the changes of tables is asked for in the same way.
"""

import contextlib
from collections.abc import Awaitable, Callable

import trio

from wolfscale.changes import Changes
from wolfscale.proxy.errors import ControlLost

AGAIN_SECONDS = 0.25
"""The request is repeated this often while sessions wait; the node honours it for longer than that."""


class FollowRequests:
    """This object throttles one worker's requests for close polling of the local MariaDB.

    Args:
        ask: a function that sends the request to the node, or raises `ControlLost`.
    """

    def __init__(self, ask: Callable[[], Awaitable[object]]) -> None:
        self._ask = ask
        self._changes = Changes()
        self._wanted = False

    def want(self) -> None:
        """Note that a session is waiting for the local MariaDB."""
        if not self._wanted:
            self._wanted = True
            self._changes.notify()

    async def run(self) -> None:
        """Send the request whenever sessions are waiting, until cancelled."""
        while True:
            await self._changes.wait_until(lambda: self._wanted)
            self._wanted = False
            with contextlib.suppress(ControlLost):
                await self._ask()
            await trio.sleep(AGAIN_SECONDS)
