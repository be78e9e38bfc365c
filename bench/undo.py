"""This benchmark compares the undo of a large DELETE with inserting its rows, in tables of two sizes."""

import argparse
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from statistics import median

import trio

from bench.sysbench import DATABASE, Endpoint
from bench.systems import proxies
from wolfscale.app.admin import admin_connection_info
from wolfscale.demo import ClusterPlan, DemoCluster
from wolfscale.demo.conditions import level

BUFFER_POOL_MB = 1024
FILL_ROWS, INSERT_ROWS = 50_000, 1000
TABLES = {"small": 2, "large": 20}
"""Each table has this many times the rows that are deleted."""


def _fill(endpoint: Endpoint, table: str, rows: int) -> None:
    endpoint.execute(
        "CREATE TABLE IF NOT EXISTS customers (id INT PRIMARY KEY) SELECT seq id FROM seq_0_to_999",
        f"CREATE TABLE {table} (id INT PRIMARY KEY, customer INT REFERENCES customers (id), "
        "total DECIMAL(10,2), placed DATETIME, note VARCHAR(100))",
    )
    for done in range(0, rows, FILL_ROWS):
        endpoint.execute(
            f"INSERT INTO {table} SELECT seq, seq % 1000, seq / 100, FROM_UNIXTIME(seq), SHA2(seq, 256) "
            f"FROM seq_{done + 1}_to_{min(rows, done + FILL_ROWS)}"
        )


async def _round(cluster: DemoCluster, endpoint: Endpoint, table: str, rows: int) -> tuple[float, float]:
    """Return the seconds that a client takes to insert deleted rows, and those of the whole command."""
    with endpoint.connect() as client, client.cursor() as cursor:

        def select() -> tuple[tuple[object, ...], ...]:
            cursor.execute(f"SELECT * FROM {table} WHERE id <= {rows}")
            return cursor.fetchall()

        async def delete() -> str:
            cursor.execute(f"DELETE FROM {table} WHERE id <= {rows}")
            await cluster.wait_for(level(*cluster.numbers), "all nodes to be level")
            cursor.execute("SELECT @@last_gtid")
            return cursor.fetchone()[0]

        wanted = select()
        await delete()
        began = time.perf_counter()
        for first in range(0, rows, INSERT_ROWS):
            cursor.executemany(
                f"INSERT INTO {table} VALUES (%s, %s, %s, %s, %s)", wanted[first : first + INSERT_ROWS]
            )
        inserting = time.perf_counter() - began

        command = ["undo", await delete(), "--yes", "--config", str(cluster.node(1).config_path)]
        began = time.perf_counter()
        await trio.run_process([sys.executable, "-m", "wolfscale", *command], stdout=subprocess.DEVNULL)
        undoing = time.perf_counter() - began
        assert select() == wanted
    return inserting, undoing


async def main(directory: Path, rows: int, rounds: int) -> None:
    """Print the medians for each table."""
    await trio.Path(directory).chmod(0o755)
    plan = ClusterPlan.with_free_ports(directory, settings={"database": {"buffer_pool_mb": BUFFER_POOL_MB}})
    cluster = DemoCluster(plan, access=admin_connection_info)
    try:
        await cluster.start()
        await cluster.on_writable([f"CREATE DATABASE IF NOT EXISTS {DATABASE}"])
        endpoint, _ = await proxies(cluster)
        for table, factor in TABLES.items():
            await trio.to_thread.run_sync(_fill, endpoint, table, factor * rows)
            times = [await _round(cluster, endpoint, table, rows) for _ in range(rounds)]
            inserting, undoing = map(median, zip(*times, strict=True))
            ratios = ", ".join(f"{undo / insert:.1f}" for insert, undo in times)
            print(
                f"{rows} of {factor * rows} rows: inserted in {inserting:.1f} s, undone in {undoing:.1f} s, "
                f"ratio {undoing / inserting:.1f} ({ratios})"
            )
    finally:
        await cluster.stop()


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", type=int, default=100_000, help="the number of deleted rows")
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="wolfscale-bench-") as place:
        trio.run(main, Path(place), options.rows, options.rounds)
