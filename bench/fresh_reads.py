"""This benchmark compares the level `cluster` with the level `node`, which needs no read leases."""

import itertools
import os
import statistics
import threading
import time
from collections import defaultdict
from collections.abc import AsyncIterator, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, asynccontextmanager, contextmanager, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from unittest.mock import patch

import pymysql
import trio

from bench import outages, page, sysbench
from bench.scale import Scale
from bench.sysbench import Endpoint
from bench.systems import Systems
from bench.throughput import POINT_SELECT, READERS
from tests.support.releases import source_of
from wolfscale.app.admin import admin_connection_info
from wolfscale.demo import ClusterPlan, DemoCluster
from wolfscale.demo.conditions import level as are_level

LEVELS = ("node", "cluster")
WITHOUT_LEASES = "e0a6d8be"
"""This is release 0.4.0. A later leader waits for a lost voter's lease at every level."""
LAPSE_SECONDS = 7.0
"""A node gives its lease up when no client has read at `cluster` for five seconds."""
WARM_UP_SECONDS = 1.0
LIGHT_READS_A_SECOND = 5
OTHER_DATABASE, OTHER_COMMITS_A_SECOND = "other", 200
READ_COMMITTED = str(Path(__file__).with_name("read_committed.lua"))
READ = "SELECT c FROM sbtest1 WHERE id = 1"
PAIRS_A_SECOND = 100
"""A round has so many pairs of a write and a read, or of two reads, for each second of its scale."""


@asynccontextmanager
async def _running(directory: Path) -> AsyncIterator[DemoCluster]:
    # With this default, only the sessions that choose `cluster` make their node hold a lease.
    plan = ClusterPlan.with_free_ports(directory, settings={"proxy": {"consistency": "node"}})
    cluster = DemoCluster(plan, access=admin_connection_info)
    try:
        yield cluster
    finally:
        with trio.CancelScope(shield=True):
            await cluster.stop()


async def _fill(cluster: DemoCluster) -> None:
    await cluster.start()
    for database in (sysbench.DATABASE, OTHER_DATABASE):
        await cluster.on_writable([f"CREATE DATABASE {database}"])
        leader, _, _ = await _endpoints(cluster)
        await trio.to_thread.run_sync(sysbench.prepare, leader, database)


async def _endpoints(cluster: DemoCluster) -> tuple[Endpoint, Endpoint, Endpoint]:
    """Wait until the nodes are level, and return the endpoints of the leader, the followers and all."""
    await cluster.wait_for(are_level(*cluster.numbers), "all nodes to be level")
    leader = cluster.node(await cluster.wait_writable()).mysql_port
    others = tuple(node.mysql_port for node in cluster.plan.nodes if node.mysql_port != leader)
    return Endpoint("leader", (leader,)), Endpoint("followers", others), Endpoint("all", (leader, *others))


@contextmanager
def _sessions(endpoint: Endpoint, level: str) -> Iterator[list[pymysql.Connection]]:
    """Yield a session at a level for each node of an endpoint."""
    with ExitStack() as stack:
        sessions = [stack.enter_context(endpoint.connect(client)) for client in range(len(endpoint.ports))]
        for session in sessions:
            session.query(f"SET wolfscale_consistency = '{level}'")
        yield sessions


@contextmanager
def _light_readers(endpoint: Endpoint, level: str) -> Iterator[None]:
    """Read a little through each node during the block, which at `cluster` keeps its lease."""
    stop = threading.Event()

    def read(session: pymysql.Connection) -> None:
        while not stop.wait(1 / LIGHT_READS_A_SECOND):
            with suppress(pymysql.Error):  # the node may have been killed
                session.query(READ)

    with _sessions(endpoint, level) as sessions, ThreadPoolExecutor(len(sessions)) as pool:
        pool.map(read, sessions)
        try:
            yield
        finally:
            stop.set()


def _stale_reads(nodes: Endpoint, level: str, count: int) -> float:
    """Count the reads that miss a write which another node has just acknowledged."""
    stale = 0
    with _sessions(nodes, level) as sessions:
        for writer, reader in itertools.islice(itertools.cycle(itertools.permutations(sessions, 2)), count):
            mark = time.monotonic_ns()
            writer.query(f"UPDATE sbtest1 SET c = '{mark}' WHERE id = 1")
            stale += not reader.query(f"{READ} AND c = '{mark}'")
    return stale


def _strong_over_plain(followers: Endpoint, level: str, count: int) -> float:
    """Return the median time of a `strong` read, divided by that of a read at a level."""
    medians = []
    for each in ("strong", level):
        with _sessions(followers, each) as (session, _):
            moments = [time.perf_counter()]
            for _ in range(count):
                session.query(READ)
                moments.append(time.perf_counter())
        medians.append(statistics.median(end - start for start, end in itertools.pairwise(moments)))
    return medians[0] / medians[1]


