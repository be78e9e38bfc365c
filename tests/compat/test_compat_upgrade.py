"""A cluster of a released version is upgraded node by node while clients write through all of them."""

import shutil
import sys

import pytest
import trio

from tests.support.held_alters import HAS_TWO_PHASES
from tests.support.mariadb import scratch_directory
from tests.support.releases import RELEASED, source_of, version_of
from tests.support.waiting import until
from wolfscale import __version__
from wolfscale.api.client import fetch_diagnosis
from wolfscale.app.admin import admin_connection_info
from wolfscale.demo.accounts import DATABASE
from wolfscale.demo.cluster import DemoCluster
from wolfscale.demo.comparison import compare_servers, judge, written_keys
from wolfscale.demo.conditions import level, serving
from wolfscale.demo.plan import ClusterPlan
from wolfscale.demo.writers import CREATE_TABLE, Writers, connect

pytestmark = pytest.mark.compat

WITHOUT_TWO_PHASES = ("7ecdba3", "44db14c", "71020c6f", "c7305a32")
"""While a member runs one of these releases, no ALTER may be logged in two phases."""


def write_and_read(port, number):
    with connect(port) as client, client.cursor() as cursor:
        cursor.execute("INSERT INTO steps VALUES (%s)", (number,))
        cursor.execute("SELECT MAX(id) FROM steps")
        assert cursor.fetchone() == (number,)


def alter(port, number):
    with connect(port) as client, client.cursor() as cursor:
        cursor.execute(f"ALTER TABLE steps ADD INDEX plain_{number} (id)")
        cursor.execute("SET binlog_alter_two_phase = ON")
        cursor.execute(f"ALTER TABLE steps ADD INDEX phased_{number} (id)")


def check_diagnostics(port, cluster, commit):
    """Check that an upgraded node lists the sessions, and reaches the servers, of nodes of any release."""
    with connect(port) as client, client.cursor() as cursor:
        servers = set()
        for number in cluster.numbers:
            with connect(cluster.node(number).mysql_port) as other:
                other.ping(reconnect=False)
                cursor.execute("SHOW WOLFSCALE SESSIONS")
                if (str(other.thread_id()), f"node-{number}") not in {(row[0], row[11]) for row in cursor}:
                    assert commit == "7ecdba3", "only the first release cannot report its sessions"
                    assert f"node-{number}" in client.show_warnings()[0][2]
            cursor.execute(f"SELECT /* wolfscale_node = node-{number} */ @@socket")
            servers.add(cursor.fetchone())
        assert len(servers) == len(cluster.numbers)


async def warns_of_versions(cluster, number):
    diagnosis = await fetch_diagnosis(cluster.node(number).endpoint)
    assert diagnosis.status.differing_settings == ()
    return any("different versions of WolfScale" in finding.what for finding in diagnosis.findings)


async def wait_warning(cluster, number, is_wanted):
    async def is_as_wanted():
        return await warns_of_versions(cluster, number) == is_wanted

    await until(is_as_wanted, f"the warning about versions to {'come' if is_wanted else 'go'}", every=0.1)


@pytest.mark.parametrize("leader_first", [True, False], ids=["leader first", "leader last"])
@pytest.mark.parametrize("commit", RELEASED)
async def test_rolling_upgrade_loses_nothing_and_copies_nothing(commit, leader_first, monkeypatch):
    directory = scratch_directory("ws-upgrade-")
    cluster = DemoCluster(ClusterPlan.with_free_ports(directory / "cluster"), access=admin_connection_info)
    steps = iter(range(1, 100))

    async def try_every_node():
        await cluster.wait_for(serving(*cluster.numbers), "all nodes to serve")
        await cluster.wait_writable()
        for port in ports:
            await trio.to_thread.run_sync(write_and_read, port, next(steps))
        assert await writers.wait_acknowledged(100)

    async def logs_two_phases():
        leader = await cluster.wait_writable()
        return await cluster.query(leader, "SELECT @@GLOBAL.binlog_alter_two_phase") == ((1,),)

    try:
        with monkeypatch.context() as released:
            released.setenv("PYTHONPATH", str(source_of(commit)))
            asked = [sys.executable, "-c", "import wolfscale; print(wolfscale.__file__)"]
            assert (await trio.run_process(asked, capture_stdout=True)).stdout.startswith(
                bytes(source_of(commit))
            )
            await cluster.start()
        await cluster.on_writable(
            [f"USE {DATABASE}", CREATE_TABLE, "CREATE TABLE steps (id INT PRIMARY KEY)"]
        )
        leader = await cluster.wait_writable()
        ports = [cluster.node(number).mysql_port for number in cluster.numbers]
        logged = {number: cluster.node(number).log_path.stat().st_size for number in cluster.numbers}
        writers = Writers(ports)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(writers.run)
            order = sorted(cluster.numbers, key=lambda number: (number == leader) != leader_first)
            for number in order:
                assert await cluster.terminate(number) == 0
                cluster.launch(number)
                await try_every_node()
                await trio.to_thread.run_sync(
                    check_diagnostics, cluster.node(number).mysql_port, cluster, commit
                )
                is_mixed = number != order[-1]
                await wait_warning(cluster, number, is_mixed and version_of(commit) != __version__)
                if is_mixed and commit in WITHOUT_TWO_PHASES:
                    assert not await logs_two_phases()
                elif HAS_TWO_PHASES:
                    await until(logs_two_phases)
                else:
                    assert not await logs_two_phases()
                await trio.to_thread.run_sync(alter, cluster.node(number).mysql_port, number)
            writers.stop()
        await cluster.wait_for(level(*cluster.numbers), "all nodes to be level")
        assert (await compare_servers(cluster, cluster.numbers)).differences == ()
        assert judge(writers.record, await written_keys(cluster, leader, DATABASE)) == []
        for number, since in logged.items():
            assert b"clone" not in cluster.node(number).log_path.read_bytes()[since:]
    finally:
        await cluster.stop()
    shutil.rmtree(directory)


@pytest.mark.parametrize("old", [1, 2], ids=["released donor", "released recipient"])
@pytest.mark.parametrize("commit", RELEASED)
async def test_clone_between_versions_is_complete(commit, old, monkeypatch):
    directory = scratch_directory("ws-upgrade-")
    plan = ClusterPlan.with_free_ports(directory / "cluster", nodes=2)
    cluster = DemoCluster(plan, access=admin_connection_info)
    launch, source = cluster.launch, source_of(commit)

    def launch_its_version(number, **options):
        with monkeypatch.context() as released:
            if number == old:
                released.setenv("PYTHONPATH", str(source))
            launch(number, **options)

    monkeypatch.setattr(cluster, "launch", launch_its_version)
    try:
        await cluster.start()
        await cluster.wait_for(level(*cluster.numbers), "all nodes to be level")
        assert (await compare_servers(cluster, cluster.numbers)).differences == ()
        assert await warns_of_versions(cluster, 3 - old) == (version_of(commit) != __version__)
        assert "a clone for a peer failed" not in cluster.node(1).log_path.read_text()
    finally:
        await cluster.stop()
    shutil.rmtree(directory)
