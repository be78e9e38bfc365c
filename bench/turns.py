"""This module loads systems by turns, and measures the processor time that a transaction costs a machine."""

import ctypes
import mmap
import os
import subprocess
import tempfile
import time
import traceback
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from enum import IntEnum
from pathlib import Path

import trio

from bench import sysbench
from bench.costs import Turn
from bench.processor_time import processes, seconds_of
from bench.scale import Scale
from bench.servers import Server
from bench.systems import Systems

CLIENTS = 24
WARM_UP_SECONDS = 0.2
TIMEOUT_SECONDS = 60
COUNTED = str(Path(__file__).with_name("counted.lua"))


@dataclass(frozen=True, slots=True, kw_only=True)
class Layout:
    """A layout gives the ports that clients use, and each machine's process ids by the part they play."""

    ports: tuple[int, ...]
    machines: Sequence[Mapping[str, Sequence[int]]]


Setup = Callable[[], Awaitable[Layout]]
"""A setup waits until its system has applied all writes, and returns its layout."""


def wolfscale(systems: Systems, *, followers_only: bool = False) -> Setup:
    """Return the setup of a WolfScale cluster, whose first machine is the leader's."""

    async def settled() -> Layout:
        cluster, leader = systems.cluster, await systems.wait_level()
        numbers = sorted(cluster.numbers, key=lambda number: number != leader)
        ports = tuple(cluster.node(number).mysql_port for number in numbers)
        machines = [processes(cluster, number) for number in numbers]
        return Layout(ports=ports[1:] if followers_only else ports, machines=machines)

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

    _fields_ = [(name, ctypes.c_int64) for name in ("command", "paused", "attempts", "transactions")]


@dataclass(frozen=True, slots=True, kw_only=True)
class _Load:
    """A load is a running sysbench whose clients stay connected while they pause."""

    process: subprocess.Popen[str]
    clients: Sequence[_Client]

    def tell(self, command: _Command) -> None:
        for client in self.clients:
            client.command = command

    async def pause(self) -> None:
        """Wait until each client has finished a transaction and begins no other."""
        self.tell(_Command.PAUSE)
        while not all(client.paused for client in self.clients):
            if self.process.poll() is not None:
                raise RuntimeError(f"sysbench has ended:\n{self.process.communicate()[0][-1500:]}")
            await trio.sleep(0.01)

    async def run(self, seconds: float) -> float:
        """Count from zero while the clients work; return the seconds until the last of them has paused."""
        for client in self.clients:
            client.attempts = client.transactions = 0
        began = time.monotonic()
        self.tell(_Command.RUN)
        await trio.sleep(seconds)
        await self.pause()
        return time.monotonic() - began


@contextmanager
def _connected(ports: tuple[int, ...], script: str, clients: int) -> Iterator[_Load]:
    command = sysbench.command_for(sysbench.Endpoint(script, ports), COUNTED)
    command += [f"--threads={clients}", "--time=0", "--db-ps-mode=disable"]
    command += [f"--mysql-ignore-errors={sysbench.RETRIED_ERRORS}", "run"]
    with tempfile.NamedTemporaryFile() as file:
        file.truncate(clients * ctypes.sizeof(_Client))
        shared = (_Client * clients).from_buffer(mmap.mmap(file.fileno(), 0))
        environment = {**os.environ, "COUNTED_SCRIPT": script, "COUNTED_FILE": file.name}
        with subprocess.Popen(
            command, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        ) as process:
            load = _Load(process=process, clients=shared)
            try:
                yield load
                load.tell(_Command.LEAVE)
                process.wait(TIMEOUT_SECONDS)
            finally:
                process.kill()


def _seconds(layout: Layout) -> list[dict[str, float]]:
    return [{part: seconds_of(pids) for part, pids in machine.items()} for machine in layout.machines]


async def take_turn(setup: Setup, script: str, seconds: float, clients: int = CLIENTS) -> Turn:
    """Measure whole transactions of clients that have logged in, until all machines have applied them."""
    layout = await setup()
    with trio.fail_after(TIMEOUT_SECONDS), _connected(layout.ports, script, clients) as load:
        await load.pause()
        await load.run(WARM_UP_SECONDS)
        await setup()
        before = _seconds(layout)
        elapsed = await load.run(seconds)
        after = _seconds(layout)
        if await setup() != layout:
            raise RuntimeError("the leader or a process has changed during a turn; use an idle machine")
        # What a server had yet to apply belongs to the cost; a node's responses to our polls do not.
        for machine, settled in zip(after, _seconds(layout), strict=True):
            machine["MariaDB"] = settled["MariaDB"]
        done = sum(client.transactions for client in load.clients)
        return Turn(
            rate=round(done / elapsed, 1),
            retried=round(1 - done / sum(client.attempts for client in load.clients), 4),
            machines=[
                {part: round(1e6 * (new[part] - old[part]) / done, 1) for part in old}
                for old, new in zip(before, after, strict=True)
            ],
        )


async def _round(script: str, setups: Mapping[str, Setup], seconds: float) -> dict[str, Turn]:
    found = {}
    for name, setup in setups.items():
        try:
            turn = await take_turn(setup, script, seconds)
        except (RuntimeError, OSError, trio.TooSlowError):
            # One election must not cost all rounds.
            traceback.print_exc()
            print(f"{script}, {name}: the turn FAILED, and is repeated once", flush=True)
            turn = await take_turn(setup, script, seconds)
        shown = " / ".join(f"{sum(machine.values()):.0f}" for machine in turn["machines"])
        print(f"{script}, {name}: {turn['rate']:.0f}/s, µs by machine: {shown}", flush=True)
        found[name] = turn
    return found


async def take_rounds(
    work: Mapping[str, Mapping[str, Setup]], scale: Scale, deadline: float
) -> dict[str, dict[str, list[Turn]]]:
    """Run each script on its setups, in as many rounds as its share of the time until `deadline` allows.

    The scripts do not alternate, since a proxy remembers how transactions have ended and who has read.
    """
    found: dict[str, dict[str, list[Turn]]] = {}
    fewest, most = scale.capacity_rounds
    for script, setups in work.items():
        share = len(setups) / sum(len(work[other]) for other in work if other not in found)
        end = time.monotonic() + share * (deadline - time.monotonic())
        await _round(script, setups, WARM_UP_SECONDS)
        rounds, took = [], 0.0
        while len(rounds) < fewest or (len(rounds) < most and time.monotonic() + took < end):
            began = time.monotonic()
            # The order alternates, so that no setup always comes after the same one.
            ordered = dict(reversed(setups.items())) if len(rounds) % 2 else setups
            rounds.append(await _round(script, ordered, scale.turn_seconds))
            took = time.monotonic() - began
        found[script] = {name: [each[name] for each in rounds] for name in setups}
    return found
