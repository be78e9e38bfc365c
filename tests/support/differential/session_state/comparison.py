"""Many sessions take turns through the cluster and on the oracle, and share the faults between turns."""

import itertools
import re
from collections import Counter, defaultdict
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace

from tests.support.differential.allowances import ROLLED_BACK, SESSION_ENDED
from tests.support.differential.client import NO_RESPONSE, Client, Response, shown
from tests.support.differential.program import Loss
from tests.support.differential.servers import ORACLE, Servers
from tests.support.differential.session_state import statements
from tests.support.differential.session_state.excuses import DIAGNOSTICS, Excuses
from tests.support.differential.session_state.programs import Fault, Program
from tests.support.differential.session_state.statements import RANGE, Statement
from tests.support.proxy.raw_client import MODERN_CLIENT, OLD_CLIENT
from wolfscale.demo.accounts import DATABASE
from wolfscale.mysql.client import Connection

_DATABASE, _USER = "state", "clerk"
_FIRST_GENERATED_ID = 10**9
_table_with_rows = re.compile(r"CREATE TABLE (on_\w+|audit|clients|seen) ").match


@dataclass(frozen=True, kw_only=True)
class Difference:
    """A difference is the first response of a program, or its final rows, that nothing excuses.

    Attributes:
        summary: what kind of difference it is.
        transcript: the statements with their responses, up to the difference.
    """

    program: Program
    summary: str
    transcript: tuple[str, ...]

    def __str__(self) -> str:
        program = self.program
        client = (
            f"{'modern' if program.modern else 'old'} client of "
            + (f"follower {program.place}" if program.place else "the leader")
            + ", which prepares its statements" * program.binary
        )
        heading = f"WOLFSCALE_DIFFERENTIAL_PROGRAM={program.name}  ({self.summary})"
        return "\n  ".join((heading, client, *self.transcript))


