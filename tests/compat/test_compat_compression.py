"""A member of 0.5.0 gets no compressed fragments, and stops at those that were written without it."""

import os
import shutil
import sys

import pytest
import trio

from tests.support.cluster.backups import backing_up, planned
from tests.support.cluster.commands import config_of, wolfscale
from tests.support.cluster.large_groups import compresses_large_group
from tests.support.mariadb import scratch_directory
from tests.support.releases import source_of
from tests.support.waiting import until
from wolfscale.cli.common.exits import Exit
from wolfscale.demo.cluster import DemoCluster, Part
from wolfscale.demo.comparison import compare_servers
from wolfscale.demo.conditions import level, serving
from wolfscale.demo.plan import ClusterPlan

pytestmark = pytest.mark.compat

WITHOUT_COMPRESSION = "62087bac"


async def test_downgraded_member_stops_at_a_compressed_fragment_and_joins_when_emptied(monkeypatch):
    directory = scratch_directory("ws-downgrade-")
    cluster = DemoCluster(ClusterPlan.with_free_ports(directory / "cluster"))

    def launch_released():
        with monkeypatch.context() as released:
            released.setenv("PYTHONPATH", str(source_of(WITHOUT_COMPRESSION)))
            cluster.launch(old)

    async def compresses():
        return await compresses_large_group(cluster, leader)

    async def assert_equal():
        await cluster.wait_for(level(*cluster.numbers), "all nodes to be level")
        assert (await compare_servers(cluster, cluster.numbers)).differences == ()

    try:
        await cluster.start()
        leader = await cluster.wait_writable()
        old = max(set(cluster.numbers) - {leader})
        await until(compresses)
        await assert_equal()

        cluster.pause(old, Part.MARIADB)
        await until(compresses)
        cluster.kill(old)
        launch_released()
        await until(lambda: not cluster.is_running(old))
        assert cluster.exit_code(old)
        assert "a newer WolfScale wrote it" in cluster.node(old).log_path.read_text()
        cluster.kill(old)  # From here on, the cluster expects it to be down.
        assert not await compresses()

        cluster.launch(old)
        await assert_equal()

        await cluster.terminate(old)
        cluster.wipe(old)
        launch_released()
        await cluster.wait_for(serving(*cluster.numbers), "all nodes to serve")
        assert not await compresses()
        await assert_equal()
    finally:
        await cluster.stop()
    shutil.rmtree(directory)


async def test_store_with_a_compressed_transaction_is_restored_by_the_release(tmp_path):
    store = tmp_path / "store"
    store.mkdir()

    async def is_uploaded():
        return (await wolfscale("archive", "find", str(store), "create table demo.later"))[0] == Exit.OK

    async with planned(1, backing_up(str(store))) as cluster:
        await cluster.start()
        await until(lambda: list(store.glob("*/manifests/*.json")))
        assert await compresses_large_group(cluster, 1)
        checksum = await cluster.query(1, "CHECKSUM TABLE demo.large")
        await cluster.query(1, "CREATE TABLE demo.later (id INT KEY)")
        await until(is_uploaded, every=1)
    async with planned(1, {}) as restored:
        await trio.run_process(
            [sys.executable, "-m", "wolfscale", "restore", store, *config_of(restored, 1)],
            env={**os.environ, "PYTHONPATH": str(source_of(WITHOUT_COMPRESSION))},
        )
        await restored.start()
        assert await restored.query(1, "CHECKSUM TABLE demo.large") == checksum
