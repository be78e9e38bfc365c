"""This program compares the throughput of commits of this repository, with clients on all three nodes.

    python -m bench.revisions [--rounds 5] [--seconds 2] REVISION REVISION ...

Each revision runs a cluster of its own, and all take turns. A figure is the median of the rounds' ratios to
the revision before it; the last row compares the last revision with the first.
"""

import argparse
import itertools
import os
import re
import statistics
import subprocess
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path

import pymysql
import trio

from wolfscale.app.admin import admin_connection_info
from wolfscale.demo import ClusterPlan, DemoCluster, running_cluster
from wolfscale.demo.conditions import level

ROOT = Path(__file__).resolve().parent.parent


def sysbench(ports: list[int], *arguments: str) -> str:
    command = ["sysbench", "--mysql-host=127.0.0.1", f"--mysql-port={','.join(map(str, ports))}"]
    command += ["--mysql-user=app", "--mysql-password=secret", "--mysql-db=demo", "--tables=4"]
    return subprocess.check_output([*command, "--table-size=10000", *arguments], text=True)


def transactions(script: str, clients: int, ports: list[int], seconds: int, *options: str) -> float:
    output = sysbench(ports, script, f"--threads={clients}", f"--time={seconds}", *options, "run")
    return float(re.findall(r"transactions:\s+\d+\s+\(([\d.]+) per sec", output)[0])


def sessions(ports: list[int], seconds: int) -> float:
    """Return how many sessions a second connect, set what an ORM sets, read once and leave."""
    began = time.monotonic()
    for count, port in enumerate(itertools.cycle(ports)):
        if (elapsed := time.monotonic() - began) >= seconds:
            return count / elapsed
        login = {"user": "app", "password": "secret", "database": "demo", "ssl_disabled": True}
        with pymysql.connect(host="127.0.0.1", port=port, autocommit=True, **login) as connection:
            for sql in ("SET NAMES utf8mb4", "SET sql_mode = 'TRADITIONAL'", "SELECT k FROM sbtest1 LIMIT 1"):
                connection.query(sql)
    raise AssertionError


WORKLOADS: dict[str, Callable[[list[int], int], float]] = {
    "3 insert": partial(transactions, "oltp_insert", 3),
    "48 insert": partial(transactions, "oltp_insert", 48),
    "12 read and write": lambda *where: transactions(
        "oltp_read_write", 12, *where, "--skip-trx=on", "--delete_inserts=0"
    ),
    "12 select": partial(transactions, "oltp_point_select", 12),
    "new sessions": sessions,
}


def ports_of(cluster: DemoCluster) -> list[int]:
    return [cluster.node(number).mysql_port for number in cluster.numbers]


async def compare(revisions: list[str], directory: Path, rounds: int, seconds: int) -> None:
    rates: dict[tuple[str, str], list[float]] = defaultdict(list)
    async with AsyncExitStack() as stack:
        clusters = {}
        for number, revision in enumerate(revisions):
            place = directory / str(number)
            place.mkdir()
            source = subprocess.check_output(["git", "-C", ROOT, "archive", revision, "src"])  # noqa: ASYNC221
            await trio.run_process(["tar", "-xC", place], stdin=source)
            os.environ["PYTHONPATH"] = str(place / "src")
            plan = ClusterPlan.with_free_ports(place / "cluster")
            cluster = await stack.enter_async_context(running_cluster(plan, access=admin_connection_info))
            sysbench(ports_of(cluster)[:1], "oltp_read_write", "prepare")
            clusters[revision] = cluster
        for _, (name, workload), (revision, cluster) in itertools.product(
            range(rounds), WORKLOADS.items(), clusters.items()
        ):
            rates[name, revision].append(workload(ports_of(cluster), seconds))
            await cluster.wait_for(level(*cluster.numbers), "all nodes to be level")
    print("revision", *WORKLOADS, sep=" | ")
    print(
        revisions[0],
        *(f"{statistics.median(rates[name, revisions[0]]):.0f}/s" for name in WORKLOADS),
        sep=" | ",
    )
    for before, after in (*itertools.pairwise(revisions), (revisions[0], revisions[-1])):
        ratios = (
            statistics.median(
                new / old for old, new in zip(rates[name, before], rates[name, after], strict=True)
            )
            for name in WORKLOADS
        )
        print(f"{before}..{after}", *(f"{ratio:.2f}" for ratio in ratios), sep=" | ")


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.revisions", description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=2)
    parser.add_argument("--only", action="append", choices=WORKLOADS, help="may be repeated")
    parser.add_argument("revisions", nargs="+")
    arguments = parser.parse_args()
    for name in set(WORKLOADS) - set(arguments.only or WORKLOADS):
        del WORKLOADS[name]
    with tempfile.TemporaryDirectory(prefix="wolfscale-bench-", dir="/tmp") as directory:
        Path(directory).chmod(0o755)
        trio.run(compare, arguments.revisions, Path(directory), arguments.rounds, arguments.seconds)


if __name__ == "__main__":
    main()
