"""The server compares rows as the transactions have left them with the present ones.

That finds what the log does not show: cascades, and changes that have not committed yet.
"""

from collections.abc import Sequence

from wolfscale.backup.undo.plan import Plan
from wolfscale.backup.undo.scratch import AFTER, NUMBERED, Scratch, side_by_side
from wolfscale.backup.undo.steps import Step, by_table
from wolfscale.backup.undo.tables import Table
from wolfscale.mysql.client import Connection
from wolfscale.mysql.literals import identifier
from wolfscale.replication.comparison.reader import quoted


class LaterChanges:
    """This object compares the rows of a plan, in one session."""

    def __init__(self, session: Connection, plan: Plan) -> None:
        self._session = session
        self._plan = plan
        self._parts: dict[int, list[Scratch]] = {}
        for place, compared in plan.compared.items():
            table = plan.tables[place]
            # Whether an automatic timestamp goes back depends on all columns.
            columns = table.ordinary if table.automatic else table.ordinary & compared
            self._parts[place] = side_by_side(session, f"after_{place}", table, columns)

    async def create(self) -> None:
        """Create the scratch tables."""
        for parts in self._parts.values():
            for scratch in parts:
                await scratch.create()

    async def compare(self, steps: Sequence[Step], *, locks: bool) -> None:
        """Leave the rows whose next step would overwrite a later change, and note the other changes."""
        plan = self._plan
        for table, own in by_table(plan.tables, (step for step in steps if step.is_next and step.after)):
            numbered = {str(step.number): step for step in own}
            differing: dict[str, set[int]] = {}
            for scratch in self._parts[own[0].table]:
                await scratch.clear()
                await scratch.add(table, own, AFTER)
                result = await self._session.query(_differing(table, scratch) + " FOR UPDATE" * locks)
                for number, exists, flags in result.rows:
                    if exists == "0":
                        plan.leave([(int(number or 0), "was deleted later, or has another key")])
                    unequal = (n for n, flag in zip(scratch.columns, flags or "", strict=True) if flag == "0")
                    differing.setdefault(number or "", set()).update(unequal)
            for number, columns in differing.items():
                plan.overtake(step := numbered[number], columns)
                if reason := table.overwritten(columns, step.guarded):
                    plan.leave([(step.number, reason)])


def _differing(table: Table, scratch: Scratch) -> str:
    """Return the query for the rows that differ, with a digit for each column that is 1 if it is equal."""
    live = {n: f"t.{identifier(column.name)}" for n, column in scratch.columns.items()}
    # A collation takes different strings for equal, and as a string a FLOAT has only six digits.
    equal = ", ".join(
        f"{live[n]} | 0 <=> s.c{n} | 0"
        if column.type in NUMBERED
        else f"{live[n]} <=> s.c{n} AND CAST({live[n]} AS BINARY) <=> CAST(s.c{n} AS BINARY)"
        for n, column in scratch.columns.items()
    )
    same_row = " AND ".join(f"{live[n]} = s.c{n}" for n in table.primary)
    return (
        f"SELECT s.step, NOT {live[table.primary[0]]} <=> NULL, CONCAT({equal}) FROM {scratch} s "
        f"LEFT JOIN {quoted(table.name)} t ON {same_row} WHERE LOCATE('0', CONCAT({equal}))"
    )
