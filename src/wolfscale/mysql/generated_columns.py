"""This module finds the generated columns that may depend on the time zone, and writes their rows (pure)."""

import re
from collections.abc import Container, Sequence

from wolfscale.mysql.catalog import TableColumn
from wolfscale.mysql.literals import identifier
from wolfscale.mysql.names import folded

IN_GLOBAL_ZONE = "SET STATEMENT time_zone=DEFAULT FOR"
"""After this prefix, a statement computes generated columns as a follower does (MARIADB.md, 40.3)."""

_CONVERTS = re.compile(r"\b(convert_tz|from_unixtime|unix_timestamp)\(")
_BEFORE_NAME = re.compile(r"(?=(`(?:[^`]|``){1,256}+`))")
"""This pattern consumes nothing, so a backtick in a string cannot hide a name."""
MARKED = r"T`(?:[^`]|``){1,256}+`"
"""This pattern matches a name that `marked` has marked."""
# A unique key for rows that are not marked as deleted has such an expression.
_SAME_IN_ALL_ZONES = re.compile(rf"(^|[(,]|\bwhen ){MARKED} is (not )?null|unix_timestamp\({MARKED}\)")


def quoted_name(column: TableColumn) -> str:
    """Return a column's name as an expression in lower case has it."""
    return folded(identifier(column.name))


def names_in(expression: str) -> list[str]:
    """Return whatever may be a `quoted_name` in an expression."""
    return _BEFORE_NAME.findall(folded(expression))


def marked(expression: str, names: Container[str]) -> str:
    """Return an expression in lower case, with a capital T before each of these quoted names."""
    return _BEFORE_NAME.sub(lambda found: "T" * (found[1] in names), folded(expression))


def depending_on_zone(columns: Sequence[TableColumn]) -> list[TableColumn]:
    """Return those of a table's generated columns that may get other values in another time zone."""
    found: list[TableColumn] = []
    timestamps, zoned = {quoted_name(each) for each in columns if each.type == "timestamp"}, set[str]()
    for column in (each for each in columns if each.expression):
        text = _SAME_IN_ALL_ZONES.sub(r"\1", marked(column.expression, timestamps))
        uses = "T" in text or not zoned.isdisjoint(names_in(text))
        if uses or column.type == "timestamp" or _CONVERTS.search(text):
            found.append(column)
            zoned.add(quoted_name(column))
            timestamps.discard(quoted_name(column))
    return found


def staging(target: str, stage: str, names: str) -> tuple[str, str]:
    """Return the statements that create a temporary table, and copy its rows in the global time zone.

    Local time has an hour twice, so a TIMESTAMP arrives in UTC. From table to table it stays as it is.

    Args:
        target: the quoted name of the table for which the rows are meant.
        stage: the quoted name of the temporary table.
        names: the list of the columns that are written, as SQL.
    """
    return (
        f"CREATE OR REPLACE TEMPORARY TABLE {stage} ENGINE=InnoDB SELECT {names} FROM {target} LIMIT 0",
        f"{IN_GLOBAL_ZONE} INSERT INTO {target} ({names}) SELECT {names} FROM {stage}",
    )
