"""This benchmark measures one machine at its limit, and calculates from that what a cluster would carry."""

import time
from collections.abc import Mapping
from statistics import fmean

import trio

from bench import chart, costs, haproxy, page, saturation, sysbench, turns
from bench.costs import Clients, Found, Machine
from bench.saturation import Placement
from bench.scale import Scale
from bench.systems import Systems

SECONDS = 400
"""No round is begun that would end later than this after the section's start."""
SCRIPTS = ("oltp_point_select", "oltp_read_only", "mix", "oltp_read_write", "oltp_write_only")
"""The last two change the column that the mix joins on, and more of it on a faster system."""

SINGLE, WOLFSCALE, GALERA = "single MariaDB", "WolfScale", "Galera node with HAProxy"
LEADER, FOLLOWER = "{}'s leader", "{}'s follower"
SPREAD = "WolfScale, clients on all nodes"
FOLLOWERS = "WolfScale, clients on the followers"
GALERA_SPREAD = "Galera behind HAProxy, all nodes"
GALERA_ONE = "Galera behind HAProxy, one node"
GALERA_BARE = "Galera less HAProxy's time, all nodes"
CHARTED = (SPREAD, FOLLOWERS, GALERA_SPREAD, GALERA_ONE)


def single_placement(systems: Systems) -> Placement:
    """Return the placement of clients on the single server."""
    return Placement(setup=turns.mariadb([systems.single_server]), connected=0, measured={0: SINGLE})


def cluster_placements(systems: Systems, name: str = WOLFSCALE) -> list[Placement]:
    """Return the placements of clients on a WolfScale cluster's leader and on a follower."""
    measured = {0: LEADER.format(name), 1: FOLLOWER.format(name)}
    return [
        Placement(setup=turns.wolfscale(systems), connected=place, measured=measured) for place in measured
    ]


async def measure(systems: Systems, scale: Scale) -> page.Values:
    """Measure each kind of machine with its own clients and with another's, and return every turn."""
    deadline = time.monotonic() + SECONDS
    # New servers have tables of one size.
    await systems.stop()
    await systems.start(galera=True)
    galera = systems.galera_servers
    for server in galera:
        # Galera's users commonly rely on the other nodes, and not on a sync at each commit.
        await trio.to_thread.run_sync(server.query, "SET GLOBAL innodb_flush_log_at_trx_commit = 2")
    with haproxy.before(galera) as proxies:
        placements = [
            single_placement(systems),
            *cluster_placements(systems),
            Placement(setup=turns.mariadb(galera, proxies), connected=0, measured={0: GALERA, 1: GALERA}),
        ]
        found = await saturation.take_rounds(placements, SCRIPTS, scale, deadline)
    return {
        "turns": found,
        "clients": saturation.CLIENTS,
        "seconds": scale.turn_seconds,
        "tables": sysbench.TABLES,
        "table_rows": sysbench.ROWS,
    }


def label(script: str) -> str:
    """Return the name that the page gives to a script of sysbench."""
    return script.removeprefix("oltp_").replace("_", " ")


def time_rows(found: Found) -> str:
    """Return a row for each script, machine and place of the clients, with all that was measured."""
    table = []
    for script, machines in found.items():
        for name, machine in machines.items():
            for clients in (each for each in Clients if each in machine):
                rounds = machine[clients]
                parts, totals = costs.by_part(rounds), costs.totals(rounds)
                busy = [turn["busy"] for turn in rounds]
                table.append(
                    [
                        f"**{label(script)}**, {len(rounds)} rounds" if name == SINGLE else "",
                        name if clients is Clients.OWN else "… with another's clients",
                        *(f"{parts[p]:,.0f}" if p in parts else "" for p in ("proxy", "node", "MariaDB")),
                        f"{fmean(totals):,.0f} ({min(totals):,.0f} to {max(totals):,.0f})",
                        f"{fmean(turn['rate'] for turn in rounds):,.0f}",
                        f"{fmean(busy):.0%} ({min(busy):.0%})",
                        f"{fmean(turn['others_busy'] for turn in rounds):.0%}",
                    ]
                )
    return page.rows(table)


def single_cost(machines: Mapping[str, Machine]) -> list[float]:
    """Return what a transaction costs the single server in each round."""
    return costs.totals(machines[SINGLE][Clients.OWN])


def cluster_costs(machines: Mapping[str, Machine], name: str = WOLFSCALE) -> dict[str, list[float]]:
    """Return the rounds' costs to the busiest of three WolfScale machines, by the place of the clients."""
    leader, follower = machines[LEADER.format(name)], machines[FOLLOWER.format(name)]
    return {
        SPREAD: costs.busiest(costs.with_share(leader, 1 / 3), costs.with_share(follower, 1 / 3)),
        FOLLOWERS: costs.busiest(costs.with_share(leader, 0), costs.with_share(follower, 1 / 2)),
    }


def _capacities(machines: Mapping[str, Machine]) -> dict[str, costs.Capacity]:
    node = machines[GALERA]
    systems = cluster_costs(machines) | {
        GALERA_SPREAD: costs.with_share(node, 1 / 3),
        GALERA_ONE: costs.busiest(costs.with_share(node, 1), costs.with_share(node, 0)),
        GALERA_BARE: costs.with_share(node, 1 / 3, without="proxy"),
    }
    return {name: costs.capacity(rounds, single_cost(machines)) for name, rounds in systems.items()}


def _cost_cells(found: Found, name: str, clients: Clients) -> str:
    cells = []
    for machines in found.values():
        rounds = machines[name][clients]
        cost = fmean(costs.totals(rounds)) / fmean(single_cost(machines))
        cells.append(f"{cost:.2f} ({fmean(turn['busy'] for turn in rounds):.0%})")
    return " | ".join(cells)


def figures(found: Found) -> page.Values:
    """Return the chart, the summary's figures and all tables, from the same turns."""
    labels = [label(script) for script in found]
    columns = [_capacities(machines) for machines in found.values()]
    capacities = {name: [column[name] for column in columns] for name in columns[0]}
    members = {"leader": LEADER.format(WOLFSCALE), "follower": FOLLOWER.format(WOLFSCALE), "galera": GALERA}
    return {
        "chart": chart.draw(labels, {name: capacities[name] for name in CHARTED}),
        "workloads": " | ".join(labels),
        "spread": [each.value for each in capacities[SPREAD]],
        "galera_spread": [each.value for each in capacities[GALERA_SPREAD]],
        "capacities": page.rows([name, *row] for name, row in capacities.items()),
        "readme": page.rows(
            [name, *(f"{each.value:.2f}" for each in capacities[name])]
            for name in (SPREAD, GALERA_SPREAD, GALERA_ONE)
        ),
        "single": _cost_cells(found, SINGLE, Clients.OWN),
        "own": {key: _cost_cells(found, name, Clients.OWN) for key, name in members.items()},
        "others": {key: _cost_cells(found, name, Clients.OTHERS) for key, name in members.items()},
        "mix_ms": fmean(single_cost(found["mix"])) / 1000,
        "times": time_rows(found),
    }
