"""This benchmark measures the seconds without an acknowledged write after a node is killed or stopped."""

import itertools
import signal
import threading
import time
from collections.abc import Callable
from dataclasses import replace
from functools import partial

import pymysql
import trio

from bench import page
from bench.scale import Scale
from bench.servers import wait_synced
from bench.sysbench import Endpoint
from bench.systems import Systems, leader_and_follower

WRITERS = 4
WARM_UP_SECONDS = 1.0
STALL_SECONDS = 0.5
"""Writes count as stalled when none was acknowledged for this long."""
TIMEOUT_SECONDS = 60


async def measure(systems: Systems, scale: Scale) -> page.Values:
    """Stop, and then kill, WolfScale's leader, a follower and a Galera node; then stop all systems."""
    await systems.start(galera=True)
    table = []
    # The kill comes last, so that the Galera node need not be started again.
    for harm in ("stopped", "killed"):
        gaps = [await _harm_wolfscale(systems, scale, harm, role) for role in ("leader", "follower")]
        gaps.append(await trio.to_thread.run_sync(_harm_galera, systems, scale, harm))
        table.append([harm, *(f"{gap:.2f}" for gap in gaps)])
        print(*table[-1], flush=True)
    await systems.stop()
    return {"rows": page.rows(table), "writers": WRITERS, "recovered_seconds": scale.recovered_seconds}


async def _harm_wolfscale(systems: Systems, scale: Scale, harm: str, role: str) -> float:
    cluster = systems.cluster
    for number in cluster.numbers:
        if not cluster.is_running(number):
            cluster.launch(number)
    await systems.wait_level()
    leader, follower = await leader_and_follower(cluster)
    victim = leader if role == "leader" else follower
    others = _without(systems.wolfscale, cluster.node(victim).mysql_port)
    hurt = partial(cluster.kill if harm == "killed" else cluster.pause, victim)
    gap = await trio.to_thread.run_sync(longest_gap, others, hurt, scale)
    if harm == "stopped":
        cluster.resume(victim)
        await systems.wait_level()
    return gap


def _harm_galera(systems: Systems, scale: Scale, harm: str) -> float:
    wait_synced(systems.galera_servers)
    victim = systems.galera_servers[-1]
    hurt = partial(victim.signal, signal.SIGKILL if harm == "killed" else signal.SIGSTOP)
    gap = longest_gap(_without(systems.galera, victim.port), hurt, scale)
    if harm == "stopped":
        victim.signal(signal.SIGCONT)
        wait_synced(systems.galera_servers)
    return gap


def _without(endpoint: Endpoint, port: int) -> Endpoint:
    return replace(endpoint, ports=tuple(other for other in endpoint.ports if other != port))


def longest_gap(endpoint: Endpoint, hurt: Callable[[], None], scale: Scale) -> float:
    """Write to an endpoint, call `hurt`, and return the most seconds without an OK after that.

    Raises:
        RuntimeError: The writes did not recover within the timeout.
    """
    endpoint.execute("CREATE TABLE IF NOT EXISTS outage (id BIGINT AUTO_INCREMENT PRIMARY KEY)")
    stop = threading.Event()
    acknowledged = [time.monotonic()]
    writers = [
        threading.Thread(target=_write, args=(endpoint, client, stop, acknowledged), daemon=True)
        for client in range(WRITERS)
    ]
    for writer in writers:
        writer.start()
    try:
        time.sleep(WARM_UP_SECONDS)
        harmed = stalled = time.monotonic()
        hurt()
        while (now := time.monotonic()) < stalled + scale.recovered_seconds:
            if now > harmed + TIMEOUT_SECONDS:
                raise RuntimeError(f"writes to {endpoint.name} did not recover in {TIMEOUT_SECONDS} s")
            if now - acknowledged[-1] > STALL_SECONDS:
                stalled = now
            time.sleep(0.1)
    finally:
        stop.set()
    for writer in writers:
        writer.join()
    moments = [harmed, *sorted(moment for moment in acknowledged if harmed <= moment <= now), now]
    return max(later - earlier for earlier, later in itertools.pairwise(moments))


def _write(endpoint: Endpoint, client: int, stop: threading.Event, acknowledged: list[float]) -> None:
    while not stop.is_set():
        try:
            with endpoint.connect(client) as connection:
                while not stop.is_set():
                    connection.query("INSERT INTO outage () VALUES ()")
                    acknowledged.append(time.monotonic())
        except pymysql.Error, OSError:
            stop.wait(0.02)
