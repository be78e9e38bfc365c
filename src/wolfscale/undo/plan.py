"""A plan has one step for each row change that is still to be undone, and the rows that are in conflict."""

import sqlite3
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import closing
from typing import Any, Final

import msgspec
import trio
from msgspec.structs import replace

from wolfscale.mysql.binlog.errors import BinlogError
from wolfscale.mysql.binlog.header import EventType
from wolfscale.mysql.binlog.rows import Image, row_values
from wolfscale.reports.wording import counted
from wolfscale.undo.errors import Inexact
from wolfscale.undo.history import History
from wolfscale.undo.records import Undone
from wolfscale.undo.spool import check_room
from wolfscale.undo.tables import Columns, Table

PIECE_STEPS, PIECE_BYTES = 5000, 1 << 20
SAMPLES: Final = 3

_SCHEMA: Final = """
    DROP TABLE IF EXISTS steps;
    DROP TABLE IF EXISTS newest;
    DROP TABLE IF EXISTS conflicts;
    CREATE TABLE steps (number INTEGER PRIMARY KEY, row, step, is_newest);
    CREATE TABLE newest (key PRIMARY KEY, number) WITHOUT ROWID;
    CREATE TABLE conflicts (row INTEGER PRIMARY KEY, number, reason);
"""


class Step(msgspec.Struct, array_like=True, kw_only=True, gc=False):
    """A step takes one change of one row back.

    Attributes:
        number: the place of the change among those of all transactions.
        row: the number of the row's first step, which names the row even if its key changes.
        gtid: the transaction.
        change: the place of the change in that transaction.
        table: the place of the table in `Plan.tables`.
        before: the row that the step restores; None if it deletes the row.
        after: the row as the change has left it; None if it has deleted the row.
        unlogged: the generated columns that the images lack.
        changed: the ordinary columns that an update has changed.
        guarded: the columns that must still be as in `after`, for this step and the row's earlier ones.
        follows_other: whether another transaction has updated the row since its previous step.
        is_newest: whether this is the row's last change in the plan.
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
    follows_other: bool = False
    is_newest: bool = True

    @property
    def inverse(self) -> EventType:
        """Return the type of the rows event that takes the change back."""
        if self.after is None:
            return EventType.WRITE_ROWS
        return EventType.DELETE_ROWS if self.before is None else EventType.UPDATE_ROWS


Conflict = tuple[Step, str]
"""A step cannot be taken, for a reason that completes the words "the row"."""

_encode, _decode = msgspec.msgpack.Encoder().encode, msgspec.msgpack.Decoder(Step).decode


class Plan:
    """A plan replaces any earlier one in its spool.

    Attributes:
        tables: the tables of the steps.
        counts: the number of steps, by table and `Step.inverse`.
        samples: the first few of each.
        size: the number of all steps.
    """

    def __init__(self, spool: sqlite3.Connection, tables: Sequence[Table]) -> None:
        self.tables = tables
        self.counts: Counter[tuple[int, EventType]] = Counter()
        self.samples: dict[tuple[int, EventType], list[Step]] = {}
        self.size = 0
        self._spool = spool
        spool.executescript(_SCHEMA)

    async def fill(self, history: History, progress: Callable[[str], None]) -> None:
        """Add the changes of a history that are not undone yet.

        Raises:
            Inexact: a change may have cascaded, or its rows cannot be read.
        """
        places = {table.name: place for place, table in enumerate(self.tables)}
        undone, changes = Undone(history.undone), Counter[str]()
        for gtid, name, event in history.events():
            await trio.lowlevel.checkpoint()
            check_room()
            table = self.tables[place := places[name]]
            try:
                logged, rows = row_values(table.layout, event)
            except BinlogError as error:
                raise Inexact(f"the rows of {name} in {gtid} cannot be read: {error}") from error
            if not table.ordinary <= logged:
                raise Inexact(f"{gtid} has not logged all columns of {name}")
            unlogged = tuple(each for each in range(len(table.layout.types)) if each not in logged)
            for change, (before, after) in enumerate(rows, changes[gtid]):
                if not undone.has(gtid, change):
                    step = Step(
                        number=self.size,
                        row=self.size,
                        gtid=gtid,
                        change=change,
                        table=place,
                        before=before,
                        after=after,
                        unlogged=unlogged,
                    )
                    self._add(table, step, is_of_undo=gtid in history.of_undos)
            changes[gtid] += len(rows)
            progress(f"read {counted(self.size, 'change')}")

    def piece(self, below: int) -> list[Step]:
        """Return the next steps below a number, the newest first, without those of rows in conflict."""
        sql = (
            "SELECT step, is_newest FROM steps WHERE number < ? AND row NOT IN (SELECT row FROM conflicts) "
            "ORDER BY number DESC"
        )
        return [
            step if is_newest else replace(step, is_newest=False)
            for step, is_newest in self._batch(sql, below)
        ]

    def leave(self, conflicts: Iterable[Conflict]) -> None:
        """Leave the rows of these steps as they are."""
        rows = ((step.row, step.number, reason) for step, reason in conflicts)
        self._spool.executemany("INSERT OR IGNORE INTO conflicts VALUES (?, ?, ?)", rows)

    def count_conflicts(self) -> int:
        """Return the number of rows in conflict."""
        return int(self._spool.execute("SELECT COUNT(*) FROM conflicts").fetchone()[0])

    def conflicts(self, after: int) -> list[Conflict]:
        """Return the next conflicts after a row."""
        sql = "SELECT step, reason FROM conflicts c JOIN steps USING (number) WHERE c.row > ? ORDER BY c.row"
        return list(self._batch(sql, after))

    def _batch(self, sql: str, start: int) -> Iterator[tuple[Step, Any]]:
        size = 0
        with closing(self._spool.execute(f"{sql} LIMIT {PIECE_STEPS}", (start,))) as cursor:
            for encoded, more in cursor:
                yield _decode(encoded), more
                if (size := size + len(encoded)) >= PIECE_BYTES:
                    return

    def _add(self, table: Table, step: Step, *, is_of_undo: bool) -> None:
        before, after, execute = step.before, step.after, self._spool.execute
        if before is not None and after is not None:
            step.changed = table.differing(before, after)
            if not step.changed:
                return
            table.check_update(step.changed)
            step.guarded = table.guarded_by(step.changed)
        elif after is not None:
            table.check_insertion(step.unlogged)
            step.guarded = table.ordinary
        elif not is_of_undo:  # an undo deletes only rows that have no children
            table.check_deletion()
        keys = [_encode([step.table, *(each[n] for n in table.primary)]) for each in (before, after) if each]
        if found := execute(
            "SELECT step FROM newest JOIN steps USING (number) WHERE key = ?", keys[:1]
        ).fetchone():
            self._link(table, previous := _decode(found[0]), step)
            execute("UPDATE steps SET is_newest = FALSE WHERE number = ?", (previous.number,))
            execute("DELETE FROM newest WHERE key = ?", keys[:1])
        execute("REPLACE INTO newest VALUES (?, ?)", (keys[-1], step.number))
        execute("INSERT INTO steps VALUES (?, ?, ?, TRUE)", (step.number, step.row, _encode(step)))
        self.size += 1
        self.counts[kind := (step.table, step.inverse)] += 1
        if self.counts[kind] <= SAMPLES:
            self.samples.setdefault(kind, []).append(step)

    def _link(self, table: Table, previous: Step, step: Step) -> None:
        """Make a step the next of a row, which other transactions may have changed in between."""
        step.row = previous.row
        if previous.after is None or step.before is None:
            fits = previous.after is step.before
        else:
            between = table.differing(previous.after, step.before)
            fits, step.follows_other = not between & previous.guarded, bool(between)
            step.guarded |= previous.guarded
        if not fits:
            self.leave([(step, f"was changed by another transaction before {step.gtid}")])
