"""What release 0.4.0 has uploaded to a store is restored, also a backup from the middle of an ALTER."""

import shutil

import pymysql
import pytest
import trio

from tests.support.cluster.backups import backing_up, planned
from tests.support.cluster.commands import config_of, run, wolfscale
from tests.support.held_alters import PROCESSES
from tests.support.mariadb import scratch_directory
from tests.support.releases import source_of
from tests.support.waiting import until
from wolfscale.app.admin import admin_connection_info
from wolfscale.cli.common.exits import Exit
from wolfscale.demo.cluster import DemoCluster
from wolfscale.demo.plan import ClusterPlan

pytestmark = pytest.mark.compat

SCHEMA = (
    "USE demo",
    "CREATE TABLE buyers (id INT PRIMARY KEY) SELECT 1 AS id",
    "CREATE TABLE orders (id INT PRIMARY KEY, n INT) SELECT seq AS id, 1 AS n FROM seq_1_to_60000",
)
KEY = "ALTER TABLE demo.orders ADD CONSTRAINT its_user FOREIGN KEY (n) REFERENCES buyers (id)"
ENDLESS = "ADD h CHAR(128) AS (SHA2(REPEAT(n, 1000000), 512)) PERSISTENT"


async def test_store_of_an_earlier_release_is_restored_past_an_alter_that_its_backup_met(
    tmp_path, monkeypatch
):
    directory, store = scratch_directory("ws-store-"), tmp_path / "store"
    plan = ClusterPlan.with_free_ports(directory / "cluster", nodes=1, settings=backing_up(str(store)))
    cluster = DemoCluster(plan, access=admin_connection_info)

    async def alter():
        with pytest.raises(pymysql.OperationalError):
            await cluster.run_on(1, [f"{KEY}, {ENDLESS}"])

    try:
        with monkeypatch.context() as released:
            released.setenv("PYTHONPATH", str(source_of("e0a6d8be")))
            await cluster.start()
        await cluster.run_on(1, SCHEMA)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(alter)
            [(altering,)] = await until(lambda: cluster.query(1, f"{PROCESSES} state = 'copy to tmp table'"))
            store.mkdir()
            await until(lambda: list(store.glob("*/manifests/*.json")))
            await cluster.query(1, f"KILL QUERY {altering}")
        await cluster.run_on(1, [KEY, "INSERT INTO demo.buyers VALUES (2)"])

        async def is_uploaded():
            return (await wolfscale("archive", "find", str(store), "insert into demo.buyers"))[0] == Exit.OK

        await until(is_uploaded, every=1)
    finally:
        await cluster.stop()
    shutil.rmtree(directory)
    assert (await wolfscale("backup", "verify", str(store)))[0] == Exit.OK
    async with planned(1, {}) as restored:
        code, told, words = await wolfscale("restore", str(store), *config_of(restored, 1))
        assert (code, b"0.4.0 recorded no time zone" in told) == (Exit.OK, True), words
        await restored.start()
        buyers, [(_, orders)] = await run(restored, 1, ["SELECT id FROM buyers", "SHOW CREATE TABLE orders"])
        assert (buyers, "its_user" in orders) == (((1,), (2,)), True)
