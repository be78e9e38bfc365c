"""A plan has one step for each row change that is still to be undone, and the rows that are in conflict."""

import sqlite3
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing
from typing import Any, Final

import msgspec

from wolfscale.backup.undo.steps import Conflict, Step
from wolfscale.backup.undo.tables import Columns, Table
from wolfscale.mysql.binlog.header import EventType

PIECE_STEPS, PIECE_BYTES = 5000, 1 << 20
SAMPLES: Final = 3

_TABLES: Final = {
    "steps": "(number INTEGER PRIMARY KEY, row, step, newer)",
    "newest": "(key PRIMARY KEY, number) WITHOUT ROWID",
    "conflicts": "(serial INTEGER PRIMARY KEY, row UNIQUE, number, reason, below)",
    "lives": "(row INTEGER PRIMARY KEY, family, number, UNIQUE (family, row))",
    "overtaken": "(row, column_number, below, PRIMARY KEY (row, column_number)) WITHOUT ROWID",
    "later_values": "(serial INTEGER PRIMARY KEY, key, value)",
}
"""A step has the number of its row's `newer` one. A conflict has the `below` of its time, if steps had been
taken by then. The rows of a `family` have had one key. A column is overtaken for the steps `below`."""
_SHARES_KEY: Final = "has had the same primary key as a row that is left"

_encode, _decode = msgspec.msgpack.Encoder().encode, msgspec.msgpack.Decoder(Step).decode


