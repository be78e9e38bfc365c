"""A node sends changed settings to each of its proxy workers, also to one that is just starting."""

import msgspec
import trio

from wolfscale.common.tasks.changes import Changes
from wolfscale.errors import WolfScaleError
from wolfscale.proxy.cluster.control_stream import Caller
from wolfscale.proxy.cluster.settings import ProxySettings
from wolfscale.proxy.errors import ControlLost

RETRY_SECONDS = 0.1
TIMEOUT_SECONDS = 20.0
"""A worker that hangs is ended well within this time."""


class WorkerSettings:
    """This class tracks which settings each worker has.

    Args:
        settings: the settings with which the node starts.
    """

    def __init__(self, settings: ProxySettings) -> None:
        self._wanted = settings
        self._given: dict[int, ProxySettings | None] = {}
        self._changes = Changes()

    def for_new_worker(self, worker: int) -> ProxySettings:
        """Return the settings with which a worker starts."""
        self._given[worker] = self._wanted
        return self._wanted

    def forget(self, worker: int) -> None:
        """Stop waiting for a worker that has ended."""
        self._given.pop(worker, None)
        self._changes.notify()

    async def change(self, settings: ProxySettings) -> None:
        """Have all workers take other settings, and wait until they have.

        Raises:
            WolfScaleError: a worker has not responded in time; it still gets the settings.
        """
        self._wanted = settings
        self._changes.notify()
        with trio.move_on_after(TIMEOUT_SECONDS):
            await self._changes.wait_until(lambda: all(given == settings for given in self._given.values()))
            return
        raise WolfScaleError(
            f"a proxy worker has not taken the new settings in {TIMEOUT_SECONDS:g} s; the node keeps trying"
        )

    async def keep_current(self, worker: int, caller: Caller) -> None:
        """Send a worker each change of the settings, until cancelled."""
        while True:
            await self._changes.wait_until(lambda: self._given[worker] != self._wanted)
            settings = self._wanted
            # A request that fails may still be executed, so the worker's settings are unknown meanwhile.
            self._given[worker] = None
            try:
                await caller.request("configure", settings=msgspec.to_builtins(settings))
            except ControlLost:
                await trio.sleep(RETRY_SECONDS)
            else:
                self._given[worker] = settings
                self._changes.notify()
