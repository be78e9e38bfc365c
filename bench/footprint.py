"""What a node takes of its machine: memory after long load, and processor time while nothing happens."""

import itertools
import re
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import trio

from bench.commits import proxies
from bench.sysbench import prepare, run
from wolfscale.demo.cluster import DemoCluster, Part
from wolfscale.demo.conditions import level
from wolfscale.demo.processes import processor_seconds

LOADS = (("oltp_write_only", 16), ("oltp_insert", 64), ("oltp_read_write", 16))
"""Each for a minute, through the leader's proxy and a follower's by turns."""
SETTLE_SECONDS, IDLE_SECONDS = 30, 60


@dataclass(frozen=True, slots=True)
class Footprint:
    """Of one process.

    Attributes:
        idle_share: of one core.
        peak_bytes: the most that it has had in memory.
    """

    idle_share: float
    peak_bytes: int


async def footprint(cluster: DemoCluster, *, minutes: int) -> tuple[dict[str, Footprint], int]:
    """Leave a cluster alone, then load it; what its processes took, and how many transactions there were."""
    leader = await cluster.wait_writable()
    await cluster.on_writable(["CREATE DATABASE IF NOT EXISTS sbtest"])
    endpoints = proxies(cluster, leader)
    prepare(endpoints[0])
    await cluster.wait_for(level(*cluster.numbers), "all nodes to be level")
    processes = {}
    for number in cluster.numbers:
        name = "leader" if number == leader else f"follower {number}"
        node, worker = cluster.process_ids(number, Part.NODE)
        processes |= {f"{name}: node": node, f"{name}: proxy": worker}
    await trio.sleep(SETTLE_SECONDS)
    before = {name: processor_seconds(pid) for name, pid in processes.items()}
    await trio.sleep(IDLE_SECONDS)
    idle = {name: (processor_seconds(pid) - before[name]) / IDLE_SECONDS for name, pid in processes.items()}
    print("idle:", ", ".join(f"{name} {share:.2%}" for name, share in idle.items()), flush=True)
    transactions = 0
    for _, (script, threads), endpoint in zip(
        range(minutes), itertools.cycle(LOADS), itertools.cycle(endpoints)
    ):
        rate = await trio.to_thread.run_sync(partial(run, endpoint, script, threads=threads, seconds=60))
        transactions += round(60 * rate)
        peak = max(map(_peak_bytes, processes.values())) >> 20
        print(f"{script}, {endpoint.name}: {rate:.0f}/s, {peak} MiB at most", flush=True)
    return {name: Footprint(idle[name], _peak_bytes(pid)) for name, pid in processes.items()}, transactions


def _peak_bytes(pid: int) -> int:
    found = re.search(r"VmHWM:\s+(\d+) kB", Path(f"/proc/{pid}/status").read_text())
    assert found is not None
    return int(found[1]) << 10


def section(found: dict[str, Footprint], transactions: int, minutes: int) -> str:
    """The report's section."""
    lines = [
        "## What a node takes",
        "",
        f"Made by `python -m bench --only footprint --minutes {minutes}`: one run.",
        f"The cluster is left alone for {IDLE_SECONDS} s; then sysbench loads it through two proxies,",
        f"{transactions:,} transactions in all.",
        "",
        f"| process | idle, share of a core | most memory in {minutes} minutes of load |",
        "|---|--:|--:|",
        *(
            f"| {name} | {100 * each.idle_share:.1f} % | {each.peak_bytes >> 20} MiB |"
            for name, each in found.items()
        ),
    ]
    return "\n".join(lines) + "\n"
