"""This module finds the generated columns that may depend on the time zone, and writes their rows (pure)."""

import re
from collections.abc import Sequence

from wolfscale.mysql.catalog import TableColumn
from wolfscale.mysql.literals import identifier
from wolfscale.mysql.names import folded

IN_GLOBAL_ZONE = "SET STATEMENT time_zone=DEFAULT FOR"
"""After this prefix, a statement computes generated columns as a follower does (MARIADB.md, 40.3)."""

_CONVERTS = re.compile(r"\b(convert_tz|from_unixtime|unix_timestamp)\(")


def depending_on_zone(columns: Sequence[TableColumn]) -> list[TableColumn]:
    """Return those of a table's generated columns that may get other values in another time zone."""
    found: list[TableColumn] = []
    for column in (each for each in columns if each.expression):
        text = folded(column.expression)
        timestamps = [_name(each) for each in columns if each.type == "timestamp" and each not in found]
        for name in map(re.escape, timestamps):
            # A unique key for rows that are not marked as deleted has such an expression.
            text = re.sub(rf"(^|[(,]|\bwhen ){name} is (not )?null|unix_timestamp\({name}\)", r"\1", text)
        uses = any(name in text for name in (*timestamps, *map(_name, found)))
        if uses or column.type == "timestamp" or _CONVERTS.search(text):
            found.append(column)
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


def _name(column: TableColumn) -> str:
    return folded(identifier(column.name))
