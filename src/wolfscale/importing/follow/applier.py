"""The applier takes the steps of one binlog dump, and can wait at a position for a comparison."""

import re
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager

from wolfscale.common.tasks.changes import Changes
from wolfscale.importing.copy.pending import PendingTables
from wolfscale.importing.errors import StatementStop
from wolfscale.importing.follow.ddl import DdlRunner
from wolfscale.importing.follow.dump import Dump
from wolfscale.importing.follow.reader import End, Format, Reader, Savepoint, Step
from wolfscale.importing.follow.statements import Scope, Verdict, classify, is_about_trigger, named_tables
from wolfscale.importing.follow.transactions import Transactions
from wolfscale.importing.records import Comparison, Decision, Trouble, deleting, read_state
from wolfscale.importing.source import Position
from wolfscale.mysql.binlog.query import Query
from wolfscale.mysql.catalog import Catalog
from wolfscale.mysql.client import Connection
from wolfscale.mysql.lexer import words_of
from wolfscale.mysql.literals import literal

SHOWN_CHARACTERS = 10_000


class StoppedAt(StatementStop):
    """This stop has the text of its statement, and the position of that statement's end."""

    def __init__(self, reason: str, *, statement: str, position: Position) -> None:
        super().__init__(reason)
        self.statement = statement
        self.position = position


class Applier:
    """One task runs `run`; another may use the rest.

    Args:
        session: the session of `transactions`.
        transactions: the owner of the position.
        ddl: runs DDL.
        scope: the imported databases.
        pending: the tables whose rows are left out, during the copy.
        decision: what the operator has put in the place of a statement.
        clock_offset: by how many seconds the source's clock is ahead of this one.

    Attributes:
        ddl_run: the number of DDL statements on the imported databases that have been reached.
    """

    def __init__(
        self,
        session: Connection,
        transactions: Transactions,
        ddl: DdlRunner,
        *,
        scope: Scope,
        pending: PendingTables | None,
        decision: Decision | None,
        clock_offset: float,
    ) -> None:
        self.ddl_run = 0
        self._session = session
        self._transactions = transactions
        self._ddl = ddl
        self._scope = scope
        self._pending = pending
        self._decision = decision
        self._clock_offset = clock_offset
        self._reader = Reader(transactions.reached.position, scope)
        self._limit: Position | None = None
        self._waits_at: Position | None = None
        self._changes = Changes()

    @property
    def position(self) -> Position:
        """Return the end of the last transaction that has been taken."""
        return self._transactions.reached.position

    @property
    def lag_seconds(self) -> float:
        """Return how old the newest applied change is, if the source has more."""
        return time.time() - self._transactions.reached.current_at

    async def run(self, dump: Dump) -> None:
        """Apply a dump's events, until an error.

        Raises:
            StoppedAt, ImportFailed: the operator must act.
            SourceUnavailable, Superseded, ConnectionLost, ServerError: see the error.
        """
        await self._find_left_out()
        # Otherwise the leader would log a whole batch again for each statement in it (MARIADB.md, 40.1).
        await self._session.query("SET SESSION binlog_annotate_row_events=OFF")
        has_trouble = True
        with closing(self._transactions):
            while True:
                for event in await dump.take():
                    for step in self._reader.read(event):
                        await self._take(step)
                        if has_trouble and isinstance(step, End):
                            await self._transactions.commit(deleting(Trouble))
                            has_trouble = False
                await self._transactions.commit_if_due()
                self._changes.notify()

    async def _take(self, step: Step) -> None:
        transactions, position = self._transactions, self._reader.position
        if isinstance(step, (bytes, Savepoint)):
            await transactions.add(step)
        elif isinstance(step, End):
            at = time.time() if step.timestamp is None else step.timestamp - self._clock_offset
            await transactions.end(position, at, commits=step.commits, has_left_out=step.has_left_out)
            await self._wait_at_limit(position)
        elif isinstance(step, Format):
            await transactions.commit()
            await self._session.query(step.sql)
            await self._session.query("SET time_zone=DEFAULT")  # for generated columns (MARIADB.md, 40.3)
        elif (verdict := classify(step, self._scope)) is not Verdict.IGNORE:
            try:
                await self._define(step, verdict, position)
            except StatementStop as stop:
                text = step.sql[:SHOWN_CHARACTERS].decode(step.codec, "replace")
                raise StoppedAt(str(stop), statement=text, position=position) from stop

    async def _define(self, query: Query, verdict: Verdict | str, position: Position) -> None:
        transactions, decision = self._transactions, self._decision
        self.ddl_run += 1
        instead = decision.instead if decision is not None and decision.position == position else None
        if transactions.has_rows and instead == "":
            return
        if not transactions.has_rows:
            await transactions.commit()
        if instead is None and isinstance(verdict, str):
            raise StatementStop(verdict)
        if transactions.has_rows:
            raise StatementStop("the source has logged a statement among rows, so it can only be skipped")
        if self._pending is not None:
            tables, parents = named_tables(query, self._scope)
            # CREATE ... LIKE leaves its model as it is.
            await self._pending.before_ddl(
                tables[:1] if query.tokens[0].word == "CREATE" else tables, parents
            )
        # The copy creates the triggers at its end.
        if instead != "" and not (self._pending is not None and is_about_trigger(query)):
            is_usable = verdict is not Verdict.RUN_WITHOUT_DATABASE and query.database in self._scope
            database = query.database if is_usable else ""
            await self._ddl.run(query, database=database, instead=instead or "")
        changes = transactions.reached.changes + 1
        await transactions.commit(
            *await self._outdated(query), position=position, attempt=None, changes=changes
        )
        await self._find_left_out()

    async def _outdated(self, query: Query) -> list[str]:
        """Return what restarts a running comparison after a rename, since it takes the tables by name.

        Any comparison restarts after DDL with a generated column, which the check has not seen.
        """
        if re.search(r"\bTABLE .* AS \(", " ".join(token.word for token in query.tokens)):
            return [deleting(Comparison)]
        state = await read_state(self._session) if "RENAME" in words_of(query.tokens) else None
        is_running = state is not None and state.comparison is not None and state.comparison.ended_at is None
        return [deleting(Comparison)] if is_running else []

    async def _find_left_out(self) -> None:
        databases = ", ".join(map(literal, self._scope.databases))
        sequences = await Catalog(self._session.query).names(
            f"table_type = 'SEQUENCE' AND table_schema IN ({databases})"
        )
        pending = self._pending.names if self._pending else ()
        self._reader.left_out = self._scope.choices.unfollowed.union(sequences, pending)

    async def _wait_at_limit(self, position: Position) -> None:
        if self._limit is None or position < self._limit:
            return
        await self._transactions.commit()
        self._waits_at = position
        self._changes.notify()
        await self._changes.wait_until(lambda: self._limit is None or position < self._limit)
        self._waits_at = None

    @contextmanager
    def held(self) -> Iterator[None]:
        """Keep the applier from going past the open transaction, except as `advance` allows."""
        self._limit = self.position
        try:
            yield
        finally:
            self._limit = None
            self._changes.notify()

    async def advance(self, position: Position) -> bool:
        """Let the applier go up to a position, and return whether the cluster's data is exactly there."""
        self._limit = position
        self._changes.notify()
        await self._changes.wait_until(lambda: self._waits_at is not None and self._waits_at >= position)
        return self._waits_at == position

    async def wait_reached(self, position: Position) -> None:
        """Wait until the applier has taken all steps up to a position."""
        await self._changes.wait_until(lambda: self.position >= position)
