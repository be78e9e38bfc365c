"""Programs run step by step through the cluster and on the oracle, until a response differs."""

import itertools
import re
from collections.abc import Sequence
from dataclasses import dataclass, field

import trio

from tests.support.differential import allowances
from tests.support.differential.client import Client, Response, shown
from tests.support.differential.events import ReadAmongEvents
from tests.support.differential.program import HOLD, KILL, RELEASE, Loss, Program, Step
from tests.support.differential.servers import ORACLE, Servers
from tests.support.differential.statements import NO_WAITS, PROBE, READ_ONLY_BEGINS, XA_ROLLBACK, xid_of
from tests.support.proxy.raw_client import MODERN_CLIENT, OLD_CLIENT
from wolfscale.demo.accounts import ACCOUNT
from wolfscale.mysql.constants import Capability, Status

_RESHAPED = re.compile(r"(?:INTO|DELETE FROM|ALTER TABLE|TRUNCATE|VIEW) (\S+)")
_run_numbers = itertools.count()


@dataclass(frozen=True, kw_only=True)
class Difference:
    """A difference is the first response of a program, or its final rows, that the oracle did not give.

    Attributes:
        step: the step that differs, or None for the final rows.
        errnos: the error numbers of the oracle and of the cluster, with 0 for none.
        transcript: the statements with their responses, up to the difference.
    """

    program: Program
    step: Step | None
    transcript: tuple[str, ...]
    errnos: tuple[int, int] = (0, 0)
    may_be_chance: bool = False

    def __str__(self) -> str:
        program = self.program
        sessions = ", ".join(
            f"{number}: {'modern' if session.modern else 'old'} client of "
            + (f"follower {session.place}" if session.place else "the leader")
            for number, session in enumerate(program.sessions)
        )
        heading = f"WOLFSCALE_DIFFERENTIAL_PROGRAM={program.name}"
        return "\n  ".join((heading, sessions, *self.transcript))


async def compare(servers: Servers, programs: Sequence[Program]) -> list[Difference]:
    """Run programs that lose their leader in the same way, and return their differences.

    A change of leader takes seconds, so the programs share one, each in a database of its own.
    """
    [loss] = {program.loss for program in programs}
    if loss is Loss.NONE and len(programs) > 1:
        return [found for program in programs for found in await compare(servers, [program])]
    runs = [_Run(servers, program, f"program{slot}") for slot, program in enumerate(programs)]
    for run in runs:
        await run.prepare()
    for run in runs:
        await run.begin()
    # Before MariaDB 11.5 another program's DDL would prevent many replays.
    async with trio.open_nursery() as nursery:
        for run in runs:
            nursery.start_soon(run.open_transactions)
            await run.awaits_loss.wait()
        await servers.lose_leader(loss)
        for run in runs:
            run.is_past_loss.set()
    for run in runs:
        await run.finish()
    if loss is not Loss.NONE:
        await servers.wait_ready()
    for run in runs:
        await run.compare_rows()
    return [run.difference for run in runs if run.difference]


@dataclass(kw_only=True)
class _Twins:
    """Twins are the two clients of one session.

    Attributes:
        allowed: the errors that may yet tell the session of a lost leader.
        before_loss: the history up to the loss of the leader, if there was one.
        is_kill: whether that loss was a kill.
    """

    node: int
    cluster: Client
    oracle: Client
    history: list[tuple[str, Response]] = field(default_factory=list)
    allowed: set[int] = field(default_factory=set)
    before_loss: tuple[tuple[str, Response], ...] = ()
    is_kill: bool = False
    has_ended: bool = False

    async def may_get(self, sql: str, errno: int) -> bool:
        """Return whether the cluster may give a statement this error where the oracle gives none."""
        if errno == allowances.ROLLED_BACK:
            [pong] = await self.oracle.run("COM_PING")
            if allowances.may_lose_snapshot(sql, pong.status):
                return True
        if errno == allowances.SESSION_ENDED and allowances.needs_unknown_state(
            sql, self.before_loss, is_kill=self.is_kill
        ):
            return True
        return errno in self.allowed


