"""This program compares the throughput of commits of this repository.

    python -m bench.revisions [--rounds 5] [--seconds 2] [--only WORKLOAD] REVISION REVISION ...

Each revision runs a cluster of its own, and all take turns. The revision `semi-sync` stands for three servers
in MariaDB's own semi-synchronous replication. A figure is the median of the rounds' ratios: first to the
revision before it, then to the first one.
"""

import argparse
import itertools
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from unittest.mock import patch

import trio

from bench import sysbench
from bench.connections import READ, WRITE
from bench.servers import Server
from bench.sysbench import Endpoint
from wolfscale.demo import ClusterPlan, DemoCluster
from wolfscale.demo.conditions import level
from wolfscale.demo.plan import free_ports

ROOT = Path(__file__).resolve().parent.parent
SEMI_SYNC = "semi-sync"
ALL, LEADER, FOLLOWER = slice(None), slice(1), slice(-1, None)
ORM_SESSION = ("SET NAMES utf8mb4", "SET sql_mode = 'TRADITIONAL'", "SELECT k FROM sbtest1 LIMIT 1")

Settle = Callable[[], Awaitable[Endpoint]]
"""Such a function waits until a system has applied everything, and returns its ports, the leader's first."""


def transactions(
    script: str, clients: int, nodes: slice, endpoint: Endpoint, seconds: int, *options: str
) -> float:
    """Return the transactions a second of sysbench's clients on some of the nodes."""
    endpoint = replace(endpoint, ports=endpoint.ports[nodes])
    return sysbench.run(endpoint, *options, script=script, clients=clients, seconds=seconds).rate


def sessions(statements: tuple[str, ...], nodes: slice, endpoint: Endpoint, seconds: int) -> float:
    """Return how many sessions a second connect to some of the nodes, run these statements and leave."""
    endpoint = replace(endpoint, ports=endpoint.ports[nodes])
    began, count = time.monotonic(), 0
    while (elapsed := time.monotonic() - began) < seconds:
        with endpoint.connect(count) as connection:
            for sql in statements:
                connection.query(sql)
        count += 1
    return count / elapsed


def definitions(endpoint: Endpoint, seconds: int, inserts: int = 0) -> float:
    """Return the statements a second of one client that defines tables, and inserts some rows into each."""
    statements = (
        "DROP TABLE IF EXISTS made",
        "CREATE TABLE made (id INT AUTO_INCREMENT PRIMARY KEY, name VARCHAR(80), owner INT, UNIQUE (name))",
        "ALTER TABLE made ADD KEY (owner)",
        *["INSERT INTO made (owner) VALUES (1)"] * inserts,
    )
    began, count = time.monotonic(), 0
    with endpoint.connect(0) as connection:
        while (elapsed := time.monotonic() - began) < seconds:
            for sql in statements:
                connection.query(sql)
            count += len(statements)
    return count / elapsed


def own_writes(endpoint: Endpoint, seconds: int) -> float:
    """Return how many times a second a follower's client changes a row, and reads it."""
    began, count = time.monotonic(), 0
    with endpoint.connect(len(endpoint.ports) - 1) as connection:
        while (elapsed := time.monotonic() - began) < seconds:
            connection.query("UPDATE sbtest1 SET k = k + 1 WHERE id = 1")
            connection.query("SELECT k FROM sbtest1 WHERE id = 1")
            count += 1
    return count / elapsed


WORKLOADS: dict[str, Callable[[Endpoint, int], float]] = {
    "1 insert, leader": partial(transactions, "oltp_insert", 1, LEADER),
    "1 insert, follower": partial(transactions, "oltp_insert", 1, FOLLOWER),
    "3 insert": partial(transactions, "oltp_insert", 3, ALL),
    "48 insert": partial(transactions, "oltp_insert", 48, ALL),
    "12 read and write": lambda *where: transactions(
        "oltp_read_write", 12, ALL, *where, "--skip-trx=on", "--delete_inserts=0"
    ),
    "12 transactions": partial(transactions, "oltp_read_write", 12, ALL),
    "own writes": own_writes,
    "12 select": partial(transactions, "oltp_point_select", 12, ALL),
    "new sessions": partial(sessions, ORM_SESSION, ALL),
    "connect and read, leader": partial(sessions, (READ,), LEADER),
    "connect and read, follower": partial(sessions, (READ,), FOLLOWER),
    "connect and write, leader": partial(sessions, (READ, WRITE), LEADER),
    "connect and write, follower": partial(sessions, (READ, WRITE), FOLLOWER),
    "DDL": definitions,
    "schema file": partial(definitions, inserts=6),
}