async def _turn(cluster: DemoCluster, level: str, scale: Scale) -> dict[str, float]:
    """Measure everything but the pause at one level, and return the figures by their placeholders."""
    leader, followers, nodes = await _endpoints(cluster)

    def rate(endpoint: Endpoint, script: str, clients: int, *options: str) -> float:
        return sysbench.run(endpoint, *options, script=script, clients=clients, seconds=scale.seconds).rate

    def reads(script: str, *options: str) -> float:
        return rate(followers, script, READERS, f"--consistency={level}", *options)

    def beside_writers() -> float:
        with sysbench.paced_updates(
            nodes, OTHER_DATABASE, tables=sysbench.TABLES, rate=OTHER_COMMITS_A_SECOND
        ):
            return reads(POINT_SELECT)

    works = {
        "stale": partial(_stale_reads, nodes, level, PAIRS_A_SECOND * scale.seconds),
        "selects": partial(reads, POINT_SELECT),
        "strong": partial(_strong_over_plain, followers, level, PAIRS_A_SECOND * scale.seconds),
        "local": partial(reads, READ_COMMITTED, "--local_reads=1"),
        "remote": partial(reads, READ_COMMITTED, "--local_reads=0"),
        "beside_writers": beside_writers,
        "leader_commits": partial(rate, leader, "oltp_insert", 1),
        "follower_commits": partial(rate, followers, "oltp_insert", 1),
        "many_commits": partial(rate, nodes, "oltp_insert", 48),
    }
    figures = {}
    with _light_readers(nodes, level):
        await trio.sleep(WARM_UP_SECONDS)
        for name, work in works.items():
            figures[name] = await trio.to_thread.run_sync(work)
            print(f"{name}, {level}: {figures[name]:.1f}", flush=True)
            if (await _endpoints(cluster))[0] != leader:
                raise RuntimeError(
                    "the leader has changed during the benchmark; repeat it on an idle machine"
                )
    return figures


async def _pause(cluster: DemoCluster, level: str, scale: Scale) -> float:
    """Kill the leader and start it again; return the most seconds without an acknowledged write."""
    _, followers, nodes = await _endpoints(cluster)
    victim = await cluster.wait_writable()
    with _light_readers(nodes, level):
        await trio.sleep(WARM_UP_SECONDS)
        kill, brief = partial(cluster.kill, victim), replace(scale, recovered_seconds=1)
        gap = await trio.to_thread.run_sync(outages.longest_gap, followers, kill, brief)
    print(f"pause, {level}: {gap:.2f}", flush=True)
    cluster.launch(victim)
    await _endpoints(cluster)
    return gap


async def measure(systems: Systems, scale: Scale) -> page.Values:
    """Measure the pause beside a cluster of the release, and then both levels in turns on one cluster."""
    await systems.stop()
    found: dict[str, dict[str, list[float]]] = defaultdict(lambda: {level: [] for level in LEVELS})
    as_release = patch.dict(os.environ, PYTHONPATH=str(source_of(WITHOUT_LEASES)))
    async with _running(systems.directory / "leases") as cluster:
        await _fill(cluster)
        # The pauses come first: after transactions, the older release delays writes for half a second.
        async with _running(systems.directory / "release") as release:
            with as_release:
                await _fill(release)
            for _ in range(scale.rounds):
                found["pause"]["cluster"].append(await _pause(cluster, "cluster", scale))
                with as_release:
                    found["pause"]["node"].append(await _pause(release, "node", scale))
        last = "cluster"
        for number in range(scale.rounds):
            # The order alternates, so that growing tables burden both levels alike.
            for level in LEVELS if number % 2 else reversed(LEVELS):
                if (last, level) == ("cluster", "node"):
                    await trio.sleep(LAPSE_SECONDS)
                last = level
                for name, figure in (await _turn(cluster, level, scale)).items():
                    found[name][level].append(figure)
    sides = {name: list(by_level.values()) for name, by_level in found.items()}
    values: page.Values = {
        "stale": [sum(figures) for figures in sides.pop("stale")],
        "pause": [statistics.median(figures) for figures in sides.pop("pause")],
        "strong": [statistics.median(figures) for figures in sides.pop("strong")],
        "pairs": PAIRS_A_SECOND * scale.seconds * scale.rounds,
        "readers": READERS,
        "light_rate": LIGHT_READS_A_SECOND,
        "commit_rate": OTHER_COMMITS_A_SECOND,
        "rounds": scale.rounds,
        "seconds": scale.seconds,
    }
    rates = {name: " | ".join(page.compared(figures, ",.0f")) for name, figures in sides.items()}
    return values | rates
