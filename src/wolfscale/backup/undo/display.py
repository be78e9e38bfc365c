"""The server turns the rows of steps into text for the operator."""

from collections.abc import Mapping, Sequence
from typing import Final

from wolfscale.backup.undo.scratch import AFTER, BEFORE, NUMBERED, side_by_side
from wolfscale.backup.undo.steps import Step, by_table
from wolfscale.backup.undo.tables import Table
from wolfscale.mysql.catalog import TableColumn
from wolfscale.mysql.client import Connection
from wolfscale.mysql.literals import identifier
from wolfscale.replication.comparison.reader import quoted

SETTINGS: Final = (
    "SET NAMES utf8mb4, time_zone = '+00:00', sql_mode = 'ALLOW_INVALID_DATES,NO_AUTO_VALUE_ON_ZERO';"
)
"""The statements need these settings."""

_SHOWN_CHARACTERS: Final = 40
_NUMBERS: Final = ("tinyint", "smallint", "mediumint", "int", "bigint", "decimal", "float", "double")
_READABLE: Final = ("date", "time", "year", "inet", "uuid")

_Texts = dict[int, str]


async def shown_rows(session: Connection, tables: Sequence[Table], steps: Sequence[Step]) -> dict[int, str]:
    """Return the row of each step by its number; of an update only the key and what goes back."""
    shown = {}
    for table, own in by_table(tables, steps):
        images = await _texts(session, table, own, is_whole=False)
        for step in own:
            now, restored = _sides(images, step)
            columns = [*table.primary, *sorted((step.changed or table.ordinary).difference(table.primary))]
            shown[step.number] = ", ".join(
                f"{table.columns[n].name}={now[n]}" + f" -> {restored[n]}" * (n in step.changed)
                for n in columns
            )
    return shown


async def statements(session: Connection, tables: Sequence[Table], steps: Sequence[Step]) -> list[str]:
    """Return for each step the statement that would take it, with whole values."""
    found = {}
    for table, own in by_table(tables, steps):
        images, name = await _texts(session, table, own, is_whole=True), quoted(table.name)
        names = [identifier(column.name) for column in table.columns]
        for step in own:
            now, restored = _sides(images, step)
            values = ", ".join(f"{names[n]} = {restored[n]}" for n in sorted(step.changed or table.ordinary))
            where = " AND ".join(f"{names[n]} = {now[n]}" for n in table.primary)
            if step.after is None:
                found[step.number] = f"INSERT INTO {name} SET {values};"
            elif step.before is None:
                found[step.number] = f"DELETE FROM {name} WHERE {where};"
            else:
                found[step.number] = f"UPDATE {name} SET {values} WHERE {where};"
    return [found[step.number] for step in steps]


def _sides(images: Mapping[tuple[int, int], _Texts], step: Step) -> tuple[_Texts, _Texts]:
    """Return a step's row after its change and before it; either stands in for one that is missing."""
    own = [images[key] for side in (AFTER, BEFORE) if (key := (step.number, side)) in images]
    return own[0], own[-1]


async def _texts(
    session: Connection, table: Table, steps: Sequence[Step], *, is_whole: bool
) -> dict[tuple[int, int], _Texts]:
    """Return the values of some steps as SQL, by step and side."""
    images: dict[tuple[int, int], _Texts] = {}
    for scratch in side_by_side(session, "shown", table, table.ordinary):
        await scratch.create()
        await scratch.add(table, steps, BEFORE, AFTER)
        texts = ", ".join(
            (_whole if is_whole else _cut)(each, f"c{n}") for n, each in scratch.columns.items()
        )
        for number, side, *row in (await session.query(f"SELECT step, side, {texts} FROM {scratch}")).rows:
            image = images.setdefault((int(number or 0), int(side or 0)), {})
            image.update(zip(scratch.columns, (text or "NULL" for text in row), strict=True))
    return images


def _cut(column: TableColumn, value: str) -> str:
    text = _text(column, value)
    return text if column.is_primary else f"INSERT({text}, {_SHOWN_CHARACTERS + 1}, 1 << 30, '...')"


def _whole(column: TableColumn, value: str) -> str:
    if column.type == "float":
        return f"CAST({value} AS DOUBLE)"  # as a string a FLOAT has only six digits
    if column.type in NUMBERED:
        # The catalog has ? for a character that it cannot show.
        return value if "?" in column.full_type else f"IF({value}, {_text(column, value)}, {value})"
    if column.type in ("year", "bit"):
        return f"{value} + 0"
    text = _text(column, value)
    if not column.collation:
        return text
    # The mariadb client drops a carriage return at the end of a line, and not all bytes survive a conversion.
    charset = column.collation.partition("_")[0]
    survives = f"BINARY CONVERT(CAST({value} AS CHAR) USING {charset}) = BINARY {value}"
    return rf"IF({survives}, REPLACE({text}, '\r', '\\r'), CONCAT('0x', HEX({value})))"


def _text(column: TableColumn, value: str) -> str:
    if column.type in NUMBERED:
        # The catalog has the members as a list of literals.
        members = column.full_type.removeprefix(f"{column.type}(")
        return f"QUOTE({'ELT' if column.type == 'enum' else 'MAKE_SET'}({value}, {members})"
    if column.collation or column.type.startswith(_READABLE):
        return f"QUOTE(CAST({value} AS CHAR))"
    return value if column.type in _NUMBERS else f"IF(HEX({value}) = '', \"''\", CONCAT('0x', HEX({value})))"
