"""This benchmark derives what separate machines would carry from the processor time of each one's processes.

All nodes share the cores here, so transactions a second do not show what a further machine adds.
"""

import statistics
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial

import trio

from bench import page, sysbench
from bench.processor_time import processes, seconds_of
from bench.scale import Scale
from bench.servers import Server
from bench.sysbench import Endpoint
from bench.systems import Systems, proxies

READS = ("oltp_point_select", "oltp_read_only")
WRITE = "oltp_write_only"
SCRIPTS = (*READS, "oltp_read_write", WRITE)
CLIENTS, CLIENTS_OF_ONE_NODE, COMMITTING_CLIENTS = 24, 8, 96
MACHINES = (3, 5)
READ_SHARES = (1.0, 0.95, 0.9, 0.8, 0.5)
LEADER, FOLLOWER = 0, 1
"""These are places in a list of WolfScale's machines."""

Machine = Mapping[str, Sequence[int]]
"""A machine is the ids of its processes, by the part that they play."""
Costs = list[dict[str, float]]
"""These are the microseconds that one transaction costs each part of each machine."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Turn:
    """A turn says where how many clients run for how long, and whose processor time is read."""

    endpoint: Endpoint
    machines: Sequence[Machine]
    clients: int
    seconds: int


async def _costs(systems: Systems, script: str, turn: Turn) -> Costs:
    before = [{part: seconds_of(pids) for part, pids in machine.items()} for machine in turn.machines]
    run = partial(sysbench.run, script=script, clients=turn.clients, seconds=turn.seconds)
    result = await trio.to_thread.run_sync(run, turn.endpoint, "--db-ps-mode=disable")
    # What the followers have yet to apply belongs to the cost.
    await systems.wait_level()
    costs = [
        {part: 1e6 * (seconds_of(pids) - old[part]) / result.transactions for part, pids in machine.items()}
        for machine, old in zip(turn.machines, before, strict=True)
    ]
    shown = " / ".join(f"{sum(machine.values()):.0f}" for machine in costs)
    print(f"{script}, {turn.endpoint.name}: {result}, µs by machine: {shown}", flush=True)
    return costs


async def _take_turns(systems: Systems, script: str, turns: Sequence[Turn], rounds: int) -> list[list[Costs]]:
    """Return each turn's costs in each round."""
    found = [[await _costs(systems, script, turn) for turn in turns] for _ in range(rounds)]
    return [list(own) for own in zip(*found, strict=True)]


def _machines(servers: Iterable[Server]) -> list[Machine]:
    return [{"MariaDB": [server.process.pid]} for server in servers]


def _busiest(rounds: Sequence[Costs]) -> list[float]:
    return [max(sum(machine.values()) for machine in costs) for costs in rounds]


def _whole(rounds: Sequence[Costs], place: int) -> list[float]:
    return [sum(costs[place].values()) for costs in rounds]


def _part(rounds: Sequence[Costs], place: int, part: str) -> list[float]:
    return [costs[place][part] for costs in rounds]


def _by_part(rounds: Sequence[Costs], place: int) -> str:
    return " + ".join(f"{statistics.median(_part(rounds, place, part)):,.0f}" for part in rounds[0][place])


def carried(*, machines: int, share: float, read: float, read_on_leader: float, write: float) -> float:
    """Return what a cluster carries in units of a single server, by the formula of docs/sizing.md."""
    return 1 / (share * (read + (machines - 1) * read_on_leader) / machines + (1 - share) * write)


async def measure(systems: Systems, scale: Scale) -> page.Values:
    """Load all nodes of each system, then one WolfScale node alone, and then commit as fast as possible."""
    await systems.start(galera=True)
    cluster = systems.cluster
    first = await cluster.wait_writable()
    # The sort is stable, so the follower of `proxies` comes second.
    nodes = [processes(cluster, number) for number in sorted(cluster.numbers, key=lambda n: n != first)]
    # WolfScale's turns are longer, since its logins cost more and are not what is measured.
    briefly = partial(Turn, clients=CLIENTS, seconds=scale.seconds)
    on_all = partial(Turn, endpoint=systems.wolfscale, machines=nodes, seconds=2 * scale.seconds)
    turns = [
        briefly(endpoint=systems.single, machines=_machines([systems.single_server])),
        on_all(clients=CLIENTS),
        briefly(endpoint=systems.galera, machines=_machines(systems.galera_servers)),
    ]
    leader_alone, follower_alone = (
        Turn(endpoint=endpoint, machines=nodes, clients=CLIENTS_OF_ONE_NODE, seconds=scale.seconds)
        for endpoint in await proxies(cluster)
    )
    capacities, times, reads = [], [], {}
    for script in SCRIPTS:
        alone = [follower_alone, leader_alone] if script in READS else []
        single, ours, galera, *on_one = await _take_turns(systems, script, turns + alone, scale.rounds)
        base, label = _busiest(single), f"`{script}`"
        capacities.append([label, *(f"{page.ratio(base, _busiest(each)):.2f}" for each in (ours, galera))])
        plain, peer = (f"{statistics.median(_busiest(each)):,.0f}" for each in (single, galera))
        times.append([label, plain, _by_part(ours, LEADER), _by_part(ours, FOLLOWER), peer])
        if alone:
            on_follower, on_leader = on_one
            reads[script] = (
                page.ratio(_whole(on_follower, FOLLOWER), base),
                page.ratio(_whole(on_follower, LEADER), base),
                page.ratio(_part(on_follower, FOLLOWER, "proxy"), _part(on_leader, LEADER, "proxy")),
            )
        if script == WRITE:
            write = page.ratio(_busiest(ours), base)
    [inserts] = await _take_turns(systems, "oltp_insert", [on_all(clients=COMMITTING_CLIENTS)], scale.rounds)
    commit_us = statistics.median(_part(inserts, LEADER, "node"))
    if await cluster.wait_writable() != first:
        raise RuntimeError("the leader has changed during the benchmark; repeat it on an idle machine")
    mixes = [
        [f"{share:.0%}"]
        + [
            f"{carried(machines=count, share=share, read=read, read_on_leader=on_leader, write=write):.1f}"
            for read, on_leader, _ in reads.values()
            for count in MACHINES
        ]
        for share in READ_SHARES
    ]
    return {
        "capacities": page.rows(capacities),
        "times": page.rows(times),
        "reads": page.rows([f"`{name}`", *(f"{each:.2f}" for each in row)] for name, row in reads.items()),
        "mixes": page.rows(mixes),
        "write": write,
        "machines": MACHINES,
        "clients": CLIENTS,
        "clients_of_one_node": CLIENTS_OF_ONE_NODE,
        "committing_clients": COMMITTING_CLIENTS,
        "commit_us": commit_us,
        "commit_rate": round(1e6 / commit_us, -2),
    }
