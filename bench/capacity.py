"""This benchmark derives what separate machines would carry from the processor time of each one's processes.

All nodes share the cores here, so transactions a second do not show what a further machine adds.
"""

from collections.abc import Mapping, Sequence
from statistics import fmean

from bench import chart, costs, haproxy, page, sysbench, turns
from bench.scale import Scale
from bench.systems import Systems

READS = ("oltp_point_select", "oltp_read_only")
READ_WRITE, WRITE = "oltp_read_write", "oltp_write_only"
SCRIPTS = (*READS, READ_WRITE, WRITE)
RUNNING_ORDER = (WRITE, *READS, READ_WRITE)
"""Writes come first, since reads leave leases that commits would wait for."""

SINGLE = "single MariaDB"
SPREAD = "WolfScale, clients on all nodes"
FOLLOWERS = "WolfScale, clients on the followers"
ONE_WRITER = "Galera behind HAProxy, one writer"
THREE_WRITERS = "Galera behind HAProxy, three writers"
DIRECT = "Galera without a proxy, three writers"
CHARTED = (SPREAD, FOLLOWERS, ONE_WRITER, THREE_WRITERS)
MACHINES = (3, 5)
READ_SHARES = (0.95, 0.9, 0.8, 0.5)

Found = Mapping[str, Mapping[str, Sequence[costs.Turn]]]
"""These are the turns of all rounds, by script and setup."""


def own_setups(systems: Systems) -> dict[str, turns.Setup]:
    """Return the setups of the single server and of WolfScale."""
    return {
        SINGLE: turns.mariadb([systems.single_server]),
        SPREAD: turns.wolfscale(systems),
        FOLLOWERS: turns.wolfscale(systems, followers_only=True),
    }


async def measure(systems: Systems, scale: Scale) -> page.Values:
    """Load all setups by turns for the time that the run has left, and return every turn."""
    # New servers have tables of one size.
    await systems.stop()
    await systems.start(galera=True)
    galera = systems.galera_servers
    with haproxy.before(galera) as to_each, haproxy.before(galera, writer=galera[0]) as to_one:
        reading = own_setups(systems) | {
            DIRECT: turns.mariadb(galera),
            THREE_WRITERS: turns.mariadb(galera, to_each),
        }
        writing = reading | {ONE_WRITER: turns.mariadb(galera, to_one)}
        work = {script: reading if script in READS else writing for script in RUNNING_ORDER}
        found = await turns.take_rounds(work, scale, systems.began + scale.run_seconds)
    return {
        "turns": found,
        "clients": turns.CLIENTS,
        "seconds": scale.turn_seconds,
        "tables": sysbench.TABLES,
        "table_rows": sysbench.ROWS,
    }


def label(script: str) -> str:
    """Return the name that the page gives to a script of sysbench."""
    return script.removeprefix("oltp_").replace("_", " ")


def time_rows(found: Found) -> str:
    """Return a row for each script and setup, with the times that its capacity comes from."""
    table = []
    for script in SCRIPTS:
        for name, own in found[script].items():
            parts = costs.by_part(own)
            table.append(
                [
                    f"**{label(script)}**, {len(own)} rounds" if name == SINGLE else "",
                    name,
                    *(
                        f"{parts[part]:,.0f}" if part in parts else ""
                        for part in ("proxy", "node", "MariaDB")
                    ),
                    f"{sum(parts.values()):,.0f}",
                    f"{fmean(turn['rate'] for turn in own):,.0f}",
                    f"{fmean(turn['retried'] for turn in own):.0%}",
                ]
            )
    return page.rows(table)


def _capacity(found: Found, script: str, name: str) -> costs.Capacity:
    # A Galera cluster with one writer still reads on all nodes.
    measured = THREE_WRITERS if name == ONE_WRITER and script in READS else name
    return costs.capacity(found[script][measured], found[script][SINGLE])


def _read_costs(found: Found, script: str) -> tuple[float, float]:
    [single] = costs.by_machine(found[script][SINGLE])
    leader, *followers = costs.by_machine(found[script][FOLLOWERS])
    return sum(followers) / single, leader / single


def figures(found: Found) -> page.Values:
    """Return the chart, the summary's figures and all tables, from the same turns."""
    capacities = {name: [_capacity(found, script, name) for script in SCRIPTS] for name in (*CHARTED, DIRECT)}
    reads = {label(script): _read_costs(found, script) for script in READS}
    write = 1 / _capacity(found, WRITE, SPREAD).value
    mixes = [
        [f"{share:.0%}"]
        + [
            f"{costs.carried(machines=count, share=share, read=read, read_on_leader=led, write=write):.1f}"
            for read, led in reads.values()
            for count in MACHINES
        ]
        for share in READ_SHARES
    ]
    spread, followers, one_writer, three_writers = ([each.value for each in capacities[n]] for n in CHARTED)
    return {
        "chart": chart.draw([label(script) for script in SCRIPTS], {n: capacities[n] for n in CHARTED}),
        "spread": spread,
        "followers": followers,
        "one_writer": one_writer,
        "three_writers": three_writers,
        "capacities": page.rows([name, *row] for name, row in capacities.items()),
        "times": time_rows(found),
        "reads": page.rows([name, *(f"{each:.2f}" for each in row)] for name, row in reads.items()),
        "mixes": page.rows(mixes),
        "write": write,
        "machines": MACHINES,
    }
