"""The settings keeper keeps a server's global variables in line with the cluster's."""

import contextlib

import trio

from wolfscale.common.tasks.timers import sleep_aligned
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.replication.lifecycle.condition import Condition
from wolfscale.replication.lifecycle.global_settings import GlobalSettings
from wolfscale.replication.lifecycle.version_rules import VersionRules
from wolfscale.replication.members.steps import SERVING

POLL_SECONDS = 1.0
REFRESH_SECONDS = 5.0


class SettingsKeeper:
    """The keeper applies the global variables that clients have set, and the version-dependent defaults."""

    def __init__(self, settings: GlobalSettings, versions: VersionRules, condition: Condition) -> None:
        self._settings = settings
        self._versions = versions
        self._condition = condition

    async def apply(self) -> None:
        """Bring the server's global variables up to date.

        Raises:
            ServerError, ConnectionLost: the server returned an error or is gone.
        """
        await self._settings.apply()
        versions, complete = self._versions.known()
        await self._settings.follow_versions(versions, complete=complete)
        await self._settings.follow_members(self._versions.two_phase_alter(), complete=complete)

    async def run(self) -> None:
        """Follow the cluster's settings, and publish the server's security variables, until cancelled."""
        with self._settings.hardening_changes.calling(self._condition.publish):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._poll_variables)
                await self._poll_settings()

    async def _poll_variables(self) -> None:
        while True:
            await sleep_aligned(REFRESH_SECONDS)
            if self._condition.reported_state in SERVING:
                with contextlib.suppress(ServerError, ConnectionLost):
                    await self._settings.refresh()

    async def _poll_settings(self) -> None:
        """Poll for changed settings as groups are applied, in case the primary's notification was lost."""
        seen: tuple[object, ...] = ()
        while True:
            await sleep_aligned(POLL_SECONDS)
            now = self._condition.applied_sequence, self._versions.known(), self._versions.two_phase_alter()
            if now == seen or self._condition.reported_state not in SERVING:
                continue
            with contextlib.suppress(ServerError, ConnectionLost):
                await self.apply()
                seen = now
