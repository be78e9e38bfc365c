"""`DemoCluster` starts, kills, pauses and queries the nodes of a cluster on one machine, printing nothing."""

import shutil
import signal
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from contextlib import asynccontextmanager
from dataclasses import replace
from enum import Enum

import pymysql
import trio

from wolfscale.api.client import fetch_status
from wolfscale.api.errors import ApiError
from wolfscale.api.models import NodeStatus
from wolfscale.app.admin import admin_connection_info
from wolfscale.demo.accounts import account_statements, database_statement, users_statement
from wolfscale.demo.conditions import Condition, Statuses, describe, has_writable, serving, writable_node
from wolfscale.demo.errors import DemoError, NodeEndedError, WaitedInVainError
from wolfscale.demo.plan import ClusterPlan, NodePlan, free_ports
from wolfscale.demo.processes import (
    NodeProcess,
    is_alive,
    kill_now,
    send_signal,
    server_processes,
    start_node_process,
    wait_ended,
    with_descendants,
)
from wolfscale.demo.servers import DatabaseAccess, Row, query_server

DEFAULT_WAIT_SECONDS = 180.0
# Three servers may have to be initialized on one slow disk.
START_WAIT_SECONDS = 180.0
STOP_WAIT_SECONDS = 60.0
# Each status request takes milliseconds from the work that is being waited for.
_POLL_SECONDS = 0.2
_STATUS_TIMEOUT_SECONDS = 2.0
_LOG_TAIL_LINES = 15

Reporter = Callable[[str], None]


class Part(Enum):
    """A part selects which of a node's processes an operation affects."""

    NODE = "node"
    """This part is the `wolfscale` process and its workers."""
    MARIADB = "mariadb"
    BOTH = "both"


