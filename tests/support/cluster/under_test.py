"""A cluster of real nodes for tests: what `DemoCluster` can do, and what only tests do to a cluster."""

import os
import shutil
import signal
import tempfile
import threading
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path

import pymysql
import trio

from tests.support.cluster.clients import Clients
from tests.support.cluster.logs import DOUBTS, logged
from tests.support.cluster.pace import REST_SECONDS, Pace
from tests.support.forked_nodes import ForkedCluster
from tests.support.places import roomy_place
from tests.support.waiting import TIMEOUT, until, until_equal
from wolfscale.api.models import NodeStatus
from wolfscale.app.admin import admin_connection_info
from wolfscale.demo.cluster import STOP_WAIT_SECONDS, Part
from wolfscale.demo.conditions import level, serving, writable_node
from wolfscale.demo.plan import ClusterPlan, NodePlan, Settings, free_ports
from wolfscale.demo.processes import send_signal

WORKERS = int(os.environ.get("WOLFSCALE_TEST_WORKERS", "2"))
"""A node has this many proxy workers where a history is checked, so that sessions meet across processes."""

_PLANTED = "xtrabackup_planted_by_a_test"
"""A clone removes only the files that it knows, and no donor sends one of this name."""


class ClusterUnderTest(ForkedCluster):
    """Three nodes and more on loopback, in a directory of their own.

    Not under pytest's own: unix sockets' paths may have 107 bytes at most.
    """

    def __init__(
        self,
        nodes: int = 3,
        *,
        settings: Settings | None = None,
        node_settings: Mapping[int, Settings] | None = None,
    ) -> None:
        directory = Path(tempfile.mkdtemp(prefix="wolfscale-test-", dir=roomy_place()))
        # MariaDB runs as a user of its own and must reach its data below.
        directory.chmod(0o755)
        # Tests count local reads, which a busy machine must not send to the leader.
        settings = {**(settings or {}), "proxy": {"read_wait_ms": 1000, **(settings or {}).get("proxy", {})}}
        plan = ClusterPlan.with_free_ports(directory, nodes, settings=settings, node_settings=node_settings)
        super().__init__(plan)
        self.clients = Clients(self)
        self._earlier_doubts: dict[int, int] = {}
        self.pace = Pace()
        """Clients in the background keep this pace. Kills, pauses and stops meet them flat out."""
        self.nobody_awaited = threading.Event()
        """Clear during `wait_serving`."""
        self.nobody_awaited.set()

    def remove_files(self) -> None:
        """Remove everything on the disk; the cluster must be stopped."""
        shutil.rmtree(self.plan.directory, ignore_errors=True)

    def forget(self, number: int) -> None:
        """Remove a node that has stopped, and is no member any more, from the plan and from the disk."""
        shutil.rmtree(self.node(number).directory)
        self._plan = replace(
            self._plan, nodes=tuple(node for node in self._plan.nodes if node.number != number)
        )

    def configure(self, number: int, settings: Settings) -> None:
        """Replace some sections of a node's own settings, in the plan and in its file."""
        node = replace(self.node(number), settings={**self.node(number).settings, **settings})
        nodes = tuple(node if each.number == number else each for each in self._plan.nodes)
        self._plan = replace(self._plan, nodes=nodes)
        self.plan.write_node(node)

    # Hurting

    def kill(self, number: int, part: Part = Part.BOTH) -> None:
        """Send SIGKILL to a node, its MariaDB or both, while the clients' commits are under way."""
        with self.pace.hurried():
            super().kill(number, part)

    def pause(self, number: int, part: Part = Part.BOTH) -> None:
        """Freeze a node's processes, while the clients' commits are under way."""
        with self.pace.hurried():
            super().pause(number, part)

    async def terminate(self, number: int, timeout_seconds: float = STOP_WAIT_SECONDS) -> int:
        """Stop a node gracefully, while the clients' commits are under way, and return its exit code."""
        with self.pace.hurried():
            return await super().terminate(number, timeout_seconds)

    def kill_together(self, numbers: Sequence[int]) -> None:
        """`kill -9` all processes of several nodes in one go, as one power switch would."""
        pids = [pid for number in numbers for pid in self.process_ids(number)]
        with self.pace.hurried():
            send_signal(pids, signal.SIGKILL)
        for number in numbers:
            self.kill(number, Part.BOTH)

    async def terminate_together(self, numbers: Sequence[int]) -> None:
        """SIGTERM to several nodes at the same time; each must end with exit code 0."""
        codes: dict[int, int] = {}

        async def terminate(number: int) -> None:
            codes[number] = await self.terminate(number)

        async with trio.open_nursery() as nursery:
            for number in numbers:
                nursery.start_soon(terminate, number)
        assert set(codes.values()) == {0}, codes

    async def kill_server(self, number: int) -> None:
        """`kill -9` a node's MariaDB and wait until the node has noticed."""
        pids = self.mariadb_process_ids(number)
        self.kill(number, Part.MARIADB)
        await self.wait_for(
            lambda statuses: (
                (status := statuses[number]) is not None and status.database.process_id not in pids
            ),
            f"node-{number} to notice that its MariaDB was killed",
        )

    # Waiting

    async def wait_level(self, *numbers: int) -> None:
        """Wait until these nodes (all, when none is given) serve and have applied the same."""
        wanted = numbers or self.numbers
        await self.wait_for(level(*wanted), f"nodes {wanted} to be level")

    async def wait_serving(self, *numbers: int) -> None:
        """Wait until these nodes (all, when none is given) serve, while writers may go on."""
        wanted = numbers or self.numbers
        self.nobody_awaited.clear()
        try:
            await self.wait_for(serving(*wanted), f"nodes {wanted} to serve")
        finally:
            self.nobody_awaited.set()

    async def spare_starting_nodes(self) -> None:
        """Let a client that is a task, and otherwise runs flat out, rest during `wait_serving`."""
        await trio.sleep(0 if self.nobody_awaited.is_set() else REST_SECONDS)

    async def wait_successor(self, old: int) -> int:
        """Wait until another node than `old` takes writes, whatever `old` says of itself."""
        found = await self.wait_for(
            lambda statuses: writable_node({n: s for n, s in statuses.items() if n != old}) is not None,
            f"another node than node-{old} to take writes",
        )
        number = writable_node({n: s for n, s in found.items() if n != old})
        assert number is not None
        return number

    async def wait_checkpointed(self, number: int, index: int) -> None:
        """Wait until a node has applied and checkpointed the log up to an index; a crash then
        needs no clone.
        """
        await self.wait_for(
            lambda found: (status := found[number]) is not None and status.applied.settled_index >= index,
            f"node-{number} to settle its data up to index {index}",
        )

    async def status_of(self, number: int) -> NodeStatus:
        """A node's status, as soon as it responds."""
        return await until(lambda: self.status(number), f"node-{number} to answer")

    async def proxy_counters(self, number: int) -> Counter[str]:
        """Return a node's counters, summed over its workers as they last reported them."""
        proxy = (await self.status_of(number)).proxy
        assert proxy is not None
        return Counter(proxy.counters)

    def followers(self, leader: int) -> list[int]:
        """All nodes but one."""
        return [number for number in self.numbers if number != leader]

    # The data directories

    def plant(self, number: int) -> None:
        """Leave a file in MariaDB's data directory, where it stays until a clone replaces the data."""
        (self.node(number).data_dir / "mysql" / _PLANTED).touch()
        self._earlier_doubts[number] = len(logged(self, number, *DOUBTS))

    def was_cloned(self, number: int) -> bool:
        """Return whether the data directory was replaced since the file was planted."""
        return not (self.node(number).data_dir / "mysql" / _PLANTED).exists()

    def doubts(self, number: int) -> list[str]:
        """Return the reasons for which the node's data was in doubt since the file was planted."""
        return [line["reason"] for line in logged(self, number, *DOUBTS)[self._earlier_doubts[number] :]]

    def keeps_its_data(self, number: int) -> bool:
        """Return whether the data needed neither a clone nor a repair since the file was planted."""
        return not (self.was_cloned(number) or self.doubts(number))

    # Asking

    async def admin(self, number: int) -> pymysql.Connection[pymysql.cursors.Cursor]:
        """A connection to a node's own MariaDB with the node's account, for statements that wait."""
        socket, user, password = admin_connection_info(self.node(number).data_dir)
        # With Python 3.13, a TLS write to a killed server fails the thread's next read from any other.
        return await trio.to_thread.run_sync(
            lambda: pymysql.connect(
                unix_socket=socket,
                user=user,
                password=password,
                autocommit=True,
                read_timeout=int(TIMEOUT),
                ssl_disabled=True,
            )
        )

    async def wait_row_count(self, number: int, sql: str, count: int) -> None:
        """Ask a node's own MariaDB until a query returns so many rows."""

        async def row_count() -> int:
            return len(await self.query(number, sql))

        await until_equal(row_count, count)

    # Nodes that shall not come up

    def stranger(self, settings: Settings | None = None) -> NodePlan:
        """A node that knows all others but is no part of the plan: its files are there, nothing runs."""
        mysql_port, http_port, peer_port = free_ports(3)
        node = NodePlan(
            number=max(self.numbers) + 1,
            directory=Path(tempfile.mkdtemp(prefix="stranger-", dir=self.plan.directory)),
            mysql_port=mysql_port,
            http_port=http_port,
            peer_port=peer_port,
            settings=settings or {},
        )
        node.directory.chmod(0o755)
        self.plan.write_node(node)
        return node

    async def exit_of(self, node: NodePlan, *, bootstrap: bool = False) -> tuple[int, str]:
        """Start a stranger that is expected to end by itself; returns its exit code and what it said."""
        process = self.start_process(node, bootstrap=bootstrap)
        try:
            await until(lambda: process.poll() is not None, f"{node.name} to end")
        finally:
            if process.poll() is None:
                process.kill()
                process.wait()
        return process.returncode, node.log_path.read_text(encoding="utf-8")
