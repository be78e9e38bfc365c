"""Writes on disks that take their time for a sync, as most do whose cache has no battery."""

import contextlib
import os
import statistics
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import trio

from bench import connections, everyday
from bench.commits import proxies
from bench.connections import BASE
from bench.report import made_by
from bench.servers import single_mariadb
from bench.sysbench import Endpoint, prepare, run
from wolfscale.demo.cluster import DemoCluster
from wolfscale.demo.conditions import level

MILLISECONDS = (0, 1, 4)
"""By which each sync is made longer."""
SYNCS = 200
INSERTS = 10_000

Found = dict[tuple[str, int, str], list[float]]
"""What, by how much each sync was longer, system -> what was measured in each round."""


@contextlib.contextmanager
def slow_syncs(directory: Path, milliseconds: int) -> Iterator[None]:
    """Have all processes that are started inside wait longer for each sync."""
    if not milliseconds:
        yield
        return
    library = directory / "slow_sync.so"
    source = Path(__file__).with_name("slow_sync.c")
    subprocess.run(["gcc", "-shared", "-fPIC", "-o", str(library), str(source)], check=True)
    os.environ |= {"LD_PRELOAD": str(library), "SLOW_SYNC_US": str(1000 * milliseconds)}
    try:
        yield
    finally:
        del os.environ["LD_PRELOAD"], os.environ["SLOW_SYNC_US"]


def sync_milliseconds(directory: Path) -> float:
    """What a sync of a small write takes on this machine's disk."""
    taken = []
    with (directory / "synced").open("wb", buffering=0) as file:
        for _ in range(SYNCS):
            file.write(bytes(512))
            began = time.perf_counter()
            os.fdatasync(file.fileno())
            taken.append(time.perf_counter() - began)
    return 1000 * statistics.median(taken)


def inserting(threads: int, seconds: int) -> Callable[[Endpoint], float]:
    """Measures the seconds that `INSERTS` transactions of sysbench take."""
    return lambda endpoint: INSERTS / run(endpoint, "oltp_insert", threads=threads, seconds=seconds)


async def disks(
    cluster: DemoCluster, directory: Path, found: Found, *, milliseconds: int, rounds: int, seconds: int
) -> None:
    """Measure a single server and both kinds of nodes by turns."""
    leader = await cluster.wait_writable()
    await cluster.on_writable(["CREATE DATABASE IF NOT EXISTS sbtest"])
    await trio.Path(directory).mkdir(mode=0o755)
    schema = directory / "schema.sql"
    everyday.write_schema(schema)
    work: dict[str, Callable[[Endpoint], float]] = {
        everyday.SCHEMA_FILE: lambda at: everyday.run_file(at, schema),
        f"{INSERTS:,} INSERTs by one client, s": inserting(1, seconds),
        f"{INSERTS:,} INSERTs by 16 clients, s": inserting(16, seconds),
        "connect and write, ms": lambda at: connections.measure(at, connections.WRITE),
    }
    with single_mariadb(directory) as single:
        systems = [
            single.endpoint(BASE),
            *proxies(cluster, leader),
        ]
        for endpoint in systems[:2]:
            await trio.to_thread.run_sync(prepare, endpoint)
            connections.create_counted(endpoint)
        for _ in range(rounds):
            for what, measure in work.items():
                for endpoint in systems:
                    await cluster.wait_for(level(*cluster.numbers), "all nodes to be level")
                    taken = await trio.to_thread.run_sync(measure, endpoint)
                    found.setdefault((what, milliseconds, endpoint.name), []).append(taken)
                    print(f"{milliseconds} ms more, {what}, {endpoint.name}: {taken:.1f}", flush=True)


def section(found: Found, own_milliseconds: float, rounds: int, seconds: int) -> str:
    """The report's section."""
    lines = ["## Slower disks", ""]
    lines += made_by(f"--only disks --rounds {rounds} --seconds {seconds}", rounds)
    lines += [
        f"This machine's disk syncs a write in {own_milliseconds:.1f} ms. Here each sync takes longer, for",
        "the single server and for all nodes and servers of the cluster. The single server syncs two logs",
        "at each commit; of a cluster, a majority syncs one log, all at the same time. In brackets: times",
        "the single server, the median of the rounds' ratios.",
        "",
        f"| what | system | {' | '.join(f'{more} ms longer' for more in MILLISECONDS)} |",
        f"|---|---|{'--:|' * len(MILLISECONDS)}",
    ]
    for what in dict.fromkeys(what for what, _, _ in found):
        for name in dict.fromkeys(name for _, _, name in found):
            cells = []
            for more in MILLISECONDS:
                taken = found[what, more, name]
                ratio = statistics.median(
                    value / base for value, base in zip(taken, found[what, more, BASE], strict=True)
                )
                cells.append(f"{statistics.median(taken):.1f} ({ratio:.1f})")
            lines.append(f"| {what} | {name} | {' | '.join(cells)} |")
    return "\n".join(lines) + "\n"
