"""This module runs the systems that the sections share: WolfScale, the single MariaDB, and Galera."""

import contextlib
import os
import signal
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from unittest.mock import patch

import trio

from bench import servers, sysbench
from bench.scale import FULL
from bench.sysbench import Endpoint
from wolfscale.app.admin import admin_connection_info
from wolfscale.demo import ClusterPlan, DemoCluster
from wolfscale.demo.conditions import level, writable_node
from wolfscale.demo.plan import free_ports


def compile_library(name: str, directory: Path) -> str:
    """Compile one of this package's C files for LD_PRELOAD, and return the library's path."""
    library = directory / f"{name}.so"
    source = Path(__file__).with_name(f"{name}.c")
    subprocess.run(["gcc", "-O2", "-shared", "-fPIC", "-o", library, source], check=True)
    library.chmod(0o755)
    return str(library)


def interrupt_at_sigterm() -> None:
    """Let SIGTERM stop the servers as Ctrl-C does."""
    # A script's background job starts with SIGINT ignored, and would then ignore SIGTERM too.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    signal.signal(signal.SIGTERM, lambda *_: signal.raise_signal(signal.SIGINT))


class Systems:
    """This class starts the systems when a section first needs them, and keeps them for the next one.

    Attributes:
        directory: All files of the run are below this directory.
        cluster: This is the WolfScale cluster, if it runs.
        single_server: This is the baseline, if it runs.
        galera_servers: These are Galera's nodes, if they run.
    """

    cluster: DemoCluster
    single_server: servers.Server

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.galera_servers: list[servers.Server] = []
        self._running = False
        self._delay_path = directory / "sync-delay"
        self._delay_path.write_bytes(bytes(4))
        self._delay_path.chmod(0o644)
        self._slow_sync = compile_library("slow_sync", directory)

    async def start(self, *, galera: bool = False) -> None:
        """Start WolfScale and the single MariaDB, and Galera if it is asked for, unless they run."""
        if self._running and (self.galera_servers or not galera):
            return
        await self.stop()
        place = Path(tempfile.mkdtemp(dir=self.directory))
        await trio.Path(place).chmod(0o755)
        settings = {"proxy": {"max_connections": FULL.sessions + 1000}}
        plan = ClusterPlan.with_free_ports(place / "wolfscale", settings=settings)
        ports = iter(free_ports(13))
        self.cluster = DemoCluster(plan, access=admin_connection_info)
        self.single_server = servers.plan_single(place / "single", next(ports))
        self.galera_servers = servers.plan_galera(place / "galera", ports) if galera else []
        self._running = True
        with patch.dict(os.environ, LD_PRELOAD=self._slow_sync, SLOW_SYNC_FILE=str(self._delay_path)):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(trio.to_thread.run_sync, servers.start_single, self.single_server)
                nursery.start_soon(trio.to_thread.run_sync, servers.start_galera, self.galera_servers)
                await self.cluster.start()
                await self.cluster.on_writable([f"CREATE DATABASE IF NOT EXISTS {sysbench.DATABASE}"])
                await self.wait_level()
                await trio.to_thread.run_sync(sysbench.prepare, self.wolfscale)
        await self.wait_level()

    async def stop(self) -> None:
        """Kill all systems; nothing needs their data again."""
        if self._running:
            self._running = False
            for server in (self.single_server, *self.galera_servers):
                server.kill()
            for number in self.cluster.numbers:
                self.cluster.kill(number)
            # This finds a server that a node was just starting.
            await self.cluster.stop()

    @property
    def single(self) -> Endpoint:
        """Return the endpoint of the baseline."""
        return Endpoint("single MariaDB", (self.single_server.port,))

    @property
    def wolfscale(self) -> Endpoint:
        """Return the endpoint of all three WolfScale nodes."""
        return Endpoint("WolfScale", tuple(node.mysql_port for node in self.cluster.plan.nodes))

    @property
    def galera(self) -> Endpoint:
        """Return the endpoint of all three Galera nodes."""
        return Endpoint("Galera", tuple(server.port for server in self.galera_servers))

    async def wait_level(self) -> int | None:
        """Wait until WolfScale's followers have applied everything, and return the leader's number."""
        statuses = await self.cluster.wait_for(level(*self.cluster.numbers), "all nodes to be level")
        return writable_node(statuses)

    @contextlib.contextmanager
    def slow_syncs(self, milliseconds: int) -> Iterator[None]:
        """Make each sync of all systems take longer while the block runs."""
        # The processes have mapped the file, so it must not be truncated.
        with self._delay_path.open("r+b") as file:
            os.pwrite(file.fileno(), (1000 * milliseconds).to_bytes(4, sys.byteorder), 0)
            try:
                yield
            finally:
                os.pwrite(file.fileno(), bytes(4), 0)

    async def take_turns[Figure](
        self, label: str, work: Callable[[Endpoint], Figure], endpoints: Sequence[Endpoint], rounds: int
    ) -> list[list[Figure]]:
        """Run blocking work at each endpoint in each round, and return the figures of each endpoint."""
        figures: list[list[Figure]] = [[] for _ in endpoints]
        for _ in range(rounds):
            for endpoint, own in zip(endpoints, figures, strict=True):
                # A backlog of the last turn would slow this one down.
                await self.wait_level()
                own.append(figure := await trio.to_thread.run_sync(work, endpoint))
                shown = f"{figure:.2f}" if isinstance(figure, float) else figure
                print(f"{label}, {endpoint.name}: {shown}", flush=True)
        return figures


async def leader_and_follower(cluster: DemoCluster) -> tuple[int, int]:
    """Return the numbers of the leader and of one follower."""
    leader = await cluster.wait_writable()
    return leader, next(number for number in cluster.numbers if number != leader)


async def proxies(cluster: DemoCluster) -> tuple[Endpoint, Endpoint]:
    """Return the endpoints of the leader and of one follower, for work that has a single client."""
    leader, follower = (cluster.node(number).mysql_port for number in await leader_and_follower(cluster))
    return Endpoint("leader", (leader,)), Endpoint("follower", (follower,))
