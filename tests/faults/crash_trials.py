"""A trial runs a migration on a cluster, crashes all members at a point, and judges what comes back."""

import itertools
import shutil
import signal
from collections.abc import AsyncIterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import AsyncExitStack, asynccontextmanager
from enum import StrEnum
from pathlib import Path

import pymysql
import trio

from tests.faults.crash_oracle import (
    Migration,
    State,
    creation_of,
    describe_difference,
    is_no_worse,
    plain_goes_on,
    read_state,
    recovered_state,
)
from tests.faults.crash_points import Fault, Place, Point, Step
from tests.faults.crash_tables import FILE_PER_TABLE, SETTING, quoted
from tests.faults.crash_tracer import POLL_SECONDS, Call, Trace, data_directory_of, tracing
from tests.faults.fault_cluster import DiskCluster
from tests.support.cluster.checkpoints import wait_checkpointed
from tests.support.cluster.clients import Client
from tests.support.cluster.proxy import rows
from tests.support.mariadb import scratch_directory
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


class Outcome(StrEnum):
    """A trial that passes ends in one of these ways."""

    KEPT = "kept"
    UNDONE = "undone"
    DAMAGED = "damaged as on a plain server"


class Trials:
    """The trials on one cluster each have a database of their own.

    Attributes:
        damage: This says how the members differ from both allowed states, if the last trial was `DAMAGED`.
        stops: The servers of the last trial were stopped before these calls, as strace shows them.
    """

    def __init__(self, disks: DiskCluster, place: Place) -> None:
        self._disks = disks
        self._cluster = disks.cluster
        self._place = place
        self._numbers = itertools.count()
        self._log_sizes: dict[int, int] = {}
        self._leader = 0
        self.damage = ""
        self.stops: list[str] = []

    async def survey(self, steps: Sequence[Step]) -> dict[Step, list[Call]]:
        """Run the migrations without a fault, and return the calls of these statements."""
        calls: dict[Step, list[Call]] = {step: [] for step in steps}
        for migration in dict.fromkeys(step.migration for step in steps):
            own = sorted((step for step in steps if step.migration == migration), key=lambda step: step.index)
            database, done = self._database_for(migration), 0
            async with self._client() as client:
                await self._run(client, [FILE_PER_TABLE, *creation_of(database)])
                for step in own:
                    await self._run(client, migration.statements[done : step.index])
                    await self._wait_applied()
                    async with tracing(*self._cluster.mariadb_process_ids(self._traced()[0])) as trace:
                        await self._run(client, [step.sql])
                        await self._wait_applied()
                        calls[step] = trace.calls()
                    done = step.index + 1
                await self._run(client, [f"DROP DATABASE {quoted(database)}"])
        return calls

    async def attempt(self, point: Point) -> Outcome:
        """Crash at a point, and finish the migration. After `DAMAGED` the cluster is of no further use.

        Raises:
            AssertionError: a member is worse than the plain server, or status has an error.
            WolfScaleError: the cluster has not come back.
            pymysql.MySQLError: a statement has failed before or after the crash.
        """
        self._log_sizes = {node.number: node.log_path.stat().st_size for node in self._cluster.plan.nodes}
        self.stops, self.damage = [], ""
        copies = scratch_directory("ws-crashed-")
        try:
            outcome = await self._attempt(point, copies)
        finally:
            shutil.rmtree(copies)
        self._cluster.check_side_tasks()
        return outcome

    async def _attempt(self, point: Point, copies: Path) -> Outcome:
        migration, index = point.step.migration, point.step.index
        database, statements = self._database_for(migration), migration.statements
        preceding = [FILE_PER_TABLE, *creation_of(database), *statements[:index]]
        allowed = {"with the statement": migration.states[index + 1]}
        if not await self._run_and_crash(point, preceding, copies):
            allowed = {"without the statement": migration.states[index], **allowed}
        crashed = list(map(Path, await trio.Path(copies).iterdir()))
        async with self._client() as client:
            found = await self._states(database)
            if damage := _differences(found, allowed):
                plain = [await trio.to_thread.run_sync(recovered_state, each, database) for each in crashed]
                _check_no_worse(found, plain, allowed)
                return await self._damaged(damage)
            done = index + all(state != allowed.get("without the statement") for state in found.values())
            await until_equal(self._errors_in_status, [], seconds=FINDINGS_SECONDS, every=0.5)
            try:
                await self._finish(client, migration, database, done)
            except AssertionError as error:
                if all(
                    [
                        await trio.to_thread.run_sync(plain_goes_on, each, database, migration)
                        for each in crashed
                    ]
                ):
                    raise
                return await self._damaged(str(error))
        await until_equal(self._errors_in_status, [], seconds=FINDINGS_SECONDS, every=0.5)
        return Outcome.KEPT if done > index else Outcome.UNDONE

    async def _finish(self, client: Client, migration: Migration, database: str, done: int) -> None:
        await self._run(client, [f"USE {quoted(database)}", *migration.statements[done:]])
        at_end = {"at the end of the migration": migration.states[len(migration.statements)]}
        damage = _differences(await self._states(database), at_end)
        assert not damage, damage
        await self._run(client, [f"DROP DATABASE {quoted(database)}"])

    async def _damaged(self, damage: str) -> Outcome:
        self.damage = "\n".join([damage, *await self._errors_in_status()])
        return Outcome.DAMAGED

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

    def _database_for(self, migration: Migration) -> str:
        return f"{migration.word}_{next(self._numbers)}"

    async def _run(self, client: Client, statements: Sequence[str]) -> None:
        for statement in statements:
            try:
                if statement.startswith(SETTING):
                    await self._wait_applied(self._cluster.numbers)
                    for number in self._cluster.numbers:
                        await self._cluster.query(number, statement)
                else:
                    await trio.to_thread.run_sync(rows, client, statement)
            except pymysql.MySQLError as error:
                raise AssertionError(f"{statement} has failed: {error}") from error

    async def _wait_checkpointed(self) -> None:
        """Wait until no crash can take anything of the set-up, whose engine may have no transactions."""
        await self._wait_applied(self._cluster.numbers)
        await wait_checkpointed(self._cluster, self._leader)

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

    async def _run_and_crash(self, point: Point, preceding: Sequence[str], copies: Path) -> bool:
        """Run a migration up to a point, crash and restart; return whether the client has got an OK.

        For a generated table, `copies` gets the files of each traced server as the crash has left them.
        """
        cluster = self._cluster
        async with self._client() as client, AsyncExitStack() as stack:
            sender = stack.enter_context(ThreadPoolExecutor(1))
            servers = {n: pid for n in cluster.numbers for pid in cluster.mariadb_process_ids(n)}
            everything = [pid for number in cluster.numbers for pid in cluster.process_ids(number)]
            await self._run(client, preceding)
            kept, traces = {}, []
            if point.step.migration.is_generated:
                await self._wait_checkpointed()
                kept = {data_directory_of(servers[n]): copies / str(n) for n in self._traced()}
            if point.call:
                await self._wait_applied()
                for number in self._traced():
                    traces.append(await stack.enter_async_context(tracing(servers[number], point.call)))
            response = sender.submit(rows, client, point.step.sql)
            await self._reach(traces, response)
            victims = list(servers.values()) if point.fault is Fault.SERVER else everything
            send_signal(victims, signal.SIGSTOP)
            self.stops = [line for trace in traces if (line := trace.stopped_at())]
            await self._crash(point.fault, list(servers.values()), kept)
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

    async def _crash(self, fault: Fault, servers: Sequence[int], kept: dict[Path, Path]) -> None:
        cluster = self._cluster
        if fault is Fault.POWER:
            await self._disks.cut_power(*cluster.numbers)
            for disk in self._disks.disks.values():
                await trio.to_thread.run_sync(disk.remount)
        for directory, copy in kept.items():
            await trio.run_process(["cp", "-a", directory, copy])
        if fault is Fault.POWER:
            for number in cluster.numbers:
                cluster.launch(number)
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

    async def _states(self, database: str) -> dict[str, State]:
        cluster = self._cluster
        await self._wait_applied(cluster.numbers)
        return {
            node.name: await trio.to_thread.run_sync(read_state, cluster.access(node.data_dir), database)
            for node in cluster.plan.nodes
        }

    async def _errors_in_status(self) -> list[str]:
        return [
            f"error in the status of {node.name}: {finding.what}"
            for node in self._cluster.plan.nodes
            for finding in (await fetch_diagnosis(node.endpoint)).findings
            if finding.severity is Severity.ERROR
        ]


def _differences(found: dict[str, State], allowed: dict[str, State]) -> str:
    """Return how servers differ from each allowed state, or nothing if they all have the same of these."""
    if any(all(state == wanted for state in found.values()) for wanted in allowed.values()):
        return ""
    return "\n".join(
        f"{name} against a plain server {when}:{describe_difference(state, wanted)}"
        for when, wanted in allowed.items()
        for name, state in found.items()
    )


def _check_no_worse(found: dict[str, State], plain: Sequence[State], allowed: dict[str, State]) -> None:
    """Check that damage which a plain server has too explains why the members are not all right."""
    report = [
        _differences(found, allowed),
        *(_differences({"plain recovery": each}, allowed) for each in plain),
    ]
    damaged = [state for state in found.values() if state not in allowed.values()]
    is_explained = all(any(is_no_worse(state, each, allowed.values()) for each in plain) for state in damaged)
    if not (damaged and is_explained):
        raise AssertionError("\n".join(report))
