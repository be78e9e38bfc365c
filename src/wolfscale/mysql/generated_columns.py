"""This module tells which generated columns may depend on the session's time zone (pure)."""

import re
from collections.abc import Sequence

from wolfscale.mysql.catalog import TableColumn
from wolfscale.mysql.literals import identifier

IN_GLOBAL_ZONE = "SET STATEMENT time_zone=DEFAULT FOR"
"""After this prefix, a statement computes generated columns as a follower does (MARIADB.md, 40.3)."""

_CONVERTS = re.compile(r"\b(convert_tz|from_unixtime|unix_timestamp)\(")


def depending_on_zone(columns: Sequence[TableColumn]) -> list[TableColumn]:
    """Return those of a table's generated columns that may get other values in another time zone."""
    found: list[TableColumn] = []
    for column in (each for each in columns if each.expression):
        text = column.expression.lower()
        timestamps = [_name(each) for each in columns if each.type == "timestamp" and each not in found]
        for name in map(re.escape, timestamps):
            # A unique key for rows that are not marked as deleted has such an expression.
            text = re.sub(rf"(^|[(,]|\bwhen ){name} is (not )?null|unix_timestamp\({name}\)", r"\1", text)
        uses = any(name in text for name in (*timestamps, *map(_name, found)))
        if uses or column.type == "timestamp" or _CONVERTS.search(text):
            found.append(column)
    return found


def _name(column: TableColumn) -> str:
    return identifier(column.name).lower()
