"""This benchmark measures how long one large DELETE holds other commits, and what it costs the nodes."""

import argparse
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import median

import trio

from bench import servers
from bench.processor_time import processes, seconds_of
from bench.sysbench import DATABASE, Endpoint
from bench.systems import leader_and_follower, proxies
from wolfscale.app.admin import admin_connection_info
from wolfscale.demo import ClusterPlan, DemoCluster
from wolfscale.demo.conditions import level
from wolfscale.demo.plan import free_ports

BUFFER_POOL_MB = 512
ROWS_IN_MB = 2050
FILL_ROWS = 50_000
BEAT_SECONDS = 0.02
SETTLE_SECONDS = 3
NOTES = {
    "repetitive": "CONCAT(SHA2(seq, 512), REPEAT(MD5(seq), 11))",
    "hexadecimal": "HEX(RANDOM_BYTES(240))",
    "random": "RANDOM_BYTES(480)",
}
"""These expressions fill the rows. LZ4 shrinks only the first kind."""


def _fill(endpoint: Endpoint, megabytes: int, note: str) -> None:
    endpoint.execute(
        "CREATE OR REPLACE TABLE old (id INT PRIMARY KEY, note VARBINARY(500))",
        "CREATE OR REPLACE TABLE beats (id SERIAL)",
    )
    rows = megabytes * ROWS_IN_MB
    for done in range(0, rows, FILL_ROWS):
        endpoint.execute(
            f"INSERT INTO old SELECT seq, {note} FROM seq_{done + 1}_to_{min(rows, done + FILL_ROWS)}"
        )


def _longest_commit(endpoint: Endpoint, before_commit: Callable[[], None] = lambda: None) -> float:
    """Return the seconds of the slowest small commit beside the commit of the DELETE."""
    time.sleep(SETTLE_SECONDS)
    with endpoint.connect() as large, endpoint.connect() as small, ThreadPoolExecutor() as threads:
        large.begin()
        large.query("DELETE FROM old")
        before_commit()
        commit, longest = threads.submit(large.commit), 0.0
        while not longest or not commit.done():
            began = time.perf_counter()
            small.query("INSERT INTO beats VALUES ()")
            longest = max(longest, time.perf_counter() - began)
            time.sleep(BEAT_SECONDS)
        commit.result()
    return longest


async def _round(cluster: DemoCluster, single: Endpoint, megabytes: int, note: str) -> dict[str, float]:
    await trio.to_thread.run_sync(_fill, single, megabytes, note)
    alone = await trio.to_thread.run_sync(_longest_commit, single)
    # The purge of the deleted rows would take processor time from the cluster.
    await trio.to_thread.run_sync(single.execute, "DROP TABLE old")

    endpoint, _ = await proxies(cluster)
    nodes = [processes(cluster, number)["node"] for number in await leader_and_follower(cluster)]
    await trio.to_thread.run_sync(_fill, endpoint, megabytes, note)
    await cluster.wait_for(level(*cluster.numbers), "all nodes to be level")
    before: list[float] = []
    ours = await trio.to_thread.run_sync(
        _longest_commit, endpoint, lambda: before.extend(map(seconds_of, nodes))
    )
    leader, follower = (seconds_of(pids) - began for pids, began in zip(nodes, before, strict=True))
    await trio.to_thread.run_sync(endpoint.execute, "DROP TABLE old")
    await cluster.wait_for(level(*cluster.numbers), "all nodes to be level")
    return {
        "stall of the single MariaDB, s": alone,
        "stall of WolfScale, s": ours,
        "ratio": ours / alone,
        "leader's node, ms per MB": 1000 * leader / megabytes,
        "follower's node, ms per MB": 1000 * follower / megabytes,
    }


async def main(directory: Path, megabytes: int, rounds: int, note: str) -> None:
    """Print the median of each figure, and its value in each round; processor time is that of the COMMIT."""
    await trio.Path(directory).chmod(0o755)
    settings = {"database": {"buffer_pool_mb": BUFFER_POOL_MB}}
    plan = ClusterPlan.with_free_ports(directory / "wolfscale", settings=settings)
    cluster = DemoCluster(plan, access=admin_connection_info)
    server = servers.plan_single(directory / "single", *free_ports(1))
    server.arguments.append(f"--innodb-buffer-pool-size={BUFFER_POOL_MB}M")
    try:
        await trio.to_thread.run_sync(servers.start_single, server)
        await cluster.start()
        await cluster.on_writable([f"CREATE DATABASE IF NOT EXISTS {DATABASE}"])
        single = Endpoint("single MariaDB", (server.port,))
        figures = [await _round(cluster, single, megabytes, note) for _ in range(rounds)]
    finally:
        server.kill()
        await cluster.stop()
    for name in figures[0]:
        values = [figure[name] for figure in figures]
        print(f"{name}: {median(values):.2f} ({', '.join(f'{value:.2f}' for value in values)})")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--megabytes", type=int, default=200, help="the size of the deleted rows")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--rows", choices=NOTES, default="repetitive", help="what the rows hold")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="wolfscale-bench-") as place:
        trio.run(main, Path(place), options.megabytes, options.rounds, NOTES[options.rows])
