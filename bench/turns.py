"""This module loads a system, and measures the processor time that a transaction costs a machine."""

import ctypes
import mmap
import os
import signal
import subprocess
import tempfile
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass
from enum import IntEnum
from pathlib import Path

import trio

from bench import cores, sysbench
from bench.costs import Turn
from bench.processor_time import processes, seconds_of
from bench.servers import Server
from bench.systems import Systems

WARM_UP_SECONDS = 0.2
FEWEST_TRANSACTIONS = 2
"""Clients begin in step, so they run until they have finished so many transactions each, on average."""
TIMEOUT_SECONDS = 60
COUNTED = str(Path(__file__).with_name("counted.lua"))


@dataclass(frozen=True, slots=True, kw_only=True)
class Layout:
    """A layout gives each machine's port for clients, and its process ids by the part they play."""

    ports: tuple[int, ...]
    machines: Sequence[Mapping[str, Sequence[int]]]

    def process_ids(self, place: int) -> list[int]:
        """Return the ids of all processes of one machine."""
        return [pid for pids in self.machines[place].values() for pid in pids]


Setup = Callable[[], Awaitable[Layout]]
"""A setup waits until its system has applied all writes, and returns its layout."""


def wolfscale(systems: Systems) -> Setup:
    """Return the setup of a WolfScale cluster, whose first machine is the leader's."""

    async def settled() -> Layout:
        cluster, leader = systems.cluster, await systems.wait_level()
        numbers = sorted(cluster.numbers, key=lambda number: number != leader)
        ports = tuple(cluster.node(number).mysql_port for number in numbers)
        machines = [processes(cluster, number) for number in numbers]
        return Layout(ports=ports, machines=machines)

    return settled


def mariadb(servers: Sequence[Server], proxies: Mapping[int, int] | None = None) -> Setup:
    """Return the setup of a single server or of Galera; `proxies` has each machine's HAProxy by its port."""
    machines = [{"MariaDB": [server.process.pid]} for server in servers]
    if proxies:
        machines = [{"proxy": [pid], **own} for pid, own in zip(proxies.values(), machines, strict=True)]

    async def settled() -> Layout:
        if len(servers) > 1:
            for server in servers:
                await trio.to_thread.run_sync(
                    server.wait_for, "SHOW STATUS LIKE 'wsrep_local_recv_queue'", "0"
                )
        return Layout(ports=tuple(proxies or (server.port for server in servers)), machines=machines)

    return settled


class _Command(IntEnum):
    RUN = 0
    PAUSE = 1
    LEAVE = 2


class _Client(ctypes.Structure):
    """This is `counted_client` of counted.lua."""

    _fields_ = [(name, ctypes.c_int64) for name in ("command", "paused", "transactions")]


@dataclass(frozen=True, slots=True, kw_only=True)
class Load:
    """A load is a running sysbench whose clients stay connected while they pause."""

    process: subprocess.Popen[str]
    clients: Sequence[_Client]

    @property
    def transactions(self) -> int:
        """Return the number of transactions that have succeeded in the latest run."""
        return sum(client.transactions for client in self.clients)

    def tell(self, command: _Command) -> None:
        """Give all clients a command, which each obeys after its transaction."""
        for client in self.clients:
            client.command = command
        self.process.send_signal(signal.SIGCONT)

    async def _until(self, condition: Callable[[], bool]) -> None:
        with trio.fail_after(TIMEOUT_SECONDS):
            while not condition():
                if self.process.poll() is not None:
                    raise RuntimeError(f"sysbench has ended:\n{self.process.communicate()[0][-1500:]}")
                await trio.sleep(0.01)

    async def pause(self) -> None:
        """Wait until each client has finished a transaction and begins no other."""
        self.tell(_Command.PAUSE)
        await self._until(lambda: all(client.paused for client in self.clients))
        # Paused clients poll, which would take processor time from another load's turn.
        self.process.send_signal(signal.SIGSTOP)

    async def run(self, seconds: float) -> float:
        """Count from zero while the clients work; return the seconds until the last of them has paused."""
        for client in self.clients:
            client.transactions = 0
        began = time.monotonic()
        self.tell(_Command.RUN)
        await trio.sleep(seconds)
        await self._until(lambda: self.transactions >= FEWEST_TRANSACTIONS * len(self.clients))
        await self.pause()
        return time.monotonic() - began


@contextmanager
def _connected(ports: tuple[int, ...], script: str, clients: int) -> Iterator[Load]:
    command = sysbench.command_for(sysbench.Endpoint(script, ports), COUNTED)
    command += [f"--threads={clients}", "--time=0", "--db-ps-mode=disable", "--rand-type=uniform"]
    command += [f"--mysql-ignore-errors={sysbench.RETRIED_ERRORS}", "run"]
    with tempfile.NamedTemporaryFile() as file:
        file.truncate(clients * ctypes.sizeof(_Client))
        shared = (_Client * clients).from_buffer(mmap.mmap(file.fileno(), 0))
        environment = {**os.environ, "COUNTED_SCRIPT": script, "COUNTED_FILE": file.name}
        environment["COUNTED_DIRECTORY"] = str(Path(COUNTED).parent)
        with subprocess.Popen(
            command, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        ) as process:
            load = Load(process=process, clients=shared)
            try:
                yield load
                load.tell(_Command.LEAVE)
                process.wait(TIMEOUT_SECONDS)
            finally:
                process.kill()


@asynccontextmanager
async def warmed_up(setup: Setup, ports: tuple[int, ...], script: str, clients: int) -> AsyncIterator[Load]:
    """Yield paused clients that have logged in and run a script of sysbench's, or one of this directory."""
    with _connected(ports, script, clients) as load:
        await load.pause()
        await load.run(WARM_UP_SECONDS)
        await setup()
        yield load


async def take_turn(load: Load, setup: Setup, layout: Layout, place: int, seconds: float) -> Turn:
    """Measure what whole transactions cost one machine of a layout, until it has applied them."""
    machine = layout.machines[place]
    before = {part: seconds_of(pids) for part, pids in machine.items()}
    idle = {each: cores.idle_seconds(each) for each in (cores.MEASURED, cores.OTHERS)}
    elapsed = await load.run(seconds)
    busy, others_busy = (max(0, 1 - (cores.idle_seconds(each) - old) / elapsed) for each, old in idle.items())
    after = {part: seconds_of(pids) for part, pids in machine.items()}
    if await setup() != layout:
        raise RuntimeError("the leader or a process has changed during a turn; use an idle machine")
    # What a server had yet to apply belongs to the cost; a node's responses to our polls do not.
    after["MariaDB"] = seconds_of(machine["MariaDB"])
    done = load.transactions
    return Turn(
        rate=round(done / elapsed, 1),
        busy=round(busy, 2),
        others_busy=round(others_busy, 2),
        parts={part: round(1e6 * (after[part] - before[part]) / done, 1) for part in machine},
    )
