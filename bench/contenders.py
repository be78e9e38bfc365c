"""This module describes the systems that take turns: which processes form their machines, and their ports."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass

import trio

from bench.processor_time import processes
from bench.servers import Server
from wolfscale.demo import DemoCluster
from wolfscale.demo.conditions import level, writable_node

SINGLE, WOLFSCALE = "single MariaDB", "WolfScale"
GALERA, GALERA_FRESH = "Galera", "Galera, `wsrep_sync_wait=1`"


@dataclass(frozen=True, slots=True, kw_only=True)
class Layout:
    """A layout shows a system's machines at one moment, the leader's first.

    Attributes:
        ports: Clients reach each machine at this port.
        machines: These are each machine's process ids, by the part that they play.
        term: This is the term of WolfScale's leader; other systems have none.
    """

    ports: tuple[int, ...]
    machines: Sequence[Mapping[str, Sequence[int]]]
    term: int | None = None

    def process_ids(self, place: int) -> list[int]:
        """Return the ids of all processes of one machine."""
        return [pid for pids in self.machines[place].values() for pid in pids]


@dataclass(frozen=True, slots=True, kw_only=True)
class Contender:
    """A contender is a system as its clients use it.

    Attributes:
        name: The results have this name.
        settle: This function waits until the system has applied all writes, and returns its layout.
        session: Each client sends these statements after its login.
    """

    name: str
    settle: Callable[[], Awaitable[Layout]]
    session: tuple[str, ...] = ()


def single(server: Server) -> Contender:
    """Return the contender that the others are measured in."""

    async def settle() -> Layout:
        return Layout(ports=(server.port,), machines=[{"MariaDB": [server.process.pid]}])

    return Contender(name=SINGLE, settle=settle)


def wolfscale(cluster: DemoCluster, name: str = WOLFSCALE) -> Contender:
    """Return a WolfScale cluster as a contender."""

    async def settle() -> Layout:
        statuses = await cluster.wait_for(level(*cluster.numbers), "all nodes to be level")
        leader = writable_node(statuses)
        numbers = sorted(cluster.numbers, key=lambda number: number != leader)
        return Layout(
            ports=tuple(cluster.node(number).mysql_port for number in numbers),
            machines=[processes(cluster, number) for number in numbers],
            term=statuses[leader].term,
        )

    return Contender(name=name, settle=settle)


def galera(servers: Sequence[Server], proxies: Mapping[int, int]) -> list[Contender]:
    """Return Galera without and with fresh reads; `proxies` has each machine's HAProxy by its port."""
    machines = [
        {"proxy": [pid], "MariaDB": [server.process.pid]}
        for pid, server in zip(proxies.values(), servers, strict=True)
    ]

    async def settle() -> Layout:
        for server in servers:
            await trio.to_thread.run_sync(server.wait_for, "SHOW STATUS LIKE 'wsrep_local_recv_queue'", "0")
        return Layout(ports=tuple(proxies), machines=machines)

    return [
        Contender(name=GALERA, settle=settle),
        Contender(name=GALERA_FRESH, settle=settle, session=("SET SESSION wsrep_sync_wait = 1",)),
    ]