class DemoCluster:
    """A demo cluster controls the nodes of a plan as child processes.

    Nodes are numbered from 1. Methods that send signals return at once. Methods that wait have a timeout, and
    raise `WaitedInVainError` with the state that they found. Only `statuses`, `wait_for` and `query` may be
    called from several tasks at once.

    Args:
        plan: the initial nodes; more can be added later.
        access: a function that returns the socket and credentials of a node's MariaDB.

    Attributes:
        access: the function that returns the socket and credentials of a node's MariaDB.
    """

    def __init__(self, plan: ClusterPlan, *, access: DatabaseAccess = admin_connection_info) -> None:
        self._plan = plan
        self.access = access
        self._processes: dict[int, NodeProcess] = {}
        self._expected_dead: set[int] = set()

    @property
    def plan(self) -> ClusterPlan:
        """Return the cluster's current plan, including nodes that were added later."""
        return self._plan

    @property
    def numbers(self) -> tuple[int, ...]:
        """Return the numbers of all nodes."""
        return tuple(node.number for node in self._plan.nodes)

    def node(self, number: int) -> NodePlan:
        """Return the plan of the node with this number."""
        return next(node for node in self._plan.nodes if node.number == number)

    # Starting and stopping

    def launch(self, number: int, *, bootstrap: bool = False) -> None:
        """Start a node's process without waiting for it; use `wait_for` to wait until it serves."""
        if self.is_running(number):
            raise DemoError(f"node-{number} is already running")
        node = self.node(number)
        self._expected_dead.discard(number)
        self._processes[number] = self.start_process(node, bootstrap=bootstrap)

    def start_process(self, node: NodePlan, *, bootstrap: bool) -> NodeProcess:
        """Run `wolfscale start` for a node; subclasses may override this to start it differently."""
        return start_node_process(node.config_path, node.log_path, bootstrap=bootstrap)

    async def start(self, report: Reporter = lambda _: None) -> None:
        """Write the configurations, start all nodes, and create the demo's account and database.

        The first node bootstraps the cluster, or rejoins it if the directory already holds one.
        """
        self._plan.write()
        first, *others = self.numbers
        report(f"starting {self.node(first).name}")
        self.launch(first, bootstrap=True)
        if not others or not self._has_state(others):
            await self.wait_for(
                has_writable, f"{self.node(first).name} to accept writes", START_WAIT_SECONDS, report
            )
        for number in others:
            report(f"starting {self.node(number).name}")
            self.launch(number)
        await self.wait_for(serving(*self.numbers), "all nodes to serve", START_WAIT_SECONDS, report)
        await self.create_account()

    def _has_state(self, numbers: Iterable[int]) -> bool:
        """Return whether any of these nodes has data from an earlier run, and so counts toward the quorum."""
        return any(self.node(number).data_dir.exists() for number in numbers)

    async def create_account(self) -> None:
        """Create the demo's account, database and table on the leader, unless they already exist."""
        await self.on_writable([*account_statements(), database_statement(), users_statement()])

    def add_node(self) -> int:
        """Plan, but do not start, a node on free ports with all others as peers; return its number."""
        number = max(self.numbers) + 1
        mysql_port, http_port, peer_port = free_ports(3)
        node = NodePlan(
            number=number,
            directory=self._plan.directory / f"node-{number}",
            mysql_port=mysql_port,
            http_port=http_port,
            peer_port=peer_port,
        )
        self._plan = replace(self._plan, nodes=(*self._plan.nodes, node))
        self._plan.write_node(node)
        return number

    def wipe(self, number: int) -> None:
        """Remove a stopped node's data, as a new disk would."""
        if self.is_running(number):
            raise DemoError(f"node-{number} is running: stop it before its data is removed")
        shutil.rmtree(self.node(number).data_dir, ignore_errors=True)

    async def terminate(self, number: int, timeout_seconds: float = STOP_WAIT_SECONDS) -> int:
        """Stop a node gracefully (SIGTERM) and return its exit code.

        Raises:
            WaitedInVainError: the node has not exited in time; it is left running.
        """
        process = self._processes[number]
        self._expected_dead.add(number)
        if process.poll() is None:
            process.terminate()
        with trio.move_on_after(timeout_seconds):
            await wait_ended(process.pid)
        exit_code = process.poll()
        if exit_code is None:
            raise WaitedInVainError(f"node-{number} to stop", timeout_seconds, self.log_tail(number))
        return exit_code

    async def stop(self) -> bool:
        """Stop all nodes concurrently, and return whether each exited cleanly within a minute.

        Afterwards no process of the cluster is left, whatever was done to it. The method is shielded from
        cancellation, because nothing else would clean up.
        """
        results: list[bool] = []
        with trio.CancelScope(shield=True):
            self.resume_all()
            running = [number for number in self._processes if self.is_running(number)]
            async with trio.open_nursery() as nursery:
                for number in running:
                    nursery.start_soon(self._stop_one, number, results)
            for number in self.numbers:
                self.kill(number, Part.BOTH)
        return all(results)

    async def _stop_one(self, number: int, results: list[bool]) -> None:
        try:
            results.append(await self.terminate(number) == 0)
        except WaitedInVainError:
            results.append(False)

    # Injecting failures

    def is_running(self, number: int) -> bool:
        """Return whether a node's process exists, even if it is paused."""
        process = self._processes.get(number)
        return process is not None and process.poll() is None

    def exit_code(self, number: int) -> int | None:
        """Return a node's exit code or the negated number of its fatal signal, or None while it runs."""
        return self._processes[number].poll()

    def process_id(self, number: int) -> int:
        """Return the id of a node's main process."""
        return self._processes[number].pid

    def mariadb_process_ids(self, number: int) -> list[int]:
        """Return the pids of the MariaDB servers on a node's data; more than one indicates a fault."""
        return server_processes(self.node(number).directory)

    def process_ids(self, number: int, part: Part = Part.BOTH) -> list[int]:
        """Return the ids of a node's processes in the given part, with the `wolfscale` processes first."""
        servers = self.mariadb_process_ids(number)
        node: list[int] = []
        if part is not Part.MARIADB and self.is_running(number):
            node = with_descendants(self.process_id(number), without=servers)
        return node + (servers if part is not Part.NODE else [])

    def kill(self, number: int, part: Part = Part.BOTH) -> None:
        """Send SIGKILL to a node, its MariaDB or both, and return when the processes have exited."""
        pids = self.process_ids(number, part)
        if part is not Part.MARIADB:
            self._expected_dead.add(number)
        kill_now(pids)
        if part is not Part.MARIADB and (process := self._processes.get(number)) is not None:
            process.wait()

    def pause(self, number: int, part: Part = Part.BOTH) -> None:
        """Freeze a node's processes (SIGSTOP)."""
        send_signal(self.process_ids(number, part), signal.SIGSTOP)

    def resume(self, number: int, part: Part = Part.BOTH) -> None:
        """Resume a node's paused processes (SIGCONT)."""
        send_signal(self.process_ids(number, part), signal.SIGCONT)

    def resume_all(self) -> None:
        """Resume all paused processes of the cluster, so that they can be stopped."""
        for number in self.numbers:
            self.resume(number)

    async def wait_dead(self, pids: Iterable[int], timeout_seconds: float = DEFAULT_WAIT_SECONDS) -> None:
        """Wait until all of these processes have exited, whether or not they have been reaped."""
        wanted = list(pids)
        with trio.move_on_after(timeout_seconds):
            for pid in wanted:
                await wait_ended(pid)
            return
        alive = [pid for pid in wanted if is_alive(pid)]
        raise WaitedInVainError("processes to end", timeout_seconds, f"alive: {alive}")

    # Querying and waiting

    async def status(self, number: int) -> NodeStatus | None:
        """Return a node's own status, or None if the node does not respond within two seconds."""
        try:
            return await fetch_status(self.node(number).endpoint, timeout_seconds=_STATUS_TIMEOUT_SECONDS)
        except ApiError:
            return None

    async def statuses(self) -> dict[int, NodeStatus | None]:
        """Fetch the status of all nodes concurrently."""
        found: dict[int, NodeStatus | None] = dict.fromkeys(self.numbers)

        async def ask(number: int) -> None:
            found[number] = await self.status(number)

        async with trio.open_nursery() as nursery:
            for number in self.numbers:
                if self.is_running(number):
                    nursery.start_soon(ask, number)
        return found

    async def wait_for(
        self,
        condition: Condition,
        what: str,
        timeout_seconds: float = DEFAULT_WAIT_SECONDS,
        report: Reporter = lambda _: None,
    ) -> Statuses:
        """Poll the status of all nodes until a condition holds, and return those statuses.

        Args:
            condition: a predicate from `conditions`.
            what: the words that complete "waiting for ..." in the error message.
            timeout_seconds: the maximum time to wait.
            report: called with a line of progress whenever the statuses change.

        Raises:
            WaitedInVainError: the condition did not hold in time.
            NodeEndedError: a node's process exited unexpectedly.
        """
        found: Statuses = {}
        reported = ""
        with trio.move_on_after(timeout_seconds):
            while True:
                self.check_processes()
                found = await self.statuses()
                if condition(found):
                    return found
                if (now := _progress(found)) != reported:
                    report(now)
                    reported = now
                await trio.sleep(_POLL_SECONDS)
        raise WaitedInVainError(what, timeout_seconds, describe(found))

    async def wait_writable(self, *, other_than: int | None = None) -> int:
        """Wait until a node other than `other_than` accepts writes, and return its number."""
        found = await self.wait_for(
            lambda statuses: writable_node(statuses) not in {None, other_than}, "a node that accepts writes"
        )
        number = writable_node(found)
        assert number is not None
        return number

    def check_processes(self) -> None:
        """Raise `NodeEndedError` if a node has exited without having been stopped or killed."""
        for number, process in self._processes.items():
            if number not in self._expected_dead and process.poll() is not None:
                self._expected_dead.add(number)
                raise NodeEndedError(self.node(number).name, process.returncode, self.log_tail(number))

    def log_tail(self, number: int, lines: int = _LOG_TAIL_LINES) -> str:
        """Return the last lines of a node's log file."""
        try:
            text = self.node(number).log_path.read_text(encoding="utf-8", errors="replace")
        except OSError:
            return ""
        return "\n".join(text.splitlines()[-lines:])

    async def query(self, number: int, sql: str, database: str | None = None) -> tuple[Row, ...]:
        """Run a statement directly on a node's MariaDB with the node's account, bypassing the proxy."""
        [rows] = await self.run_on(number, [sql], database)
        return rows

    async def run_on(
        self, number: int, statements: Sequence[str], database: str | None = None
    ) -> list[tuple[Row, ...]]:
        """Run several statements in one connection directly on a node's MariaDB, and return their rows."""
        return await query_server(self.access(self.node(number).data_dir), statements, database)

    async def on_writable(self, statements: Sequence[str]) -> list[tuple[Row, ...]]:
        """Run idempotent statements on the leader's MariaDB, retrying after a leader change."""
        with trio.move_on_after(DEFAULT_WAIT_SECONDS):
            while True:
                number = await self.wait_writable()
                try:
                    return await self.run_on(number, statements)
                except pymysql.err.OperationalError, pymysql.err.InterfaceError:
                    # The leader may have changed since its status was fetched.
                    await trio.sleep(_POLL_SECONDS)
        raise WaitedInVainError(
            "the node's account on the leader", DEFAULT_WAIT_SECONDS, describe(await self.statuses())
        )


@asynccontextmanager
async def running_cluster(
    plan: ClusterPlan, *, access: DatabaseAccess = admin_connection_info, report: Reporter = lambda _: None
) -> AsyncIterator[DemoCluster]:
    """Start a cluster for the enclosed block, and stop all its processes afterwards; its files remain."""
    cluster = DemoCluster(plan, access=access)
    try:
        await cluster.start(report)
        yield cluster
    finally:
        await cluster.stop()


def _progress(statuses: Statuses) -> str:
    parts = []
    for number, status in statuses.items():
        if status is None:
            parts.append(f"node-{number}: starting")
            continue
        clone = status.database.clone
        detail = f" {clone.received_bytes / 2**20:.0f} MiB from {clone.donor}, {clone.phase}" if clone else ""
        parts.append(f"{status.name}: {status.role.value}, MariaDB {status.database.state.value}{detail}")
    return "; ".join(parts)
