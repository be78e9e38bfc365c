"""A preview finds a plan's conflicts without writing to a table or locking a row.

Keys are checked by counting. After a step, a value occurs as often as it does now, plus the images that the
steps so far have restored, minus those that they have taken away.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import Final

from wolfscale.mysql.client import Connection
from wolfscale.mysql.literals import identifier
from wolfscale.replication.comparison.reader import quoted
from wolfscale.undo.later_changes import LaterChanges
from wolfscale.undo.plan import Conflict, Plan, Step
from wolfscale.undo.scratch import AFTER, BEFORE, Scratch, by_table
from wolfscale.undo.tables import Key, Table

_ROUNDS: Final = 10
"""A row that is left may be in the way of another. Longer chains of that are found by the undo itself."""


async def find_conflicts(session: Connection, plan: Plan, progress: Callable[[str], None]) -> None:
    """Add the rows that conflict now to the plan's."""
    keys = _Keys(session, plan.tables)
    await keys.create()
    below = plan.size
    while steps := plan.piece(below):
        later = LaterChanges(session, plan.tables, (step for step in steps if step.is_newest))
        await later.prepare()
        conflicts, _updated = await later.find(locks=False)
        await keys.add(steps)
        for _ in range(_ROUNDS):
            plan.leave(conflicts)
            await keys.remove(conflicts)
            if not (conflicts := await keys.violations(steps)):
                break
        below = steps[-1].number
        progress(f"checked {plan.size - below} of {plan.size} changes")


class _Keys:
    """Each key has a scratch table with the values that the steps add to it and take from it."""

    def __init__(self, session: Connection, tables: Sequence[Table]) -> None:
        self._session = session
        self._tables = tables
        keys = [(key, table) for table in tables for key in table.keys]
        self._values = {
            key: Scratch(session, f"key_{number}", table, table.keys[key])
            for number, (key, table) in enumerate(keys)
        }

    async def create(self) -> None:
        for scratch in self._values.values():
            await scratch.create("KEY (row_id)", f"KEY value ({', '.join(f'c{n}' for n in scratch.columns)})")

    async def add(self, steps: Sequence[Step]) -> None:
        for table, own in by_table(self._tables, steps):
            for key, columns in table.keys.items():
                await self._values[key].add((step for step in own if _moves(step, columns)), BEFORE, AFTER)

    async def remove(self, conflicts: Sequence[Conflict]) -> None:
        for table, own in by_table(self._tables, (step for step, _ in conflicts)):
            rows = ",".join(str(step.row) for step in own)
            for key in table.keys:
                await self._session.query(f"DELETE FROM {self._values[key]} WHERE row_id IN ({rows})")

    async def violations(self, steps: Sequence[Step]) -> list[Conflict]:
        found = []
        for table, own in by_table(self._tables, steps):
            numbered = {str(step.number): step for step in own}
            for key, side, counted, is_wrong, reason in _rules(table):
                values = self._values[key]
                result = await self._session.query(
                    f"SELECT step FROM {values} s FORCE INDEX (PRIMARY) WHERE step <= {own[0].number} "
                    f"AND side = {side} {''.join(f'AND NOT c{n} <=> NULL ' for n in values.columns)}"
                    f"AND {self._count(counted, values.columns)} {is_wrong}"
                )
                found += [(numbered[number or ""], reason) for (number,) in result.rows]
        return found

    def _count(self, key: Key, columns: Sequence[int]) -> str:
        """Return the expression for how often a key has the value of the row `s`, after its step."""

        def equal(names: Iterator[str]) -> str:
            return " AND ".join(f"t.{name} = s.c{n}" for name, n in zip(names, columns, strict=True))

        count = f"(SELECT COUNT(*) FROM {quoted(key.table)} t WHERE {equal(map(identifier, key.columns))})"
        if (values := self._values.get(key)) is None:
            return count
        return (
            f"{count} + (SELECT IFNULL(SUM(t.side), 0) FROM {values} t FORCE INDEX (value) "
            f"WHERE {equal(f'c{n}' for n in values.columns)} AND t.step >= s.step)"
        )


def _moves(step: Step, columns: Sequence[int]) -> bool:
    before, after = step.before, step.after
    return before is None or after is None or any(before[n] != after[n] for n in columns)


def _rules(table: Table) -> Iterator[tuple[Key, int, Key, str, str]]:
    """Yield a key and a side, the key in which those values are counted, the wrong counts, and a reason."""
    for name, key in table.unique_keys.items():
        yield key, BEFORE, key, "> 1", f"would duplicate another in the key {name}"
    for parent, child, *_ in table.foreign_keys:
        if child.table == table.name:
            yield child, BEFORE, parent, "< 1", f"would lack its parent in {parent.table}"
        if parent.table == table.name:
            yield parent, AFTER, child, "> 0", f"has children in {child.table}"
