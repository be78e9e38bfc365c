"""A follower that lags is left out by a load balancer, and not read from beyond `max_staleness_seconds`."""

import os
import signal
from contextlib import suppress

import pytest
import trio

from tests.support.cluster.health import get, wait_health, wait_left_out
from tests.support.cluster.proxy import rows, standalone_proxy
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.waiting import until
from wolfscale.demo.cluster import Part

pytestmark = pytest.mark.cluster

QUERY = "SELECT COUNT(*) FROM held"


async def test_followers_that_lag_are_left_out_and_not_read_from(cluster: ClusterUnderTest) -> None:
    await cluster.on_writable(["CREATE OR REPLACE TABLE demo.held (id INT PRIMARY KEY)"])
    await cluster.wait_level()
    leader = await cluster.wait_writable()
    first, second = cluster.followers(leader)
    async with standalone_proxy(cluster, max_staleness_seconds=2, consistency='"eventual"') as proxy:
        with (
            await cluster.admin(first) as one,
            await cluster.admin(second) as other,
            proxy.connect() as client,
        ):
            assert rows(client, QUERY) == [(0,)]
            for admin in (one, other):
                admin.query("LOCK TABLES demo.held READ")
            await cluster.on_writable(["INSERT INTO demo.held VALUES (1)"])
            for number in (first, second):
                assert "s behind" in await wait_health(cluster, number, 503)
                assert (await get(cluster, number, "/health?role=member"))[0] == 200
            for asked in cluster.numbers:
                await wait_left_out(cluster, asked, {first, second})
            assert (await get(cluster, first, "/health?role=replica"))[0] == 200
            assert await trio.to_thread.run_sync(rows, client, QUERY) == [(1,)]

            other.query("UNLOCK TABLES")
            await wait_left_out(cluster, first, {first})
            assert (await get(cluster, first, "/health?role=replica"))[0] == 503
    await wait_health(cluster, first, 200)


async def test_node_whose_workers_keep_ending_is_left_out_until_one_runs(cluster: ClusterUnderTest) -> None:
    number, _ = cluster.followers(await cluster.wait_writable())

    async def is_left_out_after_a_kill() -> bool:
        for worker in cluster.process_ids(number, Part.NODE)[1:]:
            with suppress(ProcessLookupError):
                os.kill(worker, signal.SIGKILL)
        status, body = await get(cluster, number, "/health")
        return status == 503 and "no proxy worker runs" in body["reason"]

    await until(is_left_out_after_a_kill, "the node to be left out", every=0.1)
    await wait_health(cluster, number, 200)
    with cluster.clients.connect(number) as client:
        assert rows(client, "SELECT 1") == [(1,)]
