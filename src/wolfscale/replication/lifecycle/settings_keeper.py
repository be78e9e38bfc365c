"""Keeps a server's global variables as the cluster wants them."""

import contextlib

from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.net.timers import sleep_aligned
from wolfscale.replication.lifecycle.condition import SERVING, Condition
from wolfscale.replication.lifecycle.global_settings import GlobalSettings
from wolfscale.replication.lifecycle.version_rules import VersionRules

POLL_SECONDS = 1.0


class SettingsKeeper:
    """Applies what clients have set, and the defaults that depend on the members' versions."""

    def __init__(self, settings: GlobalSettings, versions: VersionRules, condition: Condition) -> None:
        self._settings = settings
        self._versions = versions
        self._condition = condition

    async def apply(self) -> None:
        """Bring the server's variables up to date.

        Raises:
            ServerError, ConnectionLost: the server refused or is gone.
        """
        await self._settings.apply()
        versions, complete = self._versions.known()
        await self._settings.follow_versions(versions, complete=complete)

    async def run(self) -> None:
        """Look for changed settings after more was applied, in case the primary's node could not say so."""
        seen: tuple[object, ...] = ()
        while True:
            await sleep_aligned(POLL_SECONDS)
            now = self._condition.applied_sequence, self._versions.known()
            if now == seen or self._condition.reported_state not in SERVING:
                continue
            with contextlib.suppress(ServerError, ConnectionLost):
                await self.apply()
                seen = now
