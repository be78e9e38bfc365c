"""Commits beside MariaDB's own semi-synchronous replication: how many a second, and what each costs whom."""

import statistics
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path

import trio

from bench.report import made_by
from bench.servers import galera, semi_sync, wait_applied
from bench.sysbench import Endpoint, prepare, run
from wolfscale.demo.cluster import DemoCluster
from wolfscale.demo.conditions import level
from wolfscale.demo.processes import processor_seconds

SCRIPTS = ("oltp_insert", "oltp_write_only")
NATIVE = "semi-synchronous"
LEADER, FOLLOWER = "WolfScale, leader's proxy", "WolfScale, follower's proxy"
GALERA = "Galera"
PARTS = ("node", "proxy", "MariaDB")

Key = tuple[str, int, str]
"""Script, threads, system."""


@dataclass(slots=True)
class Commits:
    """What was measured.

    Attributes:
        rates: transactions a second of each round.
        costs: milliseconds of processor time a transaction, of each round, by node and part of it.
    """

    rates: dict[Key, list[float]]
    costs: dict[Key, list[dict[str, float]]]


def proxies(cluster: DemoCluster, leader: int) -> list[Endpoint]:
    """The leader's and a follower's."""
    follower = next(number for number in cluster.numbers if number != leader)
    return [
        Endpoint(name=name, host="127.0.0.1", port=cluster.node(number).mysql_port)
        for name, number in ((LEADER, leader), (FOLLOWER, follower))
    ]


async def commits(
    cluster: DemoCluster, directory: Path, *, rounds: int, seconds: int, threads: list[int]
) -> Commits:
    """Measure the leader's proxy, a follower's, the native replication and Galera by turns."""
    found = Commits({}, {})
    leader = await cluster.wait_writable()
    await cluster.on_writable(["CREATE DATABASE IF NOT EXISTS sbtest"])
    with semi_sync(directory) as servers, galera(directory) as peers:
        systems = [
            servers[0].endpoint(NATIVE),
            *proxies(cluster, leader),
            peers[0].endpoint(GALERA),
        ]
        for endpoint in (*systems[:2], systems[-1]):
            prepare(endpoint)
        processes = _processes(cluster, leader)
        for _ in range(rounds):
            for script in SCRIPTS:
                for count in threads:
                    for endpoint in systems:
                        # What replicas have left to apply is not to slow the next system down.
                        await trio.to_thread.run_sync(wait_applied, servers)
                        await cluster.wait_for(level(*cluster.numbers), "all nodes to be level")
                        key = (script, count, endpoint.name)
                        before = _seconds_used(processes)
                        rate = await trio.to_thread.run_sync(
                            lambda e=endpoint, s=script, c=count: run(e, s, threads=c, seconds=seconds)  # type: ignore[misc]
                        )
                        found.rates.setdefault(key, []).append(rate)
                        if endpoint.name == LEADER:
                            used = _seconds_used(processes)
                            cost = {
                                name: 1000 * (used[name] - before[name]) / (rate * seconds) for name in used
                            }
                            found.costs.setdefault(key, []).append(cost)
                        print(f"{script} {count} threads, {endpoint.name}: {rate:.0f}/s", flush=True)
    return found


def _processes(cluster: DemoCluster, leader: int) -> dict[str, list[int]]:
    """The processes of the leader and of one follower, by part."""
    follower = next(number for number in cluster.numbers if number != leader)
    found = {}
    for role, number in (("leader", leader), ("follower", follower)):
        node = cluster.process_id(number)
        started = children(node)
        servers = [pid for pid in started if _name(pid).startswith("mariadbd")]
        workers = [pid for pid in started if pid not in servers]
        for part, pids in zip(PARTS, ([node], workers, servers), strict=True):
            found[f"{role}: {part}"] = pids
    return found


def children(pid: int) -> list[int]:
    """The processes that a process has started, and theirs."""
    found = []
    for task in Path(f"/proc/{pid}/task").iterdir():
        for child in (task / "children").read_text().split():
            found += [int(child), *children(int(child))]
    return found


def _name(pid: int) -> str:
    return Path(f"/proc/{pid}/comm").read_text()


def _seconds_used(processes: Mapping[str, Iterable[int]]) -> dict[str, float]:
    return {name: sum(map(processor_seconds, pids)) for name, pids in processes.items()}


def share_of_native(rates: Mapping[Key, list[float]], script: str, threads: int, system: str) -> float:
    """The median of the rounds' ratios."""
    rounds = zip(rates[script, threads, system], rates[script, threads, NATIVE], strict=True)
    return statistics.median(rate / native for rate, native in rounds)


def clients(count: int) -> str:
    """So many, in words."""
    return "1 client" if count == 1 else f"{count} clients"


def section(found: Commits, rounds: int, seconds: int) -> str:
    """The report's section."""
    threads = list(dict.fromkeys(count for _, count, _ in found.rates))
    lines = ["## Commits", ""]
    lines += made_by(f"--only commits --rounds {rounds} --seconds {seconds}", rounds, seconds)
    lines += [
        "Transactions/s, and in brackets the share of what the same three servers do in MariaDB's own",
        "semi-synchronous replication, which waits for nobody's disk.",
        "",
        "| script | system | " + " | ".join(clients(count) for count in threads) + " |",
        "|---|---|" + "--:|" * len(threads),
    ]
    for script in SCRIPTS:
        for system in (NATIVE, LEADER, FOLLOWER, GALERA):
            cells = []
            for count in threads:
                rates = found.rates[script, count, system]
                share = share_of_native(found.rates, script, count, system)
                cells.append(f"{statistics.median(rates):,.0f} ({share:.2f})")
            lines.append(f"| {script} | {system} | " + " | ".join(cells) + " |")
    lines += [
        "",
        "Milliseconds of processor time that one `oltp_insert` costs through the leader's proxy:",
        "",
        "| process | " + " | ".join(clients(count) for count in threads) + " |",
        "|---|" + "--:|" * len(threads),
    ]
    for name in found.costs[SCRIPTS[0], threads[0], LEADER][0]:
        cells = [
            f"{statistics.median(cost[name] for cost in found.costs[SCRIPTS[0], count, LEADER]):.2f}"
            for count in threads
        ]
        lines.append(f"| {name} | " + " | ".join(cells) + " |")
    return "\n".join(lines) + "\n"
