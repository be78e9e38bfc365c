"""The copy creates the definitions, loads the rows in rounds, and ends with the triggers and the events.

It begins wherever the records say that it stands, so `start` and `resume` run the same code. A dump
is never followed, so its copy also takes the other engines' tables, and opens the databases.
"""

import time
from collections.abc import Callable, Collection
from functools import partial

import trio
from msgspec.structs import replace

from wolfscale.cluster.client.target import on_leader
from wolfscale.errors import first_leaf
from wolfscale.importing.commands.at_finish import copy_unfollowed
from wolfscale.importing.commands.cluster import Cluster, define, drop_databases, same
from wolfscale.importing.commands.start import refresh_accounts
from wolfscale.importing.copy import catalog
from wolfscale.importing.copy.catalog import Definition, Kind
from wolfscale.importing.copy.definitions import Definer
from wolfscale.importing.copy.exact import made_exact
from wolfscale.importing.copy.pending import PendingTables
from wolfscale.importing.copy.rounds import INTERRUPTIONS, Rounds
from wolfscale.importing.errors import ImportFailed, SourceUnavailable
from wolfscale.importing.events import copy_events
from wolfscale.importing.follow.follower import catch_up, trouble_of
from wolfscale.importing.keys import unsealed
from wolfscale.importing.records import (
    Applied,
    Copying,
    Pending,
    Phase,
    Plan,
    Trouble,
    deleting,
    locked,
    storing,
)
from wolfscale.importing.sequences import advance_sequences
from wolfscale.importing.source import Position, end_of_binlog
from wolfscale.mysql.client import Connection

REPORT_SECONDS = 1.0
PAUSES = (0.2, 0.5, 1, 2, 4, 8, 15, 30, 60, 60, 60, 60)
"""The copy waits for these seconds after attempts in a row that complete no table, and then stops."""


async def copy(
    cluster: Cluster, plan: Plan, *, jobs: int, report: Callable[[Copying], None], say: Callable[[str], None]
) -> None:
    """Copy what the cluster still lacks, and hand the source over to the leader's follower.

    Args:
        cluster: the cluster.
        plan: the result of `start` or `resume`.
        jobs: the number of sessions that read, and of those that load.
        report: is told of the progress about once a second.
        say: is told of each interruption.

    Raises:
        ImportFailed: the copy has stopped, and can be resumed.
    """
    await cluster.wait_closed(plan.databases)
    work = _Copy(await cluster.alone(plan), plan, jobs)
    try:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(work.keep_reporting, report)
            await work.run(say)
            nursery.cancel_scope.cancel()
    except ExceptionGroup as group:
        if not isinstance(error := first_leaf(group), ImportFailed):
            raise
        if trouble := trouble_of(error):
            await work.change(storing(trouble))
        raise error from error.__cause__


