"""These helpers read a node's metrics as Prometheus does."""

import urllib.request
from collections.abc import Mapping

import trio
from prometheus_client.parser import text_string_to_metric_families

from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.waiting import TIMEOUT, until

Scrape = dict[str, float]
"""Values by the sample's name, with the labels in braces where there are any."""


async def metrics_text(cluster: ClusterUnderTest, number: int, accept: str = "text/plain") -> str:
    """Return a node's response to `/metrics` in the given format."""
    request = urllib.request.Request(f"{cluster.node(number).endpoint}/metrics", headers={"Accept": accept})

    def get() -> str:
        with urllib.request.urlopen(request, timeout=TIMEOUT) as response:
            assert response.headers["Content-Type"].startswith(accept.partition(";")[0])
            return str(response.read(), "utf-8")

    return await trio.to_thread.run_sync(get)


async def scrape(cluster: ClusterUnderTest, number: int) -> Scrape:
    """Return the current values of a node's metrics."""
    families = text_string_to_metric_families(await metrics_text(cluster, number))
    return {_key(s.name, s.labels): s.value for family in families for s in family.samples}


def _key(name: str, labels: Mapping[str, str]) -> str:
    shown = ",".join(f"{key}={value}" for key, value in sorted(labels.items()))
    return name.removeprefix("wolfscale_") + (f"{{{shown}}}" if shown else "")


async def wait_scrape(cluster: ClusterUnderTest, number: int, name: str, least: float) -> Scrape:
    """Scrape until a value is reached."""

    async def reached() -> Scrape | None:
        found = await scrape(cluster, number)
        return found if found.get(name, 0.0) >= least else None

    return await until(reached, f"{name} of node-{number} to reach {least}")