class Comparison:
    """This class runs programs in one database, which has the stored programs that they have needed so far.

    Attributes:
        outcomes: how often each excused error came after a change of leader, with 0 for none.
    """

    def __init__(self, servers: Servers) -> None:
        self.outcomes: Counter[int] = Counter()
        self._servers = servers
        self._defined: list[str] = []
        self._ranges = itertools.count(RANGE, RANGE)

    async def create_database(self) -> None:
        """Create the database, the sessions' account and its role on both sides."""
        async with _both_sides(self._servers, self._servers.places[0], DATABASE) as sides:
            await sides.run(f"CREATE DATABASE {_DATABASE} CHARACTER SET utf8mb4")
            await self._servers.create_account(_USER, _DATABASE)
            await sides.run(
                f"CREATE TABLE IF NOT EXISTS {DATABASE}.users (id INT PRIMARY KEY)",
                "CREATE ROLE auditor",
                f"GRANT SELECT ON {DATABASE}.users TO auditor",
                f"GRANT auditor TO {_USER}",
            )

    async def differences(self, programs: Sequence[Program]) -> list[Difference]:
        """Run programs that have the same faults, and return the difference of each that has one."""
        servers, [faults] = self._servers, {program.faults for program in programs}
        runs = [_Run(program, next(self._ranges), self.outcomes) for program in programs]
        # No fault kills this node.
        node = servers.places[2]
        await self._prepare(runs)
        for run in runs:
            await run.connect(servers)
        for part, fault in enumerate((*faults, None)):
            async with _both_sides(servers, node, _DATABASE, user=_USER) as sides:
                for run in runs:
                    await run.take_turn(part, sides)
                for run in runs if fault else ():
                    await run.await_fault(fault, sides)
            if fault is Fault.RELEASE:
                await servers.release_idle_sessions()
            elif fault:
                await servers.wait_ready()
                await servers.lose_leader(Loss(fault.value))
        for run in runs:
            await run.close()
        await servers.wait_ready()
        expected = await self._rows(ORACLE)
        for number in servers.places:
            rows = await self._rows(number)
            for run in runs:
                run.compare_rows(expected[run.first], rows[run.first], number)
        return [run.difference for run in runs if run.difference]

    async def shrink(self, difference: Difference) -> Difference:
        """Return the difference in a program from which no further step can be left out."""
        while shorter := _shorter(difference.program):
            same = [found for found in await self.differences(shorter) if found.summary == difference.summary]
            if not same:
                break
            difference = same[0]
        return difference

    async def _prepare(self, runs: Sequence[_Run]) -> None:
        needed = [sql for run in runs for each in run.program.statements for sql in each.definitions]
        missing = [sql for sql in dict.fromkeys((*statements.SCHEMA, *needed)) if sql not in self._defined]
        self._defined += missing
        # A stored program can change the role only if the session's account is its definer.
        async with _both_sides(self._servers, self._servers.places[0], _DATABASE, user=_USER) as sides:
            await sides.run(*missing)
            for table, row in statements.FIRST_ROWS.items():
                rows = ", ".join(row.format(first=run.first) for run in runs)
                await sides.run(f"INSERT INTO {table} VALUES {rows}")

    async def _rows(self, number: int) -> dict[int, list[str]]:
        """Return the rows on one server, by the first number of the session that has written them."""
        columns = {found[1]: "what" for found in map(_table_with_rows, self._defined) if found}
        columns |= dict.fromkeys(statements.NUMBERED_TABLES, "CONCAT(id, ' ', visits)")
        union = " UNION ALL ".join(
            f"SELECT '{table}', n, {what} FROM {_DATABASE}.{table}" for table, what in columns.items()
        )
        rows = defaultdict(list)
        for table, n, what in await self._servers.query(number, f"{union} ORDER BY 1, 2, 3"):
            rows[int(n) // RANGE * RANGE].append(f"{table}({n}, {what})")
        return rows


class _Sides:
    """These connections to the cluster and to the oracle belong to no program."""

    _ids = itertools.count(_FIRST_GENERATED_ID, 100)

    def __init__(self, cluster: Connection, oracle: Connection) -> None:
        self._cluster, self._oracle = cluster, oracle

    async def run(self, *sqls: str) -> None:
        for connection, sql in itertools.product((self._oracle, self._cluster), sqls):
            await connection.query(sql)

    async def align_counters(self, coming: Sequence[Statement]) -> None:
        """Make both sides generate the same ids next, whatever gaps a fault or another program has left."""
        value = next(self._ids)
        for table in statements.NUMBERED_TABLES:
            if any(statement.mentions(f"INTO {table} ") for statement in coming):
                await self.run(f"INSERT INTO {table} (id, n) VALUES ({value}, 0)")
        if any(statement.mentions("NEXTVAL") for statement in coming):
            await self.run(f"DO SETVAL(tickets, {value})")

    async def is_locked(self, first: int) -> bool:
        result = await self._oracle.query(f"SELECT IS_FREE_LOCK({statements.LOCK_NAME.format(n=first)})")
        return result.rows[0][0] == "0"


@asynccontextmanager
async def _both_sides(servers: Servers, node: int, database: str, **account: str) -> AsyncIterator[_Sides]:
    async with (
        await servers.connect(node, database, MODERN_CLIENT, **account) as cluster,
        await servers.connect(ORACLE, database, MODERN_CLIENT, **account) as oracle,
    ):
        yield _Sides(cluster, oracle)


class _Run:
    def __init__(self, program: Program, first: int, outcomes: Counter[int]) -> None:
        self.program, self.first = program, first
        self.difference: Difference | None = None
        self._outcomes = outcomes
        self._excuses = Excuses(is_ordinary=program.is_ordinary)
        self._numbers = itertools.count(first + 10, 10)
        self._transcript: list[str] = []
        self._shown_id = 0
        self._has_ended = self._was_rolled_back = self._has_lost_leader = False

    async def connect(self, servers: Servers) -> None:
        capabilities = MODERN_CLIENT if self.program.modern else OLD_CLIENT
        self._cluster, self._oracle = [
            Client(await servers.connect(number, _DATABASE, capabilities, _USER))
            for number in (servers.places[self.program.place], ORACLE)
        ]
        if self.program.reads_on_leader:
            await self._cluster.run("SET wolfscale_consistency = 'leader'")

    async def take_turn(self, part: int, sides: _Sides) -> None:
        coming = [statement for step in self.program.parts[part] for statement in step]
        are_aligned = False
        for statement in coming:
            if self._has_ended:
                return
            # The oracle has not had the error 1213 that these would describe.
            if self._was_rolled_back and statement.uses & DIAGNOSTICS:
                continue
            if not are_aligned:
                await sides.align_counters(coming)
            are_aligned = await self._run(statement)

    async def await_fault(self, fault: Fault, sides: _Sides) -> None:
        if not self._has_ended:
            self._transcript.append(f"-- {fault.value}")
            self._excuses.on_fault(fault, holds_lock=await sides.is_locked(self.first))
            self._has_lost_leader |= fault in (Fault.SWITCHOVER, Fault.KILL)

    async def close(self) -> None:
        self._has_ended = True
        for client in (self._cluster, self._oracle):
            await client.connection.aclose()

    def compare_rows(self, expected: list[str], got: list[str], number: int) -> None:
        if got != expected and not self.difference:
            only = [list(Counter(one) - Counter(other)) for one, other in ((expected, got), (got, expected))]
            self._differ("other rows", f"only on MariaDB: {only[0]}", f"only on node-{number}:  {only[1]}")

    async def _run(self, statement: Statement) -> bool:
        """Run a statement, and return whether it has run on both sides."""
        n, binary = next(self._numbers), self.program.binary
        sql = statement.sql.format(n=n, first=self.first, k=1 + n // 10 % 5, id=self._shown_id)
        got = await self._cluster.run(sql, binary=binary)
        self._transcript.append(f"{sql}  -> {shown(got)}")
        # A statement that has sent a result has had an effect.
        if len(got) == 1 and got[0].errno in self._excuses.errors(statement):
            await self._mirror(got[0].errno)
            return False
        if self._excuses.must_end:
            self._differ("a lost lock goes unnoticed", f"expected: error {SESSION_ENDED}")
        elif got != (expected := await self._oracle.run(sql, binary=binary)):
            self._differ_in_response(expected, got)
        else:
            self._excuses.on_response(statement, got, binary=binary)
            self._shown_id = got[-1].insert_id or self._shown_id
            self._outcomes[0] += self._has_lost_leader
        if self.difference:
            await self.close()
        return True

    async def _mirror(self, errno: int) -> None:
        """Do on the oracle what an excused error says has happened."""
        self._outcomes[errno] += 1
        if errno == ROLLED_BACK:
            self._was_rolled_back = True
            self._excuses.on_rollback()
            await self._oracle.run("ROLLBACK")
            return
        if (after := await self._cluster.run("DO 0"))[0].errno != NO_RESPONSE:
            self._differ("the session goes on", f"DO 0  -> {shown(after)}", "expected: a closed connection")
        await self.close()

    def _differ_in_response(self, expected: Response, got: Response) -> None:
        errno = got[-1].errno
        summary = f"error {errno}" if errno not in (0, expected[-1].errno) else "another response"
        show = repr if shown(got) == shown(expected) else shown
        self._differ(summary, f"MariaDB: {show(expected)}", f"cluster: {show(got)}")

    def _differ(self, summary: str, *lines: str) -> None:
        transcript = (*self._transcript, *lines)
        self.difference = Difference(program=self.program, summary=summary, transcript=transcript)


def _shorter(program: Program) -> list[Program]:
    """Return the programs that lack one step of this one."""
    parts = program.parts
    return [
        replace(program, parts=(*parts[:index], part[:step] + part[step + 1 :], *parts[index + 1 :]))
        for index, part in enumerate(parts)
        for step in range(len(part))
    ]
