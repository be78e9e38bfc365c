"""The server turns the rows of steps into text for the operator."""

from collections.abc import Sequence
from typing import Final

from wolfscale.mysql.catalog import TableColumn
from wolfscale.mysql.client import Connection
from wolfscale.undo.plan import Step
from wolfscale.undo.scratch import AFTER, BEFORE, NUMBERED, Scratch, by_table
from wolfscale.undo.tables import Table

_SHOWN_CHARACTERS: Final = 40
_NUMBERS: Final = ("tinyint", "smallint", "mediumint", "int", "bigint", "decimal", "float", "double")
_READABLE: Final = ("date", "time", "year", "inet", "uuid")


async def shown_rows(session: Connection, tables: Sequence[Table], steps: Sequence[Step]) -> dict[int, str]:
    """Return the row of each step by its number; of an update only the key and what goes back."""
    shown = {}
    for table, own in by_table(tables, steps):
        scratch = Scratch(session, "shown", table, sorted(table.ordinary))
        await scratch.create()
        await scratch.add(own, BEFORE, AFTER)
        texts = ", ".join(_text(table.columns[n], f"c{n}") for n in scratch.columns)
        images: dict[int, list[dict[int, str | None]]] = {}
        for number, *row in (
            await session.query(f"SELECT step, {texts} FROM {scratch} ORDER BY step, side")
        ).rows:
            images.setdefault(int(number or 0), []).append(dict(zip(scratch.columns, row, strict=True)))
        for step in own:
            now, restored = images[step.number][0], images[step.number][-1]
            columns = [*table.primary, *sorted((step.changed or table.ordinary).difference(table.primary))]
            shown[step.number] = ", ".join(
                f"{table.columns[n].name}={now[n]}" + f" -> {restored[n]}" * (n in step.changed)
                for n in columns
            )
    return shown


def _text(column: TableColumn, value: str) -> str:
    if column.type in NUMBERED:
        # The catalog has the members as a list of literals.
        members = column.full_type.removeprefix(f"{column.type}(")
        text = f"QUOTE({'ELT' if column.type == 'enum' else 'MAKE_SET'}({value}, {members})"
    elif column.collation or column.type.startswith(_READABLE):
        text = f"QUOTE(CAST({value} AS CHAR))"
    else:
        text = value if column.type in _NUMBERS else f"CONCAT('0x', HEX({value}))"
    if not column.is_primary:
        text = f"INSERT({text}, {_SHOWN_CHARACTERS + 1}, 1 << 30, '...')"
    return f"IFNULL({text}, 'NULL')"
