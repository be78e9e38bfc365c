"""An operator changes a cluster's secret by the manual's two steps, one machine at a time."""

import secrets

from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.waiting import until
from wolfscale.api.client import fetch_diagnosis


class SecretChange:
    """Each step rewrites one node's configuration, and the caller restarts that node."""

    def __init__(self, cluster: ClusterUnderTest) -> None:
        self._cluster = cluster
        self.path = cluster.plan.directory / "next-secret"
        self.path.touch(mode=0o600)
        self.path.write_text(secrets.token_hex(32) + "\n")

    def give_both(self, number: int) -> None:
        self._configure(number, previous_secret_file=str(self._cluster.plan.secret_path))

    def remove_previous(self, number: int) -> None:
        self._configure(number)

    def _configure(self, number: int, **previous: str) -> None:
        keys = dict(self._cluster.node(number).settings.get("cluster", {}))
        keys.pop("previous_secret_file", None)
        self._cluster.configure(number, {"cluster": {**keys, "secret_file": str(self.path), **previous}})

    async def findings(self, number: int) -> list[str]:
        """Return what a node's status says about the change."""
        diagnosis = await fetch_diagnosis(self._cluster.node(number).endpoint)
        return [each.what for each in diagnosis.findings if "secret" in each.what]

    async def wait_finding(self, number: int, text: str) -> None:
        found = []

        async def is_shown() -> bool:
            found[:] = await self.findings(number)
            return any(text in each for each in found)

        await until(is_shown, lambda: f"status says {found}, not {text!r}", every=0.2)
