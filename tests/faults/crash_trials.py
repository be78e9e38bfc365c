"""A trial runs a migration on a cluster, crashes all members at a point, and judges what comes back."""

import itertools
import signal
from collections.abc import AsyncIterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import AsyncExitStack, asynccontextmanager

import pymysql
import trio

from tests.faults.crash_migrations import MIGRATIONS
from tests.faults.crash_oracle import creation_of, describe_difference, plain_states, read_state
from tests.faults.crash_points import Fault, Place, Point, Step
from tests.faults.crash_tracer import POLL_SECONDS, Call, Trace, tracing
from tests.faults.fault_cluster import DiskCluster
from tests.support.cluster.clients import Client
from tests.support.cluster.proxy import rows
from tests.support.waiting import TIMEOUT, until, until_equal
from wolfscale.api.client import fetch_diagnosis
from wolfscale.api.dashboard_models import Severity
from wolfscale.demo.conditions import level, writable_node
from wolfscale.demo.processes import kill_now, send_signal
from wolfscale.demo.writers import connect

SECOND_FOLLOWER_SECONDS = 1.0
"""One stopped follower waits at most so long for the other, since its node would soon replace the server."""
FINDINGS_SECONDS = 20.0
SHOWN_WARNINGS = 15


class Trials:
    """The trials on one cluster each have a database of their own.

    Attributes:
        stops: The servers of the last trial were stopped before these calls, as strace shows them.
    """

    def __init__(self, disks: DiskCluster, place: Place) -> None:
        self._disks = disks
        self._cluster = disks.cluster
        self._place = place
        self._names = (f"trial_{number}" for number in itertools.count())
        self._log_sizes: dict[int, int] = {}
        self._leader = 0
        self.stops: list[str] = []

    async def survey(self, steps: Sequence[Step]) -> dict[Step, list[Call]]:
        """Run the migrations without a fault, and return the calls of these statements."""
        calls: dict[Step, list[Call]] = {step: [] for step in steps}
        for name, statements in MIGRATIONS.items():
            if not (own := sorted((s for s in steps if s.migration == name), key=lambda step: step.index)):
                continue
            database, done = next(self._names), 0
            async with self._client() as client:
                await _run(client, creation_of(database))
                for step in own:
                    await _run(client, statements[done : step.index])
                    await self._wait_applied()
                    async with tracing(*self._cluster.mariadb_process_ids(self._traced()[0])) as trace:
                        await _run(client, [step.sql])
                        await self._wait_applied()
                        calls[step] = trace.calls()
                    done = step.index + 1
                await _run(client, [f"DROP DATABASE {database}"])
        return calls

    async def attempt(self, point: Point) -> bool:
        """Crash at a point, finish the migration, and return whether the statement outlived the crash.

        Raises:
            AssertionError: a member differs from the plain server, or status has an error.
            WolfScaleError: the cluster has not come back.
            pymysql.MySQLError: a statement has failed before or after the crash.
        """
        self._log_sizes = {node.number: node.log_path.stat().st_size for node in self._cluster.plan.nodes}
        self.stops = []
        name, index, database = point.step.migration, point.step.index, next(self._names)
        statements = MIGRATIONS[name]
        is_acknowledged = await self._run_and_crash(point, [*creation_of(database), *statements[:index]])
        async with self._client() as client:
            allowed = {index + 1: "after the acknowledged statement"}
            if not is_acknowledged:
                allowed = {index: "without the statement", index + 1: "with the statement"}
            done = await self._compare(name, database, allowed)
            await _run(client, [f"USE {database}", *statements[done:]])
            await self._compare(name, database, {len(statements): "at the end of the migration"})
            await until_equal(self._errors_in_status, [], seconds=FINDINGS_SECONDS, every=0.5)
            await _run(client, [f"DROP DATABASE {database}"])
        self._cluster.check_side_tasks()
        return done > index

    def warnings(self) -> list[str]:
        """Return the first warnings and errors that each node has logged during the last trial."""
        found = []
        for number, size in self._log_sizes.items():
            lines = (
                self._cluster.node(number).log_path.read_bytes()[size:].decode(errors="replace").splitlines()
            )
            found += [f"node-{number}: {line}" for line in lines if " info " not in line][:SHOWN_WARNINGS]
        return found

    @asynccontextmanager
    async def _client(self) -> AsyncIterator[Client]:
        """Wait until all members are level, and connect to the leader's proxy."""
        cluster = self._cluster
        self._leader = writable_node(await cluster.wait_for(level(*cluster.numbers), "all nodes to be level"))
        port = cluster.node(self._leader).mysql_port
        with await trio.to_thread.run_sync(lambda: connect(port, read_timeout=int(TIMEOUT))) as client:
            yield client

    def _followers(self) -> list[int]:
        return [number for number in self._cluster.numbers if number != self._leader]

    def _traced(self) -> list[int]:
        return self._followers() if self._place is Place.FOLLOWERS else [self._leader]

    async def _wait_applied(self, numbers: Sequence[int] | None = None) -> None:
        """Wait until these servers, by default the traced ones, have applied all that the leader has."""
        for number in set(numbers or self._traced()) - {self._leader}:
            [(position,)] = await self._cluster.query(self._leader, "SELECT @@gtid_binlog_pos")
            waited = await self._cluster.query(
                number, f"SELECT MASTER_GTID_WAIT('{position}', {TIMEOUT - 1})"
            )
            assert waited == ((0,),), f"node-{number} has not applied {position}"

    async def _run_and_crash(self, point: Point, preceding: Sequence[str]) -> bool:
        """Run a migration up to a point, crash and restart; return whether the client has got an OK."""
        cluster = self._cluster
        async with self._client() as client, AsyncExitStack() as stack:
            sender = stack.enter_context(ThreadPoolExecutor(1))
            servers = {n: pid for n in cluster.numbers for pid in cluster.mariadb_process_ids(n)}
            everything = [pid for number in cluster.numbers for pid in cluster.process_ids(number)]
            await _run(client, preceding)
            traces = []
            if point.call:
                await self._wait_applied()
                for number in self._traced():
                    traces.append(await stack.enter_async_context(tracing(servers[number], point.call)))
            response = sender.submit(rows, client, point.step.sql)
            await self._reach(traces, response)
            victims = list(servers.values()) if point.fault is Fault.SERVER else everything
            send_signal(victims, signal.SIGSTOP)
            self.stops = [line for trace in traces if (line := trace.stopped_at())]
            await self._crash(point.fault, list(servers.values()))
            # A proxy that outlives its server may still acknowledge the statement.
            return await trio.to_thread.run_sync(response.exception) is None

    async def _reach(self, traces: Sequence[Trace], response: Future) -> None:
        """Wait until the traced servers have stopped, or have finished the statement without that call."""

        async def wait_stopped() -> None:
            await until(lambda: any(map(Trace.stopped_at, traces)), "the point", every=POLL_SECONDS)
            with trio.move_on_after(SECOND_FOLLOWER_SECONDS):
                await until(lambda: all(map(Trace.stopped_at, traces)), every=POLL_SECONDS)
            nursery.cancel_scope.cancel()

        async with trio.open_nursery() as nursery:
            nursery.start_soon(wait_stopped)
            await trio.to_thread.run_sync(response.result, abandon_on_cancel=True)
            await self._wait_applied()
            nursery.cancel_scope.cancel()

    async def _crash(self, fault: Fault, servers: Sequence[int]) -> None:
        cluster = self._cluster
        if fault is Fault.POWER:
            await self._disks.cut_power(*cluster.numbers)
            await self._disks.restore_power(*cluster.numbers)
        elif fault is Fault.NODE:
            for action, number in itertools.product((cluster.kill, cluster.launch), cluster.numbers):
                action(number)
        else:
            kill_now(servers)
        await cluster.wait_for(
            lambda found: all(
                each and each.database.process_id not in {None, *servers} for each in found.values()
            ),
            "all servers to start again",
        )

    async def _compare(self, migration: str, database: str, allowed: dict[int, str]) -> int:
        """Return after which of the allowed numbers of statements the plain server was as all members are."""
        cluster, wanted = self._cluster, plain_states()[migration]
        await self._wait_applied(cluster.numbers)
        found = {
            node.name: await trio.to_thread.run_sync(read_state, cluster.access(node.data_dir), database)
            for node in cluster.plan.nodes
        }
        for done in allowed:
            if all(state == wanted[done] for state in found.values()):
                return done
        raise AssertionError(
            "\n".join(
                f"{name} against a plain server {when}:{describe_difference(state, wanted[done])}"
                for done, when in allowed.items()
                for name, state in found.items()
            )
        )

    async def _errors_in_status(self) -> list[str]:
        return [
            f"error in the status of {node.name}: {finding.what}"
            for node in self._cluster.plan.nodes
            for finding in (await fetch_diagnosis(node.endpoint)).findings
            if finding.severity is Severity.ERROR
        ]


async def _run(client: Client, statements: Sequence[str]) -> None:
    def run() -> None:
        for statement in statements:
            try:
                rows(client, statement)
            except pymysql.MySQLError as error:
                raise AssertionError(f"{statement} has failed: {error}") from error

    await trio.to_thread.run_sync(run)
