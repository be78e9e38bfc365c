"""This benchmark compares transactions through followers with local reads and replay, and without both."""

import statistics
import time
from collections import defaultdict
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import partial

import pymysql
import trio

from bench import orm, page, sysbench
from bench.processor_time import seconds_of
from bench.round_trips import ROUND_TRIP_SECONDS, Distance, distant
from bench.scale import Scale
from bench.sysbench import Endpoint
from bench.systems import Systems
from wolfscale.app.admin import admin_connection_info
from wolfscale.demo import ClusterPlan, DemoCluster, running_cluster
from wolfscale.demo.conditions import level

SETTINGS = {"off": {"proxy": {"local_transaction_reads": False, "transaction_replay": False}}, "on": {}}
LEADER, FOLLOWERS = 1, (2, 3)
"""The node that bootstraps a cluster is its first leader."""
CLIENTS, ORM_CLIENTS = 16, 2
OTHER_DATABASE = "other"
READ_COMMITTED = "READ COMMITTED"

Figures = dict[tuple[str, str], float]
"""These are the figures of one turn, by the label of their row and their format specification."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Scenario:
    """A scenario gives the ORM's isolation level, and where and how often other clients commit."""

    database: str
    commit_rate: int
    level: str | None = None

    def __str__(self) -> str:
        tables = "other" if self.database == OTHER_DATABASE else "the same"
        return f"{self.commit_rate} commits/s on {tables} tables{f', {self.level}' if self.level else ''}"


SCENARIOS = (
    Scenario(database=OTHER_DATABASE, commit_rate=200),
    Scenario(database=sysbench.DATABASE, commit_rate=30),
    Scenario(database=sysbench.DATABASE, commit_rate=30, level=READ_COMMITTED),
)


def _through(cluster: DemoCluster, *numbers: int) -> Endpoint:
    return Endpoint(f"nodes {numbers}", tuple(cluster.node(number).mysql_port for number in numbers))


def _counter(connection: pymysql.Connection, sql: str) -> int:
    with connection, connection.cursor() as cursor:
        cursor.execute(sql)
        [(_, value)] = cursor.fetchall()
    return int(value)


def _local_reads(cluster: DemoCluster) -> int:
    sql = "SHOW WOLFSCALE STATUS LIKE 'Wolfscale_local_transaction_reads'"
    return sum(_counter(_through(cluster, number).connect(), sql) for number in FOLLOWERS)


def _leader_status(cluster: DemoCluster, name: str) -> int:
    socket, user, password = cluster.access(cluster.node(LEADER).data_dir)
    connection = pymysql.connect(unix_socket=socket, user=user, password=password, ssl_disabled=True)
    return _counter(connection, f"SHOW GLOBAL STATUS LIKE '{name}'")


def orm_beside_writers(scenario: Scenario, cluster: DemoCluster, seconds: int) -> Figures:
    """Count where the ORM's reads run, by the proxies' counter and by that of the leader's MariaDB."""

    def counters() -> tuple[float, ...]:
        on_leader = (_leader_status(cluster, name) for name in ("Com_select", "Binlog_commits"))
        return _local_reads(cluster), *on_leader, time.monotonic()

    with (
        sysbench.paced_updates(
            _through(cluster, *cluster.numbers),
            scenario.database,
            tables=orm.TABLES,
            rate=scenario.commit_rate,
        ),
        orm.clients(_through(cluster, *FOLLOWERS), ORM_CLIENTS, scenario.level) as engines,
    ):
        before = counters()
        count = orm.run(engines, seconds)
        local, selects, commits, elapsed = (new - old for old, new in zip(before, counters(), strict=True))
    return {
        (f"**ORM beside {scenario}**: SELECTs that run on a follower", ".0%"): local / (count * orm.READS),
        ("… the leader's `Com_select` for one transaction, with the proxy's own", ".1f"): selects / count,
        ("… transactions/s", ",.0f"): count / elapsed,
        ("… commits/s that the writers reached", ",.0f"): commits / elapsed,
    }


def oltp(script: str, cluster: DemoCluster, seconds: int) -> Figures:
    """Measure a script of sysbench through the followers, with its cost to the leader."""
    leader = cluster.process_ids(LEADER)
    before = seconds_of(leader)
    result = sysbench.run(_through(cluster, *FOLLOWERS), script=script, clients=CLIENTS, seconds=seconds)
    cost_ms = 1000 * (seconds_of(leader) - before) / result.transactions
    return {
        (f"**`{script}`**, transactions/s", ",.0f"): result.rate,
        ("… processor time of the leader's machine for one transaction, ms", ".2f"): cost_ms,
    }