@asynccontextmanager
async def wolfscale(revision: str, place: Path) -> AsyncIterator[Settle]:
    """Run a cluster of a revision, with sysbench's tables."""
    source = subprocess.check_output(["git", "-C", ROOT, "archive", revision, "src"])  # noqa: ASYNC221
    await trio.run_process(["tar", "-xC", place], stdin=source)
    await trio.run_process([sys.executable, "-m", "compileall", "-qj0", place])
    cluster = DemoCluster(ClusterPlan.with_free_ports(place / "cluster"))

    async def settle() -> Endpoint:
        await cluster.wait_for(level(*cluster.numbers), "all nodes to be level")
        leader = await cluster.wait_writable()
        nodes = sorted(cluster.plan.nodes, key=lambda node: node.number != leader)
        return Endpoint(revision, tuple(node.mysql_port for node in nodes))

    try:
        with patch.dict(os.environ, PYTHONPATH=str(place / "src")):
            await cluster.start()
        await cluster.on_writable([f"CREATE DATABASE {sysbench.DATABASE}"])
        sysbench.prepare(await settle())
        yield settle
    finally:
        for number in cluster.numbers:
            cluster.kill(number)
        await cluster.stop()


@asynccontextmanager
async def semi_sync(place: Path) -> AsyncIterator[Settle]:
    """Run a primary whose commits wait until one of two replicas has received them, and for no disk."""
    arguments = ["--log-bin=bin", "--binlog-format=ROW", "--innodb-flush-log-at-trx-commit=2"]
    arguments += ["--rpl-semi-sync-slave-enabled=1", "--rpl-semi-sync-master-wait-point=AFTER_SYNC"]
    primary, *replicas = servers = [
        Server(place / str(port), port, [f"--server-id={port}", *arguments]) for port in free_ports(3)
    ]

    async def settle() -> Endpoint:
        [(position,)] = primary.query("SELECT @@gtid_binlog_pos")
        for replica in replicas:
            replica.wait_for("SELECT @@gtid_slave_pos", position)
        primary.wait_for("SHOW STATUS LIKE 'Rpl_semi_sync_master_clients'", "2")
        primary.wait_for("SHOW STATUS LIKE 'Rpl_semi_sync_master_status'", "ON")
        return Endpoint(SEMI_SYNC, (primary.port,))

    try:
        for server in servers:
            server.start()
        primary.create_data()
        primary.query("SET GLOBAL rpl_semi_sync_master_enabled = 1")
        for replica in replicas:
            replica.query(
                f"CHANGE MASTER TO master_host = '{sysbench.HOST}', master_port = {primary.port}, "
                f"master_user = '{sysbench.USER}', master_password = '{sysbench.PASSWORD}', "
                "master_use_gtid = slave_pos"
            )
            replica.query("START SLAVE")
        yield settle
    finally:
        for server in servers:
            server.kill()


async def compare(revisions: list[str], directory: Path, rounds: int, seconds: int) -> None:
    """Run each workload on each revision in turn, and print the rates and their ratios."""
    rates: dict[tuple[str, str], list[float]] = defaultdict(list)
    async with AsyncExitStack() as stack:
        systems = {}
        for number, revision in enumerate(revisions):
            place = directory / str(number)
            place.mkdir()
            system = semi_sync(place) if revision == SEMI_SYNC else wolfscale(revision, place)
            systems[revision] = await stack.enter_async_context(system)
        endpoints = {revision: await settle() for revision, settle in systems.items()}
        for _, (name, workload), revision in itertools.product(range(rounds), WORKLOADS.items(), systems):
            rates[name, revision].append(workload(endpoints[revision], seconds))
            endpoints[revision] = await systems[revision]()
    print("revision", *WORKLOADS, sep=" | ")
    for revision in revisions:
        print(
            revision, *(f"{statistics.median(rates[name, revision]):.0f}/s" for name in WORKLOADS), sep=" | "
        )
    for before, after in (*itertools.pairwise(revisions), *itertools.product(revisions[:1], revisions[2:])):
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