class _Run:
    def __init__(self, servers: Servers, program: Program, database: str) -> None:
        self.difference: Difference | None = None
        self.awaits_loss, self.is_past_loss = trio.Event(), trio.Event()
        self._servers = servers
        self._program = program
        self._database = database
        self._number = str(next(_run_numbers))
        self._user = ACCOUNT
        self._sessions: list[_Twins] = []
        self._transcript: list[str] = []
        self._has_lost_leader = self._is_stirred = self._has_retaken = False
        self._planned: list[Step] = []
        """These steps will run during the next read with stops."""

    async def prepare(self) -> None:
        steps = self._program.steps
        tables = {name for step in steps for sql in step.statements for name in _RESHAPED.findall(sql)}
        await self._servers.prepare(self._database, tables | ({"child"} if "parent" in tables else set()))
        if any(sql in READ_ONLY_BEGINS for step in steps for sql in step.statements[:1]):
            # A proxy learns for each user whether read-only transactions must begin on the leader.
            self._user = f"user{self._number}"
            await self._servers.create_account(self._user, self._database)

    async def begin(self) -> None:
        servers, user = self._servers, self._user
        for session in self._program.sessions:
            node = servers.places[session.place]
            await servers.wait_applied(node)
            if any(step.way for step in self._program.steps):
                await servers.brakes.catch_up(node)
            capabilities = MODERN_CLIENT if session.modern else OLD_CLIENT | Capability.MULTI_STATEMENTS
            clients = [
                Client(await servers.connect(n, self._database, capabilities, user)) for n in (node, ORACLE)
            ]
            for client in clients:
                await client.connection.query(NO_WAITS)
            self._sessions.append(_Twins(node=node, cluster=clients[0], oracle=clients[1]))
        await self._run(self._program.before)

    async def open_transactions(self) -> None:
        await self._run(self._program.opening)
        for twins in self._sessions:
            # The proxy copies user variables after a response, and before the next command.
            await twins.cluster.run("COM_PING")
            [pong] = await twins.oracle.run("COM_PING")
            if not self._program.is_replayable:
                twins.allowed = allowances.errors_after_loss(pong.status, twins.history)
            if self._program.loss is not Loss.NONE:
                twins.before_loss, twins.is_kill = tuple(twins.history), self._program.loss is Loss.KILL
        if self._has_retaken and self._program.loss is not Loss.NONE and not self.awaits_loss.is_set():
            self._servers.reached[self._program.loss.value, "either", "after a further try"] += 1
        self.awaits_loss.set()

    async def finish(self) -> None:
        if self._program.loss is not Loss.NONE:
            self._has_lost_leader = True
            self._transcript.append(f"-- after the {self._program.loss.value}")
            await self._run(self._program.after)
        for session, twins in enumerate(self._sessions):
            self._servers.brakes.release(twins.node)
            for client in (twins.cluster, twins.oracle):
                if self.difference:
                    await self._roll_back(session, client)  # a prepared XA transaction outlives its client
                await client.connection.aclose()

    async def compare_rows(self) -> None:
        if self.difference:
            return
        expected = await self._servers.rows(ORACLE, self._database)
        for node in self._servers.places:
            for table, rows in (await self._servers.rows(node, self._database)).items():
                if rows != expected[table]:
                    lines = f"-- rows of {table}", f"MariaDB: {expected[table]}", f"node-{node}:  {rows}"
                    transcript = (*self._transcript, *lines)
                    self.difference = Difference(program=self._program, step=None, transcript=transcript)
                    return

    async def _run(self, steps: Sequence[Step]) -> None:
        for step in steps:
            if step.moment:
                self._planned.append(step)
                continue
            for index, sql in enumerate(step.statements):
                if not (self.difference or self._sessions[step.session].has_ended):
                    run = self._run_among_events if step.way and not index else self._run_statement
                    await run(step, sql.replace("$", self._number))

    async def _run_among_events(self, step: Step, sql: str) -> None:
        twins, planned, self._planned = self._sessions[step.session], self._planned, []
        clients = [each.cluster for each in self._sessions]
        read = ReadAmongEvents(self._servers, clients, twins.node, step, sql, self._transcript)
        got = await read.run(self._database, planned, self._program.loss, self._wait_for_loss)
        twins.has_ended, self._has_retaken = read.kill == KILL, bool(read.retaken)
        for result in await read.repeat([each.oracle for each in self._sessions], got):
            if not self.difference:
                self._judge(step, *result)

    async def _wait_for_loss(self) -> None:
        self.awaits_loss.set()
        await self.is_past_loss.wait()

    async def _run_statement(self, step: Step, sql: str) -> None:
        twins, brakes = self._sessions[step.session], self._servers.brakes
        if sql in (HOLD, RELEASE):
            self._transcript.append(f"{step.session}: {sql}")
            brakes.release(twins.node)
            if sql == HOLD and twins.node != self._servers.places[0]:
                await brakes.hold(twins.node)
            return
        if allowances.lacks_diagnostics(sql, twins.history):
            return
        if self._program.is_calm and "SELECT" in sql and twins.node != self._servers.places[0]:
            await self._servers.wait_calm(twins.node, is_stirred=self._is_stirred)
            self._is_stirred = False
        self._is_stirred |= "LOCK TABLES" in sql or "CALL" in sql or "EXECUTE" in sql
        is_open = any(response[-1].status & Status.IN_TRANS for _, response in twins.history[-1:])
        async with brakes.watching(twins.node, sql, binary=step.binary, in_transaction=is_open):
            got = await twins.cluster.run(sql, binary=step.binary)
        if await twins.may_get(sql, got[-1].errno):
            await self._mirror(step.session, got[-1].errno)
            expected = got
        else:
            expected = await twins.oracle.run(sql, binary=step.binary)
        if sql == PROBE:
            twins.allowed = set()
        self._judge(step, step.session, sql, expected, got)

    def _judge(self, step: Step, session: int, sql: str, expected: Response, got: Response) -> None:
        line = f"{session}{' prepared' * (step.binary and session == step.session)}: {sql}"
        if self._has_lost_leader:
            expected, got = allowances.without_ids(expected), allowances.without_ids(got)
        self._sessions[session].history.append((sql, expected))
        if got == expected:
            self._transcript.append(f"{line}  -> {shown(got)}")
            return
        show = repr if shown(got) == shown(expected) else shown
        self.difference = Difference(
            program=self._program,
            step=step,
            transcript=(*self._transcript, line, f"MariaDB: {show(expected)}", f"cluster: {show(got)}"),
            errnos=(expected[-1].errno, got[-1].errno),
            may_be_chance=allowances.may_be_chance(expected, got),
        )

    async def _mirror(self, session: int, errno: int) -> None:
        """Do on the oracle what an allowed error says has happened."""
        twins = self._sessions[session]
        twins.allowed.discard(errno)
        await self._roll_back(session, twins.oracle)
        if errno == allowances.SESSION_ENDED:
            twins.has_ended = True
            await twins.oracle.run("COM_RESET_CONNECTION")

    async def _roll_back(self, session: int, client: Client) -> None:
        [result] = await client.run("ROLLBACK AND NO CHAIN")
        if result.errno:
            for sql in XA_ROLLBACK.format(xid=xid_of(session)).split(" | "):
                await client.run(sql.replace("$", self._number))
