"""This helper starts a cluster of two servers and a witness."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from tests.support.cluster.under_test import ClusterUnderTest
from wolfscale.demo.conditions import has_writable, level, serving
from wolfscale.demo.plan import Settings

WITNESS = 3


@asynccontextmanager
async def two_servers_and_a_witness(settings: Settings | None = None) -> AsyncIterator[ClusterUnderTest]:
    """Both serve, the first leads, and the third has its vote."""
    cluster = ClusterUnderTest(settings=settings, node_settings={WITNESS: {"node": {"witness": True}}})
    try:
        cluster.plan.write()
        cluster.launch(1, bootstrap=True)
        await cluster.wait_for(has_writable, "the first node to take writes")
        cluster.launch(2)
        cluster.launch(WITNESS)
        await cluster.wait_for(serving(1, 2), "both servers to serve")
        await cluster.wait_for(
            lambda statuses: (third := statuses[WITNESS]) is not None and third.role.value == "witness",
            "the witness to have its vote",
        )
        await cluster.create_account()
        await cluster.wait_for(level(1, 2), "both servers to be level")
        yield cluster
    finally:
        await cluster.stop()
        cluster.remove_files()
