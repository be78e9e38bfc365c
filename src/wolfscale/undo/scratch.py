"""Logged values go into temporary tables, so that the server compares and shows them by its own rules."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Final

from wolfscale.mysql.binlog.rows import Image
from wolfscale.mysql.catalog import TableColumn
from wolfscale.mysql.client import Connection
from wolfscale.replication.mariadb.schema import SCHEMA
from wolfscale.undo.plan import Step
from wolfscale.undo.tables import Table

BEFORE, AFTER = 1, -1
"""These are the sides of a change. An undo adds the one image to its table, and takes the other away."""
NUMBERED: Final = ("enum", "set")
"""Values of these types are kept as numbers, since the catalog cannot show every member's name."""

_MAX_KEY_BYTES: Final = 3072


@dataclass(frozen=True, slots=True)
class Scratch:
    """A scratch table has some columns of a table, as `c0`, `c1` and so on by their numbers there."""

    session: Connection
    label: str
    table: Table
    columns: Sequence[int]

    def __str__(self) -> str:
        return f"{SCHEMA}.undo_{self.label}"

    async def create(self, *indexes: str) -> None:
        """Create the table, in place of any other with its label."""
        columns = (f"c{number} {_type(self.table.columns[number])} NULL" for number in self.columns)
        parts = ("step BIGINT, row_id BIGINT, side TINYINT", *columns, "PRIMARY KEY (step, side)", *indexes)
        await self.session.query(
            f"CREATE OR REPLACE TEMPORARY TABLE {self} ({', '.join(parts)}) ENGINE=InnoDB"
        )

    async def add(self, steps: Iterable[Step], *sides: int) -> None:
        """Insert the images that some steps have on these sides."""
        formats = [(number, self.table.formats[number]) for number in self.columns]

        def values(image: Image) -> str:
            return ",".join(["NULL" if (value := image[n]) is None else write(value) for n, write in formats])

        rows = [
            f"({step.number},{step.row},{side},{values(image)})"
            for step in steps
            for side in sides
            if (image := step.before if side == BEFORE else step.after)
        ]
        if rows:
            await self.session.query(f"INSERT INTO {self} VALUES {','.join(rows)}")


def _type(column: TableColumn) -> str:
    if column.type in NUMBERED:
        return "BIGINT"
    kind = column.full_type.partition("/*")[0]
    # The table's own rows may leave no room for more columns.
    if column.type.startswith("var") and column.max_bytes > _MAX_KEY_BYTES:
        kind = "TEXT" if column.collation else "BLOB"
    return f"{kind} COLLATE {column.collation}" if column.collation else kind


def by_table(tables: Sequence[Table], steps: Iterable[Step]) -> list[tuple[Table, list[Step]]]:
    """Return the tables that have steps, each with its own."""
    found: dict[int, list[Step]] = {}
    for step in steps:
        found.setdefault(step.table, []).append(step)
    return [(tables[place], own) for place, own in found.items()]
