"""What a proxy in compiled code could bring commits: HAProxy in the place of WolfScale's."""

import os
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import trio

from bench.commits import NATIVE, SCRIPTS, Key, clients, proxies, share_of_native
from bench.haproxy import haproxy
from bench.report import made_by
from bench.servers import semi_sync, wait_applied
from bench.sysbench import Endpoint, prepare, run
from wolfscale.app.node.database_access import admin_connection_info
from wolfscale.app.proxies.priority import NICE
from wolfscale.demo.cluster import DemoCluster
from wolfscale.demo.conditions import level

Rates = dict[Key, list[float]]
"""Transactions a second of each round."""


@contextmanager
def _behind_haproxies(directory: Path, sockets: Mapping[str, str]) -> Iterator[list[Endpoint]]:
    """Each server behind one process, as behind the leader's proxy, and behind two, as from a follower."""
    near = {f"{name} behind HAProxy": f"unix@{path}" for name, path in sockets.items()}
    with haproxy(directory, near) as (inner, first):
        far = {
            f"{name} behind two HAProxies": f"{each.host}:{each.port}"
            for name, each in zip(sockets, inner, strict=True)
        }
        with haproxy(directory, far) as (outer, second):
            for process in (first, second):
                os.setpriority(os.PRIO_PROCESS, process, NICE)
            yield [each for pair in zip(inner, outer, strict=True) for each in pair]


async def ceiling(
    cluster: DemoCluster, directory: Path, *, rounds: int, seconds: int, threads: list[int]
) -> Rates:
    """Measure native replication and WolfScale's log, each behind HAProxy, and WolfScale itself by turns."""
    rates: Rates = {}
    leader = await cluster.wait_writable()
    await cluster.on_writable(["CREATE DATABASE IF NOT EXISTS sbtest"])
    socket_path, _, _ = admin_connection_info(cluster.node(leader).data_dir)
    with semi_sync(directory) as servers:
        native, ours = servers[0].endpoint(NATIVE), proxies(cluster, leader)
        prepare(native)
        prepare(ours[0])
        sockets = {NATIVE: str(servers[0].socket_path), "WolfScale's log": socket_path}
        with _behind_haproxies(directory, sockets) as relayed:
            turns = [(script, count) for _ in range(rounds) for script in SCRIPTS for count in threads]
            for script, count in turns:
                for endpoint in (native, *relayed, *ours):
                    await trio.to_thread.run_sync(wait_applied, servers)
                    await cluster.wait_for(level(*cluster.numbers), "all nodes to be level")
                    measure = partial(run, endpoint, script, threads=count, seconds=seconds)
                    rate = await trio.to_thread.run_sync(measure)
                    rates.setdefault((script, count, endpoint.name), []).append(rate)
                    print(f"{script} {count} threads, {endpoint.name}: {rate:.0f}/s", flush=True)
    return rates


def section(rates: Rates, rounds: int, seconds: int) -> str:
    """The report's section."""
    columns = list(dict.fromkeys((script, count) for script, count, _ in rates))
    threads = ",".join(dict.fromkeys(str(count) for _, count in columns))
    lines = ["## What a compiled proxy would gain", ""]
    lines += made_by(
        f"--only ceiling --rounds {rounds} --seconds {seconds} --threads {threads}", rounds, seconds
    )
    lines += [
        "Shares of MariaDB's own semi-synchronous replication without a proxy. HAProxy (TCP mode, one",
        "thread, at a worker's priority) stands in for the leader's proxy, and two in a row for a",
        "follower's and the leader's. It reads no statement and encrypts nothing.",
        "",
        "| system | " + " | ".join(f"{script}, {clients(count)}" for script, count in columns) + " |",
        "|---|" + "--:|" * len(columns),
    ]
    for system in dict.fromkeys(name for _, _, name in rates if name != NATIVE):
        shares = [share_of_native(rates, script, count, system) for script, count in columns]
        lines.append(f"| {system} | " + " | ".join(f"{share:.2f}" for share in shares) + " |")
    return "\n".join(lines) + "\n"
