"""This module gives the single server and a cluster the same methods, for the work of `feature_work`."""

import contextlib
import itertools
import os
import resource
import subprocess
import sys
import time
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager
from pathlib import Path
from unittest.mock import patch

import trio

from bench import servers
from bench.connector import Connector, ConnectorError
from bench.processor_time import processes
from bench.round_trips import ROUND_TRIP_SECONDS, distant
from bench.sysbench import PASSWORD, USER
from bench.systems import leader_and_follower
from wolfscale.demo import ClusterPlan, DemoCluster
from wolfscale.demo.accounts import database_statement
from wolfscale.demo.conditions import level
from wolfscale.demo.plan import NodePlan, free_ports

FILLING_CLIENTS = 4
WAIT_SECONDS = 50


class System(ABC):
    """A system is the single server or a cluster. Its methods block, and are called in a thread of trio's.

    Attributes:
        port: Clients connect to this port, which is a follower's in a cluster.
        command_seconds: The programs that `command` has run have taken this much processor time.
    """

    def __init__(self, port: int, environment: dict[str, str]) -> None:
        self.port = port
        self.command_seconds = 0.0
        self._environment = environment

    def command(self, *words: str | Path, given: bytes = b"") -> bytes:
        """Run a program with this input, and return its output.

        Raises:
            RuntimeError: The program has failed; the message holds its last lines.
        """
        before = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])
        environment = os.environ | self._environment
        done = subprocess.run(words, input=given, env=environment, capture_output=True, check=False)
        self.command_seconds += sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) - before
        if done.returncode != 0:
            output = (done.stdout + done.stderr).decode(errors="replace")
            raise RuntimeError(f"{' '.join(map(str, words))} has failed:\n{output[-1500:]}")
        return done.stdout

    @abstractmethod
    def process_ids(self) -> list[int]:
        """Return the ids of all the system's processes."""

    @abstractmethod
    def wait_applied(self) -> None:
        """Wait until all servers have applied every write."""

    @abstractmethod
    def restart(self) -> None:
        """Stop the machine that the clients use, and start it until it takes statements."""


class Single(System):
    """This system is the single MariaDB."""

    def __init__(self, server: servers.Server) -> None:
        super().__init__(server.port, {})
        self._server = server

    def process_ids(self) -> list[int]:
        assert self._server.process is not None
        return [self._server.process.pid]

    def wait_applied(self) -> None:
        """Return at once, since the server has no replica."""

    def restart(self) -> None:
        self._server.restart()


class Cluster(System):
    """This system is three nodes that run the code which `environment` names.

    Attributes:
        leader: This node leads.
        follower: Clients and commands use this node.
    """

    leader: NodePlan
    follower: NodePlan

    def __init__(self, cluster: DemoCluster, environment: dict[str, str]) -> None:
        super().__init__(0, environment)
        self._cluster = cluster

    def launch(self, number: int, *, bootstrap: bool = False) -> None:
        """Start a node; this must be called in the main thread, with which the node ends."""
        with patch.dict(os.environ, self._environment):
            self._cluster.launch(number, bootstrap=bootstrap)

    async def find_roles(self) -> None:
        """Wait until all nodes are level, and note which one leads."""
        await self._cluster.wait_for(level(*self._cluster.numbers), "all nodes to be level")
        self.leader, self.follower = map(self._cluster.node, await leader_and_follower(self._cluster))
        self.port = self.follower.mysql_port

    def wolfscale(self, *words: str) -> None:
        """Run a command of the cluster's own release on the follower's machine."""
        self.command(sys.executable, "-m", "wolfscale", *words, "--config", self.follower.config_path)

    def process_ids(self) -> list[int]:
        parts = (processes(self._cluster, number).values() for number in self._cluster.numbers)
        return [pid for pids in itertools.chain.from_iterable(parts) for pid in pids]

    def wait_applied(self) -> None:
        trio.from_thread.run(self._applied)

    async def _applied(self) -> None:
        # The servers are asked, since a request for the nodes' status would count as work of the nodes.
        [(position,)] = await self._cluster.query(self.leader.number, "SELECT @@gtid_binlog_pos")
        for number in set(self._cluster.numbers) - {self.leader.number}:
            wait = f"SELECT MASTER_GTID_WAIT('{position}', {WAIT_SECONDS})"
            if await self._cluster.query(number, wait) != ((0,),):
                raise RuntimeError(f"node-{number} has not applied {position} within {WAIT_SECONDS} s")

    def restart(self) -> None:
        trio.from_thread.run(self._cluster.terminate, self.follower.number)
        trio.from_thread.run_sync(self.launch, self.follower.number)
        deadline = time.monotonic() + WAIT_SECONDS
        while time.monotonic() < deadline:
            with contextlib.suppress(ConnectorError), Connector(self.port):
                trio.from_thread.run(self.find_roles)
                return
            time.sleep(0.05)
        raise RuntimeError(f"{self.follower.name} takes no login; see {self.follower.log_path}")


def _fill(port: int, statements: Sequence[str]) -> None:
    def run(share: int) -> None:
        with Connector(port) as client:
            client.run(*statements[share::FILLING_CLIENTS])

    with ThreadPoolExecutor(FILLING_CLIENTS) as threads:
        list(threads.map(run, range(FILLING_CLIENTS)))


@contextlib.contextmanager
def single(directory: Path, tables: Sequence[str]) -> Iterator[Single]:
    """Run the single server, with the tables that these statements create."""
    server = servers.plan_single(directory, *free_ports(1))
    try:
        server.start()
        server.query(database_statement())
        server.query(f"GRANT ALL ON *.* TO {USER}@'%' IDENTIFIED BY '{PASSWORD}'")
        _fill(server.port, tables)
        yield Single(server)
    finally:
        server.kill()


@asynccontextmanager
async def cluster(
    directory: Path, source: Path | None, tables: Sequence[str], *, delayed: bool
) -> AsyncIterator[Cluster]:
    """Run a cluster of the code in `source`, or of the working tree, perhaps with distance between nodes."""
    plan = ClusterPlan.with_free_ports(directory)
    async with distant(plan) if delayed else contextlib.nullcontext((plan, None)) as (plan, distance):
        nodes = DemoCluster(plan)
        system = Cluster(nodes, {"PYTHONPATH": str(source)} if source else {})
        first, *others = nodes.numbers
        try:
            plan.write()
            system.launch(first, bootstrap=True)
            await nodes.create_account()
            # A clone of thousands of tables takes much less time than their DDL on three nodes.
            await trio.to_thread.run_sync(_fill, nodes.node(first).mysql_port, tables)
            for number in others:
                system.launch(number)
            await system.find_roles()
            if distance:
                distance.round_trip_seconds = ROUND_TRIP_SECONDS
            yield system
        finally:
            for number in nodes.numbers:
                nodes.kill(number)
            await nodes.stop()
