"""This benchmark measures what three machines carry, beside one MariaDB on one such machine."""

import trio

from bench import contenders, haproxy, host, page, rounds, sysbench
from bench.scale import Scale
from bench.systems import Systems
from bench.workloads import MIX, PACED, WORKLOADS


async def measure(systems: Systems, scale: Scale) -> page.Values:
    """Measure the single server, WolfScale and Galera on new servers, and return every turn."""
    # New servers have tables of one size.
    await systems.stop()
    await systems.start(galera=True)
    try:
        # MariaDB's default is too low for the overload.
        limit = f"SET GLOBAL max_connections = {2 * rounds.OVERLOAD_CLIENTS}"
        for server in (systems.single_server, *systems.galera_servers):
            await trio.to_thread.run_sync(server.query, limit)
        for server in systems.galera_servers:
            # Galera's users commonly rely on the other nodes, and not on a sync at each commit.
            await trio.to_thread.run_sync(server.query, "SET GLOBAL innodb_flush_log_at_trx_commit = 2")
        with haproxy.before(systems.galera_servers) as proxies:
            single = contenders.single(systems.single_server)
            galera = contenders.galera(systems.galera_servers, proxies)
            clusters = [contenders.wolfscale(systems.cluster), *galera]
            async with host.divided([single, *clusters], host.SHARE) as divided:
                found = await _take_rounds(rounds.Rounds(host=divided, scale=scale), single, clusters)
    finally:
        await systems.stop()
    return found | {
        "share": host.SHARE,
        "clients": rounds.CLIENTS,
        "overload_clients": rounds.OVERLOAD_CLIENTS,
        "moderate": rounds.MODERATE,
        "rounds": scale.capacity_rounds,
        "warm_up_seconds": scale.warm_up_seconds,
        "seconds": scale.turn_seconds,
        "overload_rounds": scale.overload_rounds,
        "overload_seconds": scale.overload_seconds,
        "tables": sysbench.TABLES,
        "table_rows": sysbench.ROWS,
    }


async def _take_rounds(
    take: rounds.Rounds, single: contenders.Contender, clusters: list[contenders.Contender]
) -> page.Values:
    full: dict[str, rounds.Turns] = {}
    paced: dict[str, rounds.Turns] = {}
    rates: dict[str, float] = {}
    found: page.Values = {"full": full, "paced": paced, "rates": rates}
    await take.prepare([single, *clusters])
    for work in WORKLOADS:
        full[work] = await take.at_limit(single, clusters, work)
        if work in PACED:
            rates[work] = rounds.moderate_rate(full[work])
            paced[work] = await take.at_rate([single, *clusters], work, rates[work], take.scale.paced_rounds)
        # These need the mix's rate, and the tables as they are before the writes.
        if work == MIX:
            found["stale"] = await take.stale_reads(clusters, rates[MIX])
            found["usual"], found["crowded"] = await take.overloaded([single, *clusters])
    return found
