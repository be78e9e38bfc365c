"""Asking the node to follow its MariaDB closely, while sessions wait for what that has yet to apply.

Closely means that it asks after each transaction how far the server is, which costs both of them as much as
applying a small one.
"""

import contextlib
from collections.abc import Awaitable, Callable

import trio

from wolfscale.changes import Changes
from wolfscale.proxy.errors import ControlLost

AGAIN_SECONDS = 0.25
"""Between two requests while there are such sessions; the node does what it is asked for longer than that."""


class FollowRequests:
    """One worker's.

    Args:
        ask: asks the node; raises `ControlLost` when it cannot.
    """

    def __init__(self, ask: Callable[[], Awaitable[object]]) -> None:
        self._ask = ask
        self._changes = Changes()
        self._wanted = False

    def want(self) -> None:
        """A session waits."""
        self._wanted = True
        self._changes.notify()

    async def run(self) -> None:
        """Ask when it is needed, until cancelled."""
        while True:
            await self._changes.wait_until(lambda: self._wanted)
            self._wanted = False
            with contextlib.suppress(ControlLost):
                await self._ask()
            await trio.sleep(AGAIN_SECONDS)
