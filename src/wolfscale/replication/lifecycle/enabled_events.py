"""Which events are enabled on the primary, kept as rows for the next one.

MariaDB logs what clients say of events, but not that it has run one that runs once: there it is disabled,
while on the other servers it looks as if it were still to come.
"""

import contextlib

import trio

from wolfscale.changes import Changes
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.replication.mariadb.scheduled_events import ScheduledEvents

LOOK_SECONDS = 0.25


class EnabledEvents:
    """Writes down which events of a primary are enabled; of one tenure."""

    def __init__(self, events: ScheduledEvents) -> None:
        self._events = events
        self._lock = trio.Lock()
        self._changes = Changes()
        self._some_run_once = True
        self._over = False

    async def record(self) -> None:
        """Write it down.

        Raises:
            ServerError, ConnectionLost: the server refused, or is gone.
        """
        async with self._lock:
            if self._over:
                return
            await self._events.record(await self._events.enabled())
            self._some_run_once = await self._events.some_run_once()
            self._changes.notify()

    async def run(self) -> None:
        """Notice, until cancelled, that an event has run which runs once."""
        while not self._over:
            await self._changes.wait_until(lambda: self._some_run_once)
            with contextlib.suppress(ServerError, ConnectionLost):
                await self.record()
            await trio.sleep(LOOK_SECONDS)

    async def finish(self) -> None:
        """Write it down a last time: no event begins any more.

        Raises: as `record`.
        """
        await self.record()
        self._over = True
