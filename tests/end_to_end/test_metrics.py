"""What the nodes of a cluster show of themselves while writers run and the leader is killed."""

from functools import partial

import pytest
import trio
from prometheus_client.openmetrics import parser as openmetrics

from tests.support.cluster.clients import Client
from tests.support.cluster.scraping import metrics_text, scrape, wait_scrape
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.cluster.writing import writers_running
from tests.support.waiting import TIMEOUT, until
from wolfscale.api.client import ask
from wolfscale.api.dashboard_models import DashboardData
from wolfscale.cluster.metrics import backups, imports
from wolfscale.cluster.metrics.metric import Kind, Metric
from wolfscale.cluster.metrics.process import CERTIFICATE_END
from wolfscale.cluster.metrics.table import METRICS
from wolfscale.demo.cluster import Part

pytestmark = pytest.mark.cluster

SHOWN = tuple(each for each in METRICS if each not in (CERTIFICATE_END, *backups.METRICS, *imports.METRICS))
"""This cluster makes its own certificates, which never expire, and has neither backups nor an import."""
OPENMETRICS = "application/openmetrics-text; version=1.0.0"
READS = 50


def _first_name(metric: Metric) -> str:
    suffix = "_count" if metric.kind is Kind.HISTOGRAM else ""
    return (metric.shown_name + suffix).removeprefix("wolfscale_")


async def dashboard(cluster: ClusterUnderTest, number: int) -> DashboardData:
    response = await ask(cluster.node(number).endpoint, "/dashboard/data", timeout_seconds=TIMEOUT)
    assert response.status == 200
    return DashboardData.model_validate(response.body)


async def test_all_metrics_are_there_and_well_formed(cluster: ClusterUnderTest) -> None:
    await cluster.wait_level()
    missing = SHOWN
    with trio.fail_after(TIMEOUT):
        # Some count requests, and some are the leader's, which may change.
        while missing:
            leader = await cluster.wait_writable()
            found = {key.partition("{")[0] for key in await scrape(cluster, leader)}
            missing = tuple(metric for metric in SHOWN if _first_name(metric) not in found)
    families = list(
        openmetrics.text_string_to_metric_families(  # type: ignore[no-untyped-call]
            await metrics_text(cluster, leader, OPENMETRICS)
        )
    )
    assert {family.name for family in families} == {metric.name for metric in SHOWN}


async def test_counters_move_with_writes_and_reads(cluster: ClusterUnderTest) -> None:
    leader = await cluster.wait_writable()
    follower = cluster.followers(leader)[0]
    before = {number: await scrape(cluster, number) for number in cluster.numbers}
    async with writers_running(cluster) as writers:
        acknowledged = len(writers.record.acknowledged)
        connection = await trio.to_thread.run_sync(lambda: cluster.clients.connect(follower))
        await trio.to_thread.run_sync(_read, connection)
        at_leader = await wait_scrape(
            cluster,
            leader,
            "capture_groups_total",
            before[leader]["capture_groups_total"] + acknowledged,
        )
        at_follower = await wait_scrape(
            cluster, follower, "feed_groups_total", before[follower]["feed_groups_total"] + acknowledged
        )
        key = "proxy_statements_total{target=local}"
        await wait_scrape(cluster, follower, key, before[follower][key] + READS)

    for name in (
        "capture_bytes_total",
        "capture_acknowledgements_total",
        "capture_ack_seconds_count",
        "raft_commit_seconds_count",
        "raft_proposed_bytes_total",
        "wal_appended_bytes_total",
        "wal_fsync_seconds_count",
        "raft_commit_index",
        "mariadb_committed_sequence",
    ):
        assert at_leader[name] > before[leader][name], name
    assert at_leader["capture_ack_seconds_bucket{le=+Inf}"] == at_leader["capture_ack_seconds_count"]
    assert 0 < at_leader["raft_commit_seconds_sum"] < TIMEOUT * at_leader["raft_commit_seconds_count"]
    for name in ("wal_fsync_seconds_count", "feed_bytes_total", "mariadb_applied_sequence"):
        assert at_follower[name] > before[follower][name], name
    assert at_follower["raft_commit_seconds_count"] == before[follower]["raft_commit_seconds_count"]
    assert (at_leader["mariadb_writable"], at_follower["mariadb_writable"]) == (1.0, 0.0)
    assert at_leader["mariadb_state{wolfscale_mariadb_state=primary}"] == 1.0
    assert at_follower["mariadb_state{wolfscale_mariadb_state=replica}"] == 1.0
    assert at_leader["peers_connected"] == len(cluster.numbers) - 1
    assert at_leader["raft_spare_voters"] == 1.0
    assert at_leader["raft_spare_leaders"] == at_follower["raft_spare_leaders"] == 2.0
    name = f"node-{follower}"
    assert at_leader[f"peer_match_index{{peer={name}}}"] > before[leader][f"peer_match_index{{peer={name}}}"]


def _read(connection: Client) -> None:
    with connection, connection.cursor() as cursor:
        for _ in range(READS):
            cursor.execute("SELECT COUNT(*) FROM totals")


async def test_killed_leader_shows_in_counters_events_and_findings(cluster: ClusterUnderTest) -> None:
    async with writers_running(cluster) as writers:
        old = await cluster.wait_writable()
        before = {number: await scrape(cluster, number) for number in cluster.followers(old)}
        cluster.kill(old, Part.BOTH)
        new = await cluster.wait_successor(old)
        await writers.wait_acknowledged()
        after = {number: await scrape(cluster, number) for number in cluster.followers(old)}
        seen = await dashboard(cluster, new)
        cluster.launch(old)
        await cluster.wait_serving()
        await writers.wait_acknowledged()
        returned = await scrape(cluster, old)

    for number, counted in after.items():
        assert counted["raft_leader_changes_total"] > before[number]["raft_leader_changes_total"]
        assert counted["raft_term"] > before[number]["raft_term"]
        assert counted["raft_spare_voters"] == 0.0
        assert counted[f"peer_connected{{peer=node-{old}}}"] == 0.0
    for name in ("raft_elections_total", "raft_elections_won_total", "promotions_total"):
        assert after[new][name] > before[new][name], name
    whats = [finding.what for finding in seen.findings]
    assert any(what.startswith(f"node-{old} (") and "not been heard from" in what for what in whats), whats
    assert any("if another voter failed" in what for what in whats), whats
    assert {"leader", "promotion", "member"} <= {event.kind for event in seen.events}
    times = [event.time for event in seen.events]
    assert times == sorted(times, reverse=True)
    assert returned["recoveries_total"] >= 1.0
    assert returned["process_uptime_seconds"] < TIMEOUT


async def test_history_shows_commits_and_their_latency_on_every_node(cluster: ClusterUnderTest) -> None:
    async with writers_running(cluster, count=len(cluster.numbers)):
        for number in cluster.numbers:
            data = await until(partial(_dashboard_with_commits, cluster, number))
            lengths = {len(values) for _, values in data.history.series}
            assert len(lengths) == 1
            assert data.node == f"node-{number}"


async def _dashboard_with_commits(cluster: ClusterUnderTest, number: int) -> DashboardData | None:
    data = await dashboard(cluster, number)
    series = data.history.series
    # A node that has just come back shows the others' commits before its proxy has reported.
    has_statements = data.statements.leader + data.statements.local > 0
    has_commits = any(series.commits_per_second[-3:]) and any(series.commit_p99_ms[-3:])
    return data if has_statements and has_commits else None
