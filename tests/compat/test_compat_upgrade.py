"""The last release is upgraded node by node under writers, and every release after a stop of all nodes."""

import shutil
from contextlib import nullcontext
from functools import partial

import pytest
import trio

from tests.compat.compat_releases import running_release
from tests.support.cluster.commands import run
from tests.support.cluster.comparing import assert_identical
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.cluster.writing import assert_nothing_lost, writers_running
from tests.support.held_alters import HAS_TWO_PHASES
from tests.support.mariadb import scratch_directory
from tests.support.releases import RELEASED, version_of
from tests.support.waiting import until
from wolfscale import __version__
from wolfscale.api.client import fetch_diagnosis
from wolfscale.api.dashboard_models import Severity
from wolfscale.app.admin import admin_connection_info
from wolfscale.demo.accounts import DATABASE
from wolfscale.demo.cluster import DemoCluster
from wolfscale.demo.comparison import compare_servers, judge, written_keys
from wolfscale.demo.conditions import level, serving
from wolfscale.demo.plan import ClusterPlan
from wolfscale.demo.writers import CREATE_TABLE, Writers, connect

pytestmark = pytest.mark.compat

BESIDE_THIS_CODE = RELEASED[-1:]
"""Only the last release may run in one cluster with this code."""

BEFORE_THE_STOP = (
    "CREATE TABLE steps (id INT PRIMARY KEY)",
    "CREATE TABLE large (id INT PRIMARY KEY)",
    "ALTER TABLE large ADD content BLOB",
    "CREATE USER veteran@'%' IDENTIFIED BY 'from before'",
    "GRANT SELECT ON demo.large TO veteran@'%'",
)
LARGE = "INSERT INTO large SELECT seq, REPEAT(MD5(seq), 1900) FROM seq_1_to_100"
"""These 6 MB take several fragments, some of which a release compresses if it can."""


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


def count_large_rows(port):
    with connect(port, user="veteran", password="from before") as client, client.cursor() as cursor:
        cursor.execute("SELECT COUNT(*) FROM large WHERE content = REPEAT(MD5(id), 1900)")
        return cursor.fetchone()[0]


def check_diagnostics(port, cluster):
    """Check that an upgraded node lists the sessions, and reaches the servers, of nodes of both versions."""
    with connect(port) as client, client.cursor() as cursor:
        servers = set()
        for number in cluster.numbers:
            with connect(cluster.node(number).mysql_port) as other:
                other.ping(reconnect=False)
                cursor.execute("SHOW WOLFSCALE SESSIONS")
                assert (str(other.thread_id()), f"node-{number}") in {(row[0], row[11]) for row in cursor}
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
@pytest.mark.parametrize("commit", BESIDE_THIS_CODE)
async def test_rolling_upgrade_loses_nothing_and_copies_nothing(commit, leader_first):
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
        with running_release(commit):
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
                await trio.to_thread.run_sync(check_diagnostics, cluster.node(number).mysql_port, cluster)
                is_mixed = number != order[-1]
                await wait_warning(cluster, number, is_mixed and version_of(commit) != __version__)
                if HAS_TWO_PHASES:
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
@pytest.mark.parametrize("commit", BESIDE_THIS_CODE)
async def test_clone_between_versions_is_complete(commit, old, monkeypatch):
    directory = scratch_directory("ws-upgrade-")
    plan = ClusterPlan.with_free_ports(directory / "cluster", nodes=2)
    cluster = DemoCluster(plan, access=admin_connection_info)
    launch = cluster.launch

    def launch_its_version(number, **options):
        with running_release(commit) if number == old else nullcontext():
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


@pytest.mark.parametrize("is_killed", [False, True], ids=["stopped", "killed"])
@pytest.mark.parametrize("commit", RELEASED)
async def test_data_of_every_release_opens_without_a_clone(commit, is_killed):
    cluster = ClusterUnderTest()
    try:
        with running_release(commit) as released:
            # A forked node would run the code of this process.
            released.setattr(cluster, "start_process", partial(DemoCluster.start_process, cluster))
            await cluster.start()
        leader = await cluster.wait_writable()
        await run(cluster, leader, BEFORE_THE_STOP)
        async with writers_running(cluster) as earlier:
            # A member that is killed before it has checkpointed its DDL is rightly in doubt.
            past_ddl = (await cluster.status_of(leader)).log.commit_index
            for number in cluster.numbers:
                await cluster.wait_checkpointed(number, past_ddl)
            # A kill finds one replica behind, so that the new code must apply the release's fragments.
            with await cluster.admin(cluster.followers(leader)[0]) as holder:
                await trio.to_thread.run_sync(holder.query, "LOCK TABLES demo.large READ")
                await run(cluster, leader, [LARGE])
                await earlier.wait_acknowledged()
                if is_killed:
                    cluster.kill_together(cluster.numbers)
            if not is_killed:
                await cluster.terminate_together(cluster.numbers)

        for number in cluster.numbers:
            cluster.plant(number)
            cluster.launch(number)
        await assert_nothing_lost(cluster, earlier)
        async with writers_running(cluster) as later:
            for number in cluster.numbers:
                port = cluster.node(number).mysql_port
                assert await trio.to_thread.run_sync(count_large_rows, port) == 100
                await trio.to_thread.run_sync(write_and_read, port, number)
                await trio.to_thread.run_sync(alter, port, number)
        await assert_nothing_lost(cluster, later)
        await assert_identical(cluster)
        for number in cluster.numbers:
            diagnosis = await fetch_diagnosis(cluster.node(number).endpoint)
            assert [each.what for each in diagnosis.findings if each.severity is Severity.ERROR] == []
            assert cluster.keeps_its_data(number), cluster.doubts(number)
    finally:
        await cluster.stop()
    cluster.remove_files()
