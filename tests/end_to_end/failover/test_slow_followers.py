"""Both followers apply more slowly than the leader writes, and then the leader dies."""

import threading
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress

import pymysql
import pytest
import trio

from tests.support.cluster.comparing import assert_identical
from tests.support.cluster.slowing import stop_for
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.cluster.writing import assert_nothing_lost, writers_running
from tests.support.waiting import until
from wolfscale.api.client import fetch_diagnosis
from wolfscale.demo.cluster import Part
from wolfscale.demo.conditions import Statuses

pytestmark = pytest.mark.cluster

TABLE = (
    "CREATE OR REPLACE TABLE demo.churned (id INT PRIMARY KEY, n INT, padding CHAR(200))",
    "INSERT INTO demo.churned SELECT seq, 0, SHA2(seq, 512) FROM demo.seq_1_to_2000",
)
STOPPED_SECONDS, RUNNING_SECONDS = 0.45, 0.05


@asynccontextmanager
async def slowed(cluster: ClusterUnderTest, numbers: Sequence[int]) -> AsyncIterator[None]:
    """Give these nodes' servers a tenth of the time."""
    pids = [pid for number in numbers for pid in cluster.mariadb_process_ids(number)]

    async def stop_and_continue() -> None:
        while True:
            await stop_for(pids, STOPPED_SECONDS)
            await trio.sleep(RUNNING_SECONDS)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(stop_and_continue)
        yield
        nursery.cancel_scope.cancel()


@asynccontextmanager
async def churning(cluster: ClusterUnderTest, leader: int) -> AsyncIterator[None]:
    """Change all rows of a table repeatedly, in a session with a lock, until the block or the leader ends."""
    stop = threading.Event()

    def churn() -> None:
        with suppress(pymysql.err.MySQLError), cluster.clients.connect(leader) as connection:
            connection.query("DO GET_LOCK('churn', 0)")
            while not stop.is_set():
                connection.query("UPDATE churned SET n = n + 1")

    await cluster.on_writable(TABLE)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(trio.to_thread.run_sync, churn)
        try:
            yield
        finally:
            stop.set()


async def wait_finding(cluster: ClusterUnderTest, number: int, text: str) -> None:
    found: list[str] = []

    async def is_found() -> bool:
        diagnosis = await fetch_diagnosis(cluster.node(number).endpoint)
        found[:] = [finding.what for finding in diagnosis.findings]
        return any(text in what for what in found)

    await until(is_found, lambda: f"node-{number} does not say {text!r}, only {found}", every=0.2)


async def test_leader_slows_down_until_the_lag_falls_and_its_death_loses_nothing(
    cluster: ClusterUnderTest,
) -> None:
    leader = await cluster.wait_writable()
    followers = cluster.followers(leader)
    lags: list[int] = []

    def lag_has_fallen(statuses: Statuses) -> bool:
        status = statuses[leader]
        if status is None:
            return False
        lags.append(min(one.applied.lag_groups for one in status.members if one.id != status.id))
        return lags[-1] < 0.8 * max(lags)

    async with writers_running(cluster, flat_out=True) as writers:
        async with churning(cluster, leader), slowed(cluster, followers):
            await wait_finding(cluster, followers[0], "flow control delays commits")
            await cluster.wait_for(lag_has_fallen, "the best follower's lag to fall")
            assert (await cluster.status_of(followers[0])).applied.lag_seconds
            await writers.wait_acknowledged(10)
            assert not writers.record.errors
            cluster.kill(leader, Part.BOTH)
        await cluster.wait_successor(leader)
        await writers.wait_acknowledged()
        cluster.launch(leader)
        await cluster.wait_serving()
    await assert_nothing_lost(cluster, writers)
    await cluster.on_writable(["DROP TABLE demo.churned"])
    await cluster.wait_level()
    await assert_identical(cluster)
