"""This module lets one system's clients work for some seconds, and measures the system meanwhile."""

import time
from collections.abc import Sequence
from contextlib import ExitStack
from typing import TypedDict

import pymysql
import trio

from bench.contenders import Contender, Layout
from bench.load import Load
from bench.processor_time import seconds_of
from bench.sysbench import Endpoint


class Turn(TypedDict):
    """A turn is one measurement of one system, as it is saved.

    The counts include the warm-up, and the time that the clients need to pause.

    Attributes:
        rate: So many requests succeeded in a second.
        cores: Each part of each machine used this share of a core. A leader's machine comes first.
        times_ms: The requests took this long; only a turn at a given rate has times.
        failed: So many requests got an error.
        follower_reads: The clients of WolfScale's followers sent so many reads.
        local_reads: So many statements of those clients ran on their follower's MariaDB.
        leader_changes: So many terms of WolfScale began.
    """

    rate: float
    cores: list[dict[str, float]]
    times_ms: list[float]
    failed: int
    follower_reads: int
    local_reads: int
    leader_changes: int


def _local_statements(followers: Sequence[pymysql.Connection]) -> int:
    # The counter is that of one worker, and each node has only one here.
    total = 0
    for connection in followers:
        with connection.cursor() as cursor:
            cursor.execute("SHOW WOLFSCALE STATUS LIKE 'Wolfscale_local_statements'")
            total += int(cursor.fetchone()[1])
    return total


def _processor_seconds(layout: Layout) -> list[dict[str, float]]:
    return [{part: seconds_of(pids) for part, pids in machine.items()} for machine in layout.machines]


async def _watch(load: Load, layout: Layout, seconds: float) -> tuple[float, list[dict[str, float]]]:
    """Return the rate of requests, and each part's share of a core, over the next seconds."""
    clients = load.clients
    for client in clients:
        client.timed = 0
    began, done, before = time.monotonic(), sum(each.requests for each in clients), _processor_seconds(layout)
    await trio.sleep(seconds)
    elapsed, done = time.monotonic() - began, sum(each.requests for each in clients) - done
    cores = [
        {part: round((new[part] - old[part]) / elapsed, 4) for part in old}
        for old, new in zip(before, _processor_seconds(layout), strict=True)
    ]
    return round(done / elapsed, 2), cores


async def take(
    contender: Contender,
    layout: Layout,
    load: Load,
    *,
    warm_up_seconds: float,
    seconds: float,
    rate: float = 0,
    seed: int = 0,
) -> Turn:
    """Measure a settled system, and let it settle again; `rate` and `seed` are those of `Load.resume`."""
    ports = () if layout.term is None else layout.ports[1:]
    for client in load.clients:
        client.reads = client.failed = 0
    with ExitStack() as stack:
        followers = [stack.enter_context(Endpoint("follower", (port,)).connect()) for port in ports]
        local = _local_statements(followers)
        load.resume(layout.ports, rate, seed)
        await trio.sleep(warm_up_seconds)
        reached, cores = await _watch(load, layout, seconds)
        await load.pause()
        local = _local_statements(followers) - local
    # A backlog would slow the next turn down.
    term = (await contender.settle()).term
    if errors := {client.last_error for client in load.clients if client.failed}:
        print(f"{contender.name}: clients got the errors {sorted(errors)}", flush=True)
    return Turn(
        rate=reached,
        cores=cores,
        times_ms=[round(1000 * each, 2) for own in load.clients for each in own.times_seconds[: own.timed]],
        failed=sum(client.failed for client in load.clients),
        follower_reads=sum(client.reads for port in ports for client in load.by_port[port].clients),
        local_reads=local,
        leader_changes=0 if term is None else term - layout.term,
    )
