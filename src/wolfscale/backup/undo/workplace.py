"""A workplace checks and writes one plan in one session, which has the scratch tables."""

from collections.abc import Awaitable, Callable, Iterable, Sequence
from functools import partial
from itertools import groupby
from operator import attrgetter
from typing import NamedTuple

from wolfscale.backup.undo import records
from wolfscale.backup.undo.inverse import take_steps
from wolfscale.backup.undo.keys import Keys
from wolfscale.backup.undo.later_changes import LaterChanges
from wolfscale.backup.undo.plan import Plan
from wolfscale.backup.undo.records import Record
from wolfscale.backup.undo.steps import Step
from wolfscale.common.reports.wording import counted
from wolfscale.mysql.client import Connection
from wolfscale.mysql.errors import ServerError
from wolfscale.replication.comparison.reader import quoted


class Piece(NamedTuple):
    """A piece has the steps from a number on, which need not fit into memory together."""

    lowest: int
    batches: Callable[[], Iterable[Sequence[Step]]]


class Workplace:
    """A workplace ends with its session or its plan.

    Args:
        session: a session on the leader.
        plan: the plan.
        catch_up: reads the log to its end into the plan, and raises if the plan no longer holds.
        progress: receives a line about the work in hand.
    """

    def __init__(
        self,
        session: Connection,
        plan: Plan,
        catch_up: Callable[[], Awaitable[None]],
        progress: Callable[[str], None],
    ) -> None:
        self._session = session
        self._plan = plan
        self._catch_up = catch_up
        self._progress = progress
        self._keys = Keys(session, plan)
        self._later = LaterChanges(session, plan)
        self._is_refused = False
        """The server has refused the last piece, and the next attempt must show for which rows."""

    async def create(self) -> None:
        """Create and fill the scratch tables."""
        plan = self._plan
        await self._later.create()
        await self._keys.create()
        for left in (False, True):
            for steps in plan.batches(left=left):
                await self._keys.add(steps)
                self._tell("prepared", steps[-1].number)

    async def preview(self) -> None:
        """Leave the rows that conflict now, without writing to a table or locking a row."""
        for steps in self._plan.batches() if self._plan.compared else ():
            await self._later.compare(steps, locks=False)
        await self._keys.settle()
        await self._keys.check(partial(self._tell, "checked"))
        await self.settle()

    async def settle(self) -> None:
        """Leave the rows that depend on the later changes so far, or on rows that are left."""
        await self._keys.check_later_values()
        await self._keys.settle()

    def next_piece(self) -> Piece | None:
        """Return the next piece, or None if no step remains."""
        if (steps := next(self._plan.batches(), None)) is None:
            return None
        # Between such steps foreign keys may dangle, and a client could take a missing parent's key.
        if self._plan.is_unchecked:
            return Piece(0, self._plan.batches)
        return Piece(steps[-1].number, lambda: [steps])

    async def write(self, piece: Piece) -> bool:
        """Commit a piece, or else roll back and add its conflicts to the plan.

        The plan must be settled, and the session must hold the DDL marker.
        """
        session, plan, lowest = self._session, self._plan, piece.lowest
        known = plan.count_conflicts()
        await session.query("BEGIN")
        try:
            await self._lock(piece)
        except ServerError:
            await session.query("ROLLBACK")
            await self._catch_up()  # DDL may explain the error
            raise
        # The metadata locks keep further DDL away, and the log shows all changes of the locked rows.
        await self._catch_up()
        if is_taken := not plan.has_left(known, lowest) and await self._take(piece):
            # A new foreign key needs no lock on its parent, and restored values were not locked before.
            await self._catch_up()
            await self._keys.check_later_values()
        if not is_taken or plan.has_left(known, lowest):
            await session.query("ROLLBACK")
            return False
        await session.query("COMMIT")
        plan.below = lowest
        self._tell("undone", lowest)
        return True

    async def _lock(self, piece: Piece) -> None:
        for steps in piece.batches():
            for place in {step.table for step in steps}:
                table = quoted(self._plan.tables[place].name)
                await self._session.query(f"SELECT 1 FROM {table} LIMIT 0 FOR UPDATE")
            await self._later.compare(steps, locks=True)
        await self._keys.check_locking(piece.lowest)

    async def _take(self, piece: Piece) -> bool:
        singly, is_taken = self._is_refused, True
        for steps in piece.batches():
            is_taken &= await take_steps(self._session, self._plan, steps, singly=singly)
            if not (is_taken or singly):
                break
            transactions = groupby(steps, attrgetter("gtid"))
            done = (Record.of(gtid, [step.change for step in own]) for gtid, own in transactions)
            await self._session.query(records.storing(done))
        self._is_refused = not (is_taken or singly)
        return is_taken

    def _tell(self, verb: str, lowest: int) -> None:
        self._progress(f"{verb} {self._plan.size - lowest} of {counted(self._plan.size, 'change')}")
