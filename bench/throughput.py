"""These benchmarks count sysbench's transactions a second, with clients on all nodes."""

import statistics
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from pathlib import Path

from bench import everyday, page, sysbench
from bench.scale import Scale
from bench.sysbench import Endpoint, Result
from bench.systems import Systems, proxies

SCRIPTS = ("oltp_point_select", "oltp_insert", "oltp_write_only")
CLIENTS = (3, 48)
READERS, WRITERS = 12, 3
LEVELS = ("node", "session")
SYNC_DELAYS_MS = (1, 4)
POINT_SELECT = str(Path(__file__).with_name("point_select.lua"))


def _rates(systems: list[list[Result]]) -> list[str]:
    return page.compared([[result.rate for result in results] for results in systems], ",.0f")


async def reads_and_commits(systems: Systems, scale: Scale) -> page.Values:
    """Measure each script on the single server, on WolfScale and on Galera."""
    await systems.start(galera=True)
    endpoints = (systems.single, systems.wolfscale, systems.galera)
    table = []
    for script in SCRIPTS:
        for clients in CLIENTS:
            work = partial(sysbench.run, script=script, clients=clients, seconds=scale.seconds)
            found = await systems.take_turns(f"{script}, {clients} clients", work, endpoints, scale.rounds)
            shares = (statistics.median(result.retried_share for result in results) for results in found)
            retried = " / ".join(f"{100 * share:.1f}" for share in shares)
            table.append([f"`{script}`", clients, *_rates(found), retried])
    return {
        "rows": page.rows(table),
        "seconds": scale.seconds,
        "tables": sysbench.TABLES,
        "table_rows": sysbench.ROWS,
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
