"""A worker asks its node for work at each commit only while sessions need it.

Such work is to feed the local MariaDB at once, or to publish the changes of tables.
"""

import contextlib
from collections.abc import Awaitable, Callable

import trio

from wolfscale.common.tasks.changes import Changes
from wolfscale.proxy.errors import ControlLost

AGAIN_SECONDS = 0.25
"""The request is repeated this often while sessions need it; the node honours it for longer than that."""


class FollowRequests:
    """This object throttles one worker's requests for one kind of work.

    Args:
        ask: a function that sends the request to the node, or raises `ControlLost`.
    """

    def __init__(self, ask: Callable[[], Awaitable[object]]) -> None:
        self._ask = ask
        self._changes = Changes()
        self._wanted = False

    def want(self) -> None:
        """Note that a session needs the work."""
        if not self._wanted:
            self._wanted = True
            self._changes.notify()

    async def run(self) -> None:
        """Send the request whenever sessions need the work, until cancelled."""
        while True:
            await self._changes.wait_until(lambda: self._wanted)
            self._wanted = False
            with contextlib.suppress(ControlLost):
                await self._ask()
            await trio.sleep(AGAIN_SECONDS)
