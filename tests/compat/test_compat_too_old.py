"""A real member of a release before 0.7.0 is refused, and status says what to do."""

import shutil
import sys
from contextlib import asynccontextmanager

import pytest
import trio

from tests.compat.compat_releases import running_release
from tests.support.cluster.proxy import standalone_proxy
from tests.support.mariadb import scratch_directory
from tests.support.releases import RELEASED
from tests.support.waiting import until
from wolfscale.api.client import ask
from wolfscale.demo.cluster import DemoCluster
from wolfscale.demo.comparison import compare_servers
from wolfscale.demo.conditions import level
from wolfscale.demo.plan import ClusterPlan

pytestmark = pytest.mark.compat

OLDEST_ALLOWED = "6ccd41d6"
TOO_OLD = RELEASED[: RELEASED.index(OLDEST_ALLOWED)]


@asynccontextmanager
async def planned(nodes):
    directory = scratch_directory("ws-too-old-")
    cluster = DemoCluster(ClusterPlan.with_free_ports(directory / "cluster", nodes=nodes))
    try:
        yield cluster
    finally:
        await cluster.stop()
    shutil.rmtree(directory)


async def alerts(cluster, number):
    if await cluster.status(number) is None:
        return "no response"
    response = await ask(cluster.node(number).endpoint, "/dashboard/data")
    return "\n".join(finding["what"] for finding in response.body["findings"])


async def wait_alert(cluster, number, words, *, is_wanted=True):
    async def is_as_wanted():
        return (words in await alerts(cluster, number)) == is_wanted

    await until(is_as_wanted, f"node-{number} to {'show' if is_wanted else 'drop'} {words!r}", every=0.2)


@pytest.mark.parametrize("commit", TOO_OLD)
async def test_member_that_an_upgrade_has_skipped_is_refused_until_it_runs_0_7(commit):
    async with planned(3) as cluster:
        with running_release(commit):
            await cluster.start()
        await cluster.wait_for(level(1, 2, 3), "all nodes to be level")
        assert await cluster.terminate(3) == 0
        cluster.launch(3)
        await wait_alert(cluster, 3, "older than 0.7.0 are refused: node-1 and node-2")
        assert await cluster.terminate(2) == 0
        cluster.launch(2)
        await cluster.wait_writable(other_than=1)
        await cluster.on_writable(["CREATE TABLE demo.later (id INT PRIMARY KEY)"])
        await cluster.wait_for(level(2, 3), "the upgraded nodes to be level")
        await wait_alert(cluster, 2, "older than 0.7.0 are refused: node-1")
        assert await cluster.query(1, "SHOW TABLES FROM demo LIKE 'later'") == ()

        assert await cluster.terminate(1) == 0
        with running_release(OLDEST_ALLOWED):
            cluster.launch(1)
        await cluster.wait_for(level(1, 2, 3), "all nodes to be level")
        await wait_alert(cluster, 2, "are refused", is_wanted=False)
        assert (await compare_servers(cluster, cluster.numbers)).differences == ()


@pytest.mark.parametrize("commit", TOO_OLD)
async def test_old_node_that_joins_is_told_why_it_is_refused(commit):
    async with planned(1) as cluster:
        await cluster.start()
        number = cluster.add_node()
        with running_release(commit):
            cluster.launch(number)
        await wait_alert(cluster, 1, "older than 0.7.0 are refused: node-2")
        if commit != RELEASED[0]:  # which logs no reason that it is given
            await until(lambda: "upgrade all members to 0.7.0 first" in cluster.node(2).log_path.read_text())
        await cluster.on_writable(["CREATE TABLE demo.later (id INT PRIMARY KEY)"])


async def test_status_names_a_standalone_proxy_of_an_earlier_release_and_no_other():
    async with planned(1) as cluster:
        await cluster.start()
        async with standalone_proxy(cluster):
            assert "are connected from" not in await alerts(cluster, 1)
        [config] = cluster.plan.directory.glob("proxy-*.toml")
        async with trio.open_nursery() as nursery:
            with running_release(OLDEST_ALLOWED):
                await nursery.start(
                    trio.run_process, [sys.executable, "-m", "wolfscale", "proxy", "--config", str(config)]
                )
            await wait_alert(cluster, 1, "0.7.0 or older are connected from 127.0.0.1")
            nursery.cancel_scope.cancel()
        await wait_alert(cluster, 1, "are connected from", is_wanted=False)
