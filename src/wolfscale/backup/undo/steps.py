"""An undo consists of steps, which it takes in the reverse order of the changes."""

from collections.abc import Iterable, Sequence

import msgspec

from wolfscale.backup.undo.tables import Cascade, Columns, Table
from wolfscale.mysql.binlog.header import EventType
from wolfscale.mysql.binlog.rows import Image


class Step(msgspec.Struct, array_like=True, kw_only=True, gc=False):
    """A step takes one change of one row back.

    Attributes:
        number: the place of the change among those of all transactions.
        row: the number of the row's first step, which names it until it is deleted, whatever its key.
        gtid: the transaction.
        change: the place of the change in that transaction.
        table: the place of the table in `Plan.tables`.
        before: the row that the step restores; None if it deletes the row.
        after: the row as the change has left it; None if it has deleted the row.
        unlogged: the generated columns that the images lack.
        changed: the ordinary columns that an update has changed.
        guarded: the columns that must still be as in `after`, for this step and the row's earlier ones.
        is_next: whether the row has no newer step that is still to be taken.
    """

    number: int
    row: int
    gtid: str
    change: int
    table: int
    before: Image | None
    after: Image | None
    unlogged: tuple[int, ...]
    changed: Columns = frozenset()
    guarded: Columns = frozenset()
    is_next: bool = True

    @property
    def inverse(self) -> EventType:
        """Return the type of the rows event that takes the change back."""
        if self.after is None:
            return EventType.WRITE_ROWS
        return EventType.DELETE_ROWS if self.before is None else EventType.UPDATE_ROWS


Conflict = tuple[int, str]
"""The step with this number cannot be taken, for a reason that completes the words "the row"."""


def moves(before: Image | None, after: Image | None, columns: Iterable[int]) -> bool:
    """Return whether a change adds a value to a key with these columns, or takes one from it."""
    return before is None or after is None or any(before[n] != after[n] for n in columns)


def is_exposed(step: Step, table: Table, cascade: Cascade) -> bool:
    """Return whether a step finds its row by a key that a cascade reaches, or restores a reference to it."""
    if cascade.reference is None:
        return step.after is not None
    return step.before is not None and moves(step.before, step.after, table.keys[cascade.reference])


def by_table(tables: Sequence[Table], steps: Iterable[Step]) -> list[tuple[Table, list[Step]]]:
    """Return the tables that have steps, each with its own."""
    found: dict[int, list[Step]] = {}
    for step in steps:
        found.setdefault(step.table, []).append(step)
    return [(tables[place], own) for place, own in found.items()]