class Plan:
    """A plan replaces any earlier one in its spool.

    Attributes:
        tables: the tables of the steps.
        counts: the number of steps, by table and `Step.inverse`.
        samples: the first few of each.
        compared: the columns that the steps of each table change or guard.
        size: the number of all steps.
        below: the steps from this number on are taken or left.
        is_unchecked: whether the server's checks of foreign keys could refuse the steps in their order.
    """

    def __init__(self, spool: sqlite3.Connection, tables: Sequence[Table]) -> None:
        self.tables = tables
        self.counts: Counter[tuple[int, EventType]] = Counter()
        self.samples: dict[tuple[int, EventType], list[Step]] = {}
        self.compared: dict[int, set[int]] = {}
        self.size = self.below = 0
        self.is_unchecked = False
        self._spool = spool
        for name, definition in _TABLES.items():
            spool.executescript(f"DROP TABLE IF EXISTS {name}; CREATE TABLE {name} {definition}")

    def add(self, step: Step, *, old_key: bytes, new_key: bytes) -> None:
        """Append a step, after which its row is known by the new key."""
        execute = self._spool.execute
        if step.row != step.number:
            newest = "SELECT number FROM newest WHERE key = ?"
            execute(f"UPDATE steps SET newer = ? WHERE number = ({newest})", (step.number, old_key))
            execute("UPDATE lives SET number = ? WHERE row = ?", (step.number, step.row))
            execute("DELETE FROM newest WHERE key = ?", (old_key,))
        execute("REPLACE INTO newest VALUES (?, ?)", (new_key, step.number))
        execute("INSERT INTO steps VALUES (?, ?, ?, NULL)", (step.number, step.row, _encode(step)))
        self.size = self.below = self.size + 1
        if step.after is not None:
            self.compared.setdefault(step.table, set()).update(step.changed, step.guarded)
        self.counts[kind := (step.table, step.inverse)] += 1
        if self.counts[kind] <= SAMPLES:
            self.samples.setdefault(kind, []).append(step)

    def succeed(self, older: Step, newer: Step) -> None:
        """Tie a new row to an older one whose key it has taken, so that both go back or neither."""
        execute = self._spool.execute
        execute("INSERT OR IGNORE INTO lives VALUES (?1, ?1, ?2)", (older.row, older.number))
        execute("INSERT INTO lives SELECT ?1, family, ?1 FROM lives WHERE row = ?2", (newer.row, older.row))
        if execute("SELECT 1 FROM conflicts WHERE row = ?", (older.row,)).fetchone():
            self._leave_rows([(newer.number, _SHARES_KEY)])

    def rename(self, old_key: bytes, new_key: bytes) -> None:
        """Follow a row to which a later change has given another key."""
        self._spool.execute("UPDATE OR REPLACE newest SET key = ? WHERE key = ?", (new_key, old_key))

    def newest(self, key: bytes) -> Step | None:
        """Return the last step of the row that has this key, or had it when it was deleted."""
        sql = "SELECT step FROM newest JOIN steps USING (number) WHERE key = ?"
        found = self._spool.execute(sql, (key,)).fetchone()
        return _decode(found[0]) if found else None

    def batches(self, *, left: bool = False) -> Iterator[list[Step]]:
        """Yield the steps that are not taken, the newest first: those that will be, or else the left ones."""
        is_left = (
            "EXISTS (SELECT 1 FROM conflicts WHERE row = s.row AND s.number < IFNULL(below, s.number + 1))"
        )
        sql = (
            f"SELECT step, IFNULL(newer >= {self.below}, TRUE) FROM steps s "
            f"WHERE number <= ? AND {'' if left else 'NOT'} {is_left} ORDER BY number DESC"
        )
        highest = (self.size if left else self.below) - 1
        while batch := list(self._batch(sql, highest)):
            for step, is_next in batch:
                step.is_next = bool(is_next)
            yield [step for step, _ in batch]
            highest = batch[-1][0].number - 1

    def overtake(self, step: Step, columns: Iterable[int]) -> None:
        """Note that another transaction has changed some columns of a row after one of its steps."""
        self._spool.executemany(
            "INSERT INTO overtaken VALUES (?, ?, ?) "
            "ON CONFLICT DO UPDATE SET below = MAX(below, excluded.below)",
            ((step.row, column, step.number + 1) for column in columns),
        )

    def overtaken(self, steps: Sequence[Step]) -> dict[int, Columns]:
        """Return for the steps of a batch, by number, the columns that others have changed since."""
        sql = (
            "SELECT number, GROUP_CONCAT(column_number) FROM steps CROSS JOIN overtaken USING (row) "
            "WHERE number BETWEEN ? AND ? AND number < below GROUP BY number"
        )
        found = self._spool.execute(sql, (steps[-1].number, steps[0].number))
        return {number: frozenset(map(int, columns.split(","))) for number, columns in found}

    def add_later_value(self, key: int, value: str) -> None:
        """Keep a value that a later change has added to a key or taken from it; see `keys.py`.

        The value is a side and some literals, and gets the number of the steps so far before those.
        """
        self._spool.execute("INSERT INTO later_values VALUES (NULL, ?, ?)", (key, f"{self.size},{value}"))

    def later_values(self, after: int) -> list[tuple[int, int, str]]:
        """Return the next of those values, each after its serial number and its key."""
        sql = f"SELECT * FROM later_values WHERE serial > ? ORDER BY serial LIMIT {PIECE_STEPS}"
        with closing(self._spool.execute(sql, (after,))) as cursor:
            return list(_limited(cursor, 2))

    def leave(self, conflicts: Iterable[Conflict]) -> None:
        """Leave the rows of these steps as they are, unless they are wholly undone."""
        known = self.count_conflicts()
        self._leave_rows(conflicts)
        families = "SELECT family FROM conflicts CROSS JOIN lives USING (row) WHERE serial > ?"
        others = self._spool.execute(f"SELECT number FROM lives WHERE family IN ({families})", (known,))
        self._leave_rows([(number, _SHARES_KEY) for (number,) in others])

    def _leave_rows(self, conflicts: Iterable[Conflict]) -> None:
        self._spool.executemany(
            "INSERT OR IGNORE INTO conflicts (row, number, reason, below) "
            f"SELECT row, number, ?2, NULLIF({self.below}, {self.size}) FROM steps "
            f"WHERE number = ?1 AND row < {self.below}",
            conflicts,
        )

    def count_conflicts(self) -> int:
        """Return the number of rows in conflict, which is also the serial number of the last."""
        return int(self._spool.execute("SELECT IFNULL(MAX(serial), 0) FROM conflicts").fetchone()[0])

    def left_rows(self, after: int) -> list[int]:
        """Return the next rows in conflict after a serial number."""
        sql = f"SELECT row FROM conflicts WHERE serial > ? ORDER BY serial LIMIT {PIECE_STEPS}"
        return [row for (row,) in self._spool.execute(sql, (after,))]

    def has_left(self, after: int, lowest: int) -> bool:
        """Return whether a conflict after a serial number concerns a step from a number up to `below`."""
        sql = (
            "SELECT 1 FROM steps CROSS JOIN conflicts USING (row) "
            "WHERE steps.number >= ? AND steps.number < ? AND serial > ?"
        )
        is_new = self.count_conflicts() > after
        return is_new and bool(self._spool.execute(f"{sql} LIMIT 1", (lowest, self.below, after)).fetchone())

    def conflicts(self, after: int) -> list[tuple[Step, str]]:
        """Return the next conflicts after a row."""
        sql = "SELECT step, reason FROM conflicts c JOIN steps USING (number) WHERE c.row > ? ORDER BY c.row"
        return list(self._batch(sql, after))

    def _batch(self, sql: str, start: int) -> Iterator[tuple[Step, Any]]:
        with closing(self._spool.execute(f"{sql} LIMIT {PIECE_STEPS}", (start,))) as cursor:
            for encoded, more in _limited(cursor, 0):
                yield _decode(encoded), more


def _limited(rows: Iterable[Any], long_column: int) -> Iterator[Any]:
    """Yield rows until they have the bytes of a piece."""
    size = 0
    for row in rows:
        yield row
        if (size := size + len(row[long_column])) >= PIECE_BYTES:
            return
