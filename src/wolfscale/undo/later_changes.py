"""The server compares rows as the transactions have left them with the present ones."""

from collections.abc import Iterable, Sequence

from wolfscale.mysql.client import Connection
from wolfscale.mysql.literals import identifier
from wolfscale.replication.comparison.reader import quoted
from wolfscale.undo.plan import Conflict, Step
from wolfscale.undo.scratch import AFTER, NUMBERED, Scratch, by_table
from wolfscale.undo.tables import Table


class LaterChanges:
    """This object compares the rows of some steps, in one session."""

    def __init__(self, session: Connection, tables: Sequence[Table], steps: Iterable[Step]) -> None:
        self._session = session
        self._parts: list[tuple[Scratch, list[Step]]] = []
        for table, own in by_table(tables, (step for step in steps if step.after is not None)):
            # Whether an automatic timestamp goes back depends on all columns.
            wanted = table.ordinary if table.automatic else frozenset().union(*{step.guarded for step in own})
            columns = sorted(wanted & table.ordinary | {*table.primary})
            self._parts.append((Scratch(session, f"after_{len(self._parts)}", table, columns), own))

    async def prepare(self) -> None:
        """Fill the scratch tables, which must not happen in a transaction (MARIADB.md, 42.3)."""
        for scratch, steps in self._parts:
            await scratch.create()
            await scratch.add(steps, AFTER)

    async def find(self, *, locks: bool) -> tuple[list[Conflict], set[int]]:
        """Return the steps that would overwrite a later change, and the rows with one that they would not."""
        conflicts, updated = [], set()
        for scratch, steps in self._parts:
            table, numbered = scratch.table, {str(step.number): step for step in steps}
            result = await self._session.query(_differing(scratch) + " FOR UPDATE" * locks)
            for number, exists, flags in result.rows:
                step = numbered[number or ""]
                differing = {n for n, flag in zip(scratch.columns, flags or "", strict=True) if flag == "0"}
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
