"""Logged values go into temporary tables, so that the server compares and shows them by its own rules."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from wolfscale.backup.undo.steps import Step
from wolfscale.backup.undo.tables import Table
from wolfscale.mysql.binlog.rows import Image
from wolfscale.mysql.binlog.values import Format
from wolfscale.mysql.catalog import TableColumn
from wolfscale.mysql.client import Connection
from wolfscale.replication.mariadb.schema import SCHEMA

BEFORE, AFTER = 1, -1
"""These are the sides of a change. An undo adds the one image to its table, and takes the other away."""
NUMBERED: Final = ("enum", "set")
"""Values of these types are kept as numbers, since the catalog cannot show every member's name."""

_MAX_KEY_BYTES: Final = 3072
_WIDTH: Final = 16
"""Beside any primary key, this many columns of any type fit into a row of MariaDB and a page of InnoDB."""


@dataclass(frozen=True, slots=True)
class Scratch:
    """A scratch table has some columns of a table, as `c0`, `c1` and so on by their numbers there."""

    session: Connection
    label: str
    columns: Mapping[int, TableColumn]

    def __str__(self) -> str:
        return f"{SCHEMA}.undo_{self.label}"

    async def create(self, *indexes: str) -> None:
        """Create the table in place of any other with its label, outside a transaction (MARIADB.md, 42.3)."""
        columns = (f"c{number} {_type(column)} NULL" for number, column in self.columns.items())
        parts = ("step BIGINT, row_id BIGINT, side TINYINT", *columns, "PRIMARY KEY (step, side)", *indexes)
        await self.session.query(
            f"CREATE OR REPLACE TEMPORARY TABLE {self} ({', '.join(parts)}) ENGINE=InnoDB"
        )

    async def add(self, table: Table, steps: Iterable[Step], *sides: int) -> None:
        """Insert the images that some steps of a table have on these sides."""
        formats = [(number, table.formats[number]) for number in self.columns]
        await self.insert(
            [
                f"({step.number},{step.row},{side},{literals(formats, image)})"
                for step in steps
                for side in sides
                if (image := step.before if side == BEFORE else step.after)
            ]
        )

    async def insert(self, rows: Sequence[str]) -> None:
        """Insert rows that are written as SQL."""
        if rows:
            await self.session.query(f"INSERT INTO {self} VALUES {','.join(rows)}")

    async def clear(self) -> None:
        """Delete all rows."""
        await self.session.query(f"DELETE FROM {self}")


def side_by_side(session: Connection, label: str, table: Table, columns: Iterable[int]) -> list[Scratch]:
    """Return the scratch tables among which some columns are divided; each has the primary key too."""
    others = sorted(set(columns).difference(table.primary))
    parts = (
        [*table.primary, *others[first : first + _WIDTH]] for first in range(0, len(others) or 1, _WIDTH)
    )
    return [
        Scratch(session, f"{label}_{number}", table.some_columns(part)) for number, part in enumerate(parts)
    ]


def literals(formats: Sequence[tuple[int, Format]], image: Image) -> str:
    """Return some values of an image as SQL; each format comes after its column's number."""
    return ",".join(["NULL" if (value := image[n]) is None else write(value) for n, write in formats])


def _type(column: TableColumn) -> str:
    if column.type in NUMBERED:
        return "BIGINT"
    kind = column.full_type.partition("/*")[0]
    if column.type.startswith("var") and column.max_bytes > _MAX_KEY_BYTES:
        kind = "TEXT" if column.collation else "BLOB"
    return f"{kind} COLLATE {column.collation}" if column.collation else kind
