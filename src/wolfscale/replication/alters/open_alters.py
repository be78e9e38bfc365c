"""The leader tells its followers which long ALTER statements it is running, so that they can begin them."""

import trio

from wolfscale.common.tasks.changes import Changes
from wolfscale.mysql.binlog.two_phase_alter import LoggedAlter, Phase

LONG_SECONDS = 0.5
"""An ALTER is announced when it has run this long; a shorter one is not worth a replication connection."""


class OpenAlters:
    """The primary's node tracks each ALTER between its START ALTER and its end.

    Attributes:
        announced: the GTID sequence numbers of the long statements' START ALTER groups, oldest first.
        changes: notified when `announced` changes.
    """

    def __init__(self) -> None:
        self.announced: tuple[int, ...] = ()
        self.changes = Changes()
        self._long_at: dict[int, float] = {}
        self._begun = Changes()

    def note(self, alter: LoggedAlter) -> None:
        """Note that a phase of an ALTER is committed."""
        if alter.phase is Phase.START:
            self._long_at[alter.start] = trio.current_time() + LONG_SECONDS
            self._begun.notify()
        else:
            self._long_at.pop(alter.start, None)
            self._announce()

    async def run(self) -> None:
        """Announce the statements that turn out to be long, until the term as primary ends."""
        try:
            while True:
                await self._begun.wait_until(lambda: len(self._long_at) > len(self.announced))
                await trio.sleep_until(list(self._long_at.values())[len(self.announced)])
                self._announce()
        finally:
            self._long_at.clear()
            self._announce()

    def _announce(self) -> None:
        now = trio.current_time()
        announced = tuple(start for start, long_at in self._long_at.items() if long_at <= now)
        if announced != self.announced:
            self.announced = announced
            self.changes.notify()