class _Copy:
    """A copy makes attempts, each of which reads the records anew."""

    def __init__(self, cluster: Cluster, plan: Plan, jobs: int) -> None:
        self._cluster = cluster
        self._target = cluster.target
        self._plan = plan
        self._jobs = jobs
        self._source = unsealed(plan.sealed, cluster.secret)
        self._rounds: Rounds | None = None

    async def run(self, say: Callable[[str], None]) -> None:
        failures = 0
        while True:
            try:
                await self._attempt(say, is_stuck=failures > 1)
                return
            except* INTERRUPTIONS as group:
                reason = str(first_leaf(group))
            failures = 1 if self._rounds and self._rounds.copied else failures + 1
            self._rounds = None
            if failures > len(PAUSES):
                raise ImportFailed(f"{failures} attempts in a row have failed: {reason}")
            say(f"trying again: {reason}")
            await self.change(storing(Trouble(reason=reason)))
            await trio.sleep(PAUSES[failures - 1])

    async def keep_reporting(self, report: Callable[[Copying], None]) -> None:
        newest = same(await self._cluster.state(), self._plan).copying or Copying(at=0)
        while True:
            if self._rounds and (progress := self._rounds.progress()):
                report(newest := progress)
            # Unlike `change`, this does not wait for a long transaction that holds the position.
            sql = storing(replace(newest, at=time.time()))
            await on_leader(self._target, partial(Connection.query, sql=sql))
            await trio.sleep(REPORT_SECONDS)

    async def change(self, *statements: str) -> None:
        await self._cluster.change(
            lambda state: statements if same(state, self._plan).plan.phase is Phase.COPYING else ()
        )

    async def _attempt(self, say: Callable[[str], None], *, is_stuck: bool) -> None:
        databases = self._plan.databases
        # Views and stored programs need their definers.
        await self._refresh_accounts()
        await self.change(deleting(Trouble))
        stored = await on_leader(self._target, partial(locked, kind=Pending)) or await self._define()
        pending = PendingTables(self._target, self._plan, stored)
        advance = partial(catch_up, self._source, self._target, pending)
        self._rounds = rounds = Rounds(self._plan, self._source, self._target, pending, advance)
        # DDL on one table may end each piece that has it before any other table is complete.
        while await rounds.run(self._jobs, shares_pieces=not is_stuck or rounds.copied > 0):
            pass
        if self._plan.is_dump:
            await copy_unfollowed(self._cluster, self._plan, say)
        position, definitions = await self._definitions({Kind.DATABASE, Kind.TRIGGER})
        await advance(position)
        await self._refresh_accounts()
        await self._create(definitions)
        async with await self._source.connect() as theirs:
            await advance_sequences(theirs, self._target, databases)
            await copy_events(theirs, self._target, databases, enable=False)
        if self._plan.is_dump:
            await self.change(deleting(Pending, Applied), storing(replace(self._plan, phase=Phase.FINISHED)))
        else:
            await self.change(deleting(Pending), storing(replace(self._plan, phase=Phase.FOLLOWING)))

    async def _define(self) -> Pending:
        """Create all objects but the triggers, which would fire while rows are loaded."""
        began = time.time()
        position, definitions = await self._definitions(set(Kind) - {Kind.TRIGGER})
        tables = {each.name.table: each for each in definitions if each.name.kind is Kind.TABLE}
        pending = Pending(tables=frozenset(tables) - self._plan.unfollowed)
        for table in map(tables.__getitem__, pending.tables):
            if "\n) ENGINE=InnoDB" not in table.statement:
                raise ImportFailed(f"{table.name} is not InnoDB: convert it on the source")
        await drop_databases(self._target, self._plan.databases)
        await self._create(definitions)
        # Grants on tables need their tables.
        await self._refresh_accounts()
        await self.change(storing(pending), storing(Applied(position=position, current_at=began)))
        return pending

    async def _definitions(self, kinds: Collection[Kind]) -> tuple[Position, list[Definition]]:
        """Return a position and the definitions there, which are the same before and after it."""
        async with await self._source.connect() as theirs:

            async def read() -> list[Definition]:
                names = await catalog.list_objects(theirs, self._plan.databases)
                return [await catalog.read_definition(theirs, name) for name in names if name.kind in kinds]

            await catalog.prepare(theirs)
            definitions = [await made_exact(theirs, each) for each in await read()]
            position = await end_of_binlog(theirs)
            for changed in {*definitions} ^ {*await read()}:
                raise SourceUnavailable(f"DDL on the source has just changed {changed.name}")
        return position, definitions

    async def _create(self, definitions: list[Definition]) -> None:
        listed = partial(
            on_leader, self._target, partial(catalog.list_objects, databases=self._plan.databases)
        )
        if earlier := [name for name in await listed() if name.kind is Kind.TRIGGER]:
            await define(self._target, *(f"DROP TRIGGER IF EXISTS {name.quoted}" for name in earlier))
        await Definer(self._target, is_mysql=self._plan.is_mysql).create(definitions)
        # A statement has its object's name in a character set that may lack some of its characters.
        for name in {each.name for each in definitions}.difference(await listed()):
            raise ImportFailed(f"{name} got another name on the cluster: create it again on the source")

    async def _refresh_accounts(self) -> None:
        plan = same(await self._cluster.state(), self._plan).plan
        async with await self._source.connect() as theirs:
            self._plan = await refresh_accounts(self._cluster, plan, theirs)
