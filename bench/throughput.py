"""These benchmarks count sysbench's transactions a second, with clients on all nodes."""

import statistics
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from pathlib import Path

from bench import contenders, everyday, load, page, sysbench, turns
from bench.scale import Scale
from bench.sysbench import Endpoint, Result
from bench.systems import Systems, proxies
from bench.workloads import Workload

CLIENTS = (3, 48)
COMMITTING_CLIENTS = 96
READERS, WRITERS = 12, 3
LEVELS = ("node", "session")
SYNC_DELAYS_MS = (1, 4)
POINT_SELECT = str(Path(__file__).with_name("point_select.lua"))
INSERTS = Workload(requests=(("INSERT INTO {table} (id, k, c, pad) VALUES (0, {id}, '{c}', '{pad}')",),))
"""This is the statement of `oltp_insert`, for clients whose logins must stay out of the measurement."""


def _rates(systems: list[list[Result]]) -> list[str]:
    return page.compared([[result.rate for result in results] for results in systems], ",.0f")


async def commits(systems: Systems, scale: Scale) -> page.Values:
    """Measure INSERTs on all three systems, and then what one costs the leader's node at the least."""
    await systems.start(galera=True)
    # A single client takes the first port, which is the leader's here.
    cluster = contenders.wolfscale(systems.cluster)
    ports = (await cluster.settle()).ports
    endpoints = (systems.single, replace(systems.wolfscale, ports=ports), systems.galera)
    table = []
    for clients in (1, *CLIENTS):
        work = partial(sysbench.run, script="oltp_insert", clients=clients, seconds=scale.seconds)
        found = await systems.take_turns(f"oltp_insert, {clients} clients", work, endpoints, scale.rounds)
        table.append([clients, *_rates(found)])
    take = partial(turns.take, cluster, warm_up_seconds=scale.warm_up_seconds, seconds=scale.seconds)
    async with load.logged_in(ports, INSERTS, COMMITTING_CLIENTS) as crowd:
        crowded = [await take(await cluster.settle(), crowd) for _ in range(scale.rounds)]
    commit_us = statistics.median(1e6 * turn["cores"][0]["node"] / turn["rate"] for turn in crowded)
    return {
        "rows": page.rows(table),
        "seconds": scale.seconds,
        "committing_clients": COMMITTING_CLIENTS,
        "commit_us": commit_us,
        "commit_rate": round(1e6 / commit_us, -2),
    }


async def reads_beside_writers(systems: Systems, scale: Scale) -> page.Values:
    """Measure point selects at each consistency level while other clients write."""
    await systems.start()

    def work(endpoint: Endpoint) -> tuple[float, float]:
        run = partial(sysbench.run, endpoint, seconds=scale.seconds)
        options = [f"--consistency={endpoint.name}"] if endpoint.name in LEVELS else []
        with ThreadPoolExecutor() as pool:
            writes = pool.submit(run, script="oltp_update_index", clients=WRITERS)
            return run(*options, script=POINT_SELECT, clients=READERS).rate, writes.result().rate

    endpoints = (systems.single, *(replace(systems.wolfscale, name=level) for level in LEVELS))
    found = await systems.take_turns("reads and writes a second", work, endpoints, scale.rounds)
    table = [
        [name, *page.compared([[pair[place] for pair in pairs] for pairs in found], ",.0f")]
        for place, name in enumerate(("reads", "writes"))
    ]
    return {"rows": page.rows(table), "readers": READERS, "writers": WRITERS, "seconds": scale.seconds}


async def slower_disks(systems: Systems, scale: Scale) -> page.Values:
    """Measure INSERTs and the schema file on the single server and on WolfScale while syncs are delayed."""
    await systems.start()
    _, follower = await proxies(systems.cluster)
    schema = partial(everyday.run_file, path=everyday.write_schema(systems.directory, scale))
    table: dict[str, list[str]] = {}
    for delay in SYNC_DELAYS_MS:
        with systems.slow_syncs(delay):
            for clients in CLIENTS:
                label = f"`oltp_insert`, {clients} clients, transactions/s"
                work = partial(
                    sysbench.run, script="oltp_insert", clients=clients, seconds=scale.slow_disk_seconds
                )
                endpoints = (systems.single, systems.wolfscale)
                results = await systems.take_turns(f"+{delay} ms, {label}", work, endpoints, scale.rounds)
                table.setdefault(label, []).extend(_rates(results))
            label = "the [schema file](#everyday-work) through a follower, seconds"
            endpoints = (systems.single, follower)
            seconds = await systems.take_turns(f"+{delay} ms, schema file", schema, endpoints, scale.rounds)
            table.setdefault(label, []).extend(page.compared(seconds, ".2f"))
    return {
        "rows": page.rows([label, *cells] for label, cells in table.items()),
        "delays": SYNC_DELAYS_MS,
        "seconds": scale.slow_disk_seconds,
    }
