"""This module runs clients that stay logged in between turns, and reads their counters while they work."""

import ctypes
import mmap
import os
import signal
import subprocess
import tempfile
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from contextlib import ExitStack, asynccontextmanager, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import IO

import trio

from bench import sysbench
from bench.workloads import Workload

SCRIPT = str(Path(__file__).with_name("load.lua"))
KEPT_TIMES = 256
TIMEOUT_SECONDS = 60


class Client(ctypes.Structure):
    """A client's orders and counters are `load_client` of load.lua."""

    _fields_ = [
        *((name, ctypes.c_int64) for name in ("runs", "paused", "seed", "reads", "failed", "last_error")),
        ("timed", ctypes.c_int64),
        ("interval_seconds", ctypes.c_double),
        ("requests", ctypes.c_double),
        ("times_seconds", ctypes.c_double * KEPT_TIMES),
    ]


@dataclass(frozen=True, slots=True, kw_only=True)
class Sysbench:
    """A sysbench runs the clients of one port."""

    process: subprocess.Popen[bytes]
    output: IO[bytes]
    clients: Sequence[Client]

    def check(self) -> None:
        """Raise `RuntimeError` with the last lines of the process if that has ended."""
        if self.process.poll() is not None:
            self.output.seek(0)
            raise RuntimeError(f"sysbench has ended:\n{self.output.read()[-1500:].decode(errors='replace')}")


@dataclass(frozen=True, slots=True, kw_only=True)
class Load:
    """A load consists of the clients of one system, by their ports."""

    by_port: Mapping[int, Sysbench]

    @property
    def clients(self) -> list[Client]:
        """Return the clients of all ports."""
        return [client for each in self.by_port.values() for client in each.clients]

    @property
    def process_ids(self) -> list[int]:
        """Return the ids of the clients' processes."""
        return [each.process.pid for each in self.by_port.values()]

    def resume(self, ports: Sequence[int], rate: float = 0, seed: int = 0) -> None:
        """Let the clients send `rate` requests a second at random times, or work without a pause if it is 0.

        At a rate, the same seed gives the clients of each place in `ports` the same requests again.
        """
        clients = [client for port in ports for client in self.by_port[port].clients]
        for number, client in enumerate(clients):
            client.interval_seconds = rate and len(clients) / rate
            client.seed = seed * len(clients) + number
            client.runs = 1
        self._signal(signal.SIGCONT)

    async def pause(self) -> None:
        """Wait until each client has finished its statement or transaction, and begins no other."""
        for client in self.clients:
            client.runs = 0
        with trio.fail_after(TIMEOUT_SECONDS):
            while not all(client.paused for client in self.clients):
                for each in self.by_port.values():
                    each.check()
                await trio.sleep(0.01)
        # Paused clients poll, which would take processor time from another load's turn.
        self._signal(signal.SIGSTOP)

    def _signal(self, number: int) -> None:
        for each in self.by_port.values():
            each.check()
            each.process.send_signal(number)


@contextmanager
def _started(port: int, workload: Workload, session: Sequence[str], count: int) -> Iterator[Sysbench]:
    command = sysbench.command_for(sysbench.Endpoint("load", (port,)), SCRIPT)
    command += [f"--threads={count}", "--time=0", "--mysql-ignore-errors=all", "run"]
    with tempfile.NamedTemporaryFile() as shared, tempfile.TemporaryFile() as output:
        shared.truncate(count * ctypes.sizeof(Client))
        clients = (Client * count).from_buffer(mmap.mmap(shared.fileno(), 0))
        environment = os.environ | {
            "LOAD_FILE": shared.name,
            "LOAD_REQUESTS": "\n".join("\t".join(request) for request in workload.requests),
            "LOAD_SESSION": "\t".join((*session, *workload.session)),
        }
        with subprocess.Popen(command, env=environment, stdout=output, stderr=subprocess.STDOUT) as process:
            try:
                yield Sysbench(process=process, output=output, clients=list(clients))
            finally:
                process.kill()


@asynccontextmanager
async def logged_in(
    ports: Sequence[int], workload: Workload, clients: int, session: Sequence[str] = ()
) -> AsyncIterator[Load]:
    """Yield paused clients, spread evenly over some ports, that have sent the statements of `session`."""
    with ExitStack() as stack:
        count = clients // len(ports)
        by_port = {port: stack.enter_context(_started(port, workload, session, count)) for port in ports}
        load = Load(by_port=by_port)
        await load.pause()
        yield load