def round_trips(isolation: str | None, endpoint: Endpoint, distance: Distance, tries: int) -> Figures:
    """Count the round trips between nodes that the ORM's transaction waits for, with its COMMIT."""
    with orm.clients(endpoint, 1, isolation) as [engine]:
        near = orm.fewest_seconds(engine, tries)
        distance.round_trip_seconds = ROUND_TRIP_SECONDS
        far = orm.fewest_seconds(engine, tries)
        distance.round_trip_seconds = 0.0
    label = f"… at {isolation}" if isolation else "**Round trips** for the ORM's transaction, without writers"
    return {(label, ".1f"): max(0.0, far - near) / ROUND_TRIP_SECONDS}


WORK: tuple[Callable[[DemoCluster, int], Figures], ...] = (
    *(partial(orm_beside_writers, scenario) for scenario in SCENARIOS),
    partial(oltp, "oltp_read_only"),
    partial(oltp, "oltp_read_write"),
)


async def _settle(cluster: DemoCluster) -> None:
    await cluster.wait_for(level(*cluster.numbers), "all nodes to be level")
    if await cluster.wait_writable() != LEADER:
        raise RuntimeError("the leader has changed during the benchmark; repeat it on an idle machine")


@asynccontextmanager
async def _filled(plan: ClusterPlan, *databases: str) -> AsyncIterator[DemoCluster]:
    async with running_cluster(plan, access=admin_connection_info) as cluster:
        for database in databases:
            await cluster.on_writable([f"CREATE DATABASE IF NOT EXISTS {database}"])
            await trio.to_thread.run_sync(sysbench.prepare, _through(cluster, LEADER), database)
        await _settle(cluster)
        yield cluster
        # Nothing needs the data again, and a clean shutdown takes seconds.
        for number in cluster.numbers:
            cluster.kill(number)


async def _take_turns(turns: list[tuple[DemoCluster, Callable[[], Figures]]], rounds: int) -> list[list[str]]:
    """Run the work without and with the features in each round, and return the table's rows."""
    found: dict[tuple[str, str], dict[str, list[float]]] = defaultdict(lambda: defaultdict(list))
    for _ in range(rounds):
        for name, (cluster, work) in zip(SETTINGS, turns, strict=True):
            for (label, form), figure in (await trio.to_thread.run_sync(work)).items():
                found[label, form][name].append(figure)
                print(f"{label}, {name}: {figure:{form}}", flush=True)
            await _settle(cluster)
    return [[label, *_cells(sides["off"], sides["on"], form)] for (label, form), sides in found.items()]


def _cells(off: list[float], on: list[float], form: str) -> list[str]:
    if all(off):
        return page.compared([off, on], form)
    return [format(statistics.median(figures), form) for figures in (off, on)]


async def measure(systems: Systems, scale: Scale) -> page.Values:
    """Measure all work on a cluster for each setting, then the round trips on one with delayed links."""
    await systems.stop()

    def plan(name: str) -> ClusterPlan:
        return ClusterPlan.with_free_ports(systems.directory / f"keys-{name}", settings=SETTINGS[name])

    table = []
    databases = (sysbench.DATABASE, OTHER_DATABASE)
    async with _filled(plan("off"), *databases) as off, _filled(plan("on"), *databases) as on:
        for work in WORK:
            turns = [(cluster, partial(work, cluster, scale.seconds)) for cluster in (off, on)]
            table += await _take_turns(turns, scale.rounds)
    # Round trips depend on the client's own proxy alone, so one follower for each setting is enough.
    by_node = dict(zip(FOLLOWERS, SETTINGS.values(), strict=True))
    mixed = ClusterPlan.with_free_ports(systems.directory / "keys-mixed", node_settings=by_node)
    async with distant(mixed) as (relayed, distance), _filled(relayed, sysbench.DATABASE) as cluster:
        for isolation in (None, READ_COMMITTED):
            count = partial(round_trips, isolation, distance=distance, tries=scale.delayed_tries)
            turns = [(cluster, partial(count, _through(cluster, number))) for number in FOLLOWERS]
            table += await _take_turns(turns, scale.rounds)
    return {
        "rows": page.rows(table),
        "clients": CLIENTS,
        "orm_clients": ORM_CLIENTS,
        "seconds": scale.seconds,
        "delay_ms": 1000 * ROUND_TRIP_SECONDS,
    }
