"""The server compares rows as the transactions have left them with the present ones."""

from collections.abc import Iterable, Sequence

from wolfscale.mysql.client import Connection
from wolfscale.mysql.literals import identifier
from wolfscale.replication.comparison.reader import quoted
from wolfscale.undo.plan import Conflict, Step
from wolfscale.undo.scratch import AFTER, NUMBERED, Scratch, by_table
from wolfscale.undo.tables import Table


async def later_changes(
    session: Connection, tables: Sequence[Table], steps: Iterable[Step], *, locks: bool
) -> tuple[list[Conflict], set[int]]:
    """Return the steps that would overwrite a later change, and the rows with one that they would not."""
    conflicts, updated = [], set()
    for table, own in by_table(tables, (step for step in steps if step.after is not None)):
        # Whether an automatic timestamp goes back depends on all columns.
        wanted = table.ordinary if table.automatic else frozenset().union(*{step.guarded for step in own})
        scratch = Scratch(session, "after", table, sorted(wanted & table.ordinary | {*table.primary}))
        await scratch.create()
        await scratch.add(own, AFTER)
        numbered = {str(step.number): step for step in own}
        for number, exists, flags in (await session.query(_differing(scratch) + " FOR UPDATE" * locks)).rows:
            step = numbered[number or ""]
            differing = {
                column for column, flag in zip(scratch.columns, flags or "", strict=True) if flag == "0"
            }
            if exists == "0":
                conflicts.append((step, "was deleted later, or has another key"))
            elif overwritten := sorted(differing & step.guarded.union(table.primary)):
                names = ", ".join(table.columns[column].name for column in overwritten)
                conflicts.append((step, f"was changed later, in {names}"))
            else:
                updated.add(step.row)
    return conflicts, updated


def _differing(scratch: Scratch) -> str:
    """Return the query for the rows that differ, with a digit for each column that is 1 if it is equal."""
    table = scratch.table
    live = [f"t.{identifier(column.name)}" for column in table.columns]
    # A collation takes different strings for equal, and as a string a FLOAT has only six digits.
    equal = ", ".join(
        f"{live[n]} | 0 <=> s.c{n} | 0"
        if table.columns[n].type in NUMBERED
        else f"{live[n]} <=> s.c{n} AND CAST({live[n]} AS BINARY) <=> CAST(s.c{n} AS BINARY)"
        for n in scratch.columns
    )
    same_row = " AND ".join(f"{live[n]} = s.c{n}" for n in table.primary)
    return (
        f"SELECT s.step, NOT {live[table.primary[0]]} <=> NULL, CONCAT({equal}) FROM {scratch} s "
        f"LEFT JOIN {quoted(table.name)} t ON {same_row} WHERE LOCATE('0', CONCAT({equal}))"
    )
