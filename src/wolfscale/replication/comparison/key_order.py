"""This module builds the expression that is true for an index entry which sorts before the previous one.

The server compares by the table's definition, as it does for a query. CHECK TABLE asks the engine, whose own
idea of a collation may be the wrong one (MARIADB.md, 38.6). User variables keep the previous entry, so a scan
needs neither a sort nor a temporary table.
"""

import re
import secrets
from collections.abc import Sequence

from wolfscale.mysql.catalog import TableColumn
from wolfscale.mysql.literals import identifier

_WHOLE_NUMBERS = frozenset({"tinyint", "smallint", "mediumint", "int", "bigint", "year", "enum", "bit"})
_SCAN = "@wolfscale_scan"
"""This variable tells a scan's first entry, for which the other variables are left from an earlier scan."""


def sorts_too_early(key: Sequence[tuple[TableColumn, bool]]) -> str:
    """Return the expression for one scan of a key, given as its columns and whether each is descending."""
    scan = f"_binary'{secrets.token_hex(8)}'"
    is_early, assignments = "FALSE", [f"{_SCAN} := {scan}"]
    for place, (column, is_descending) in reversed(list(enumerate(key))):
        # A statement fixes a variable's type before it assigns any value, so all of them hold bytes.
        variable = f"@wolfscale_key{place}"
        value, previous = _operands(column, variable)
        assignments.append(f"{variable} := CAST({value} AS BINARY)")
        precedes = f"{variable} IS NULL OR {value} >" if is_descending else f"{value} IS NULL OR {value} <"
        is_early = f"IF({value} <=> {previous}, {is_early}, {precedes} {previous})"
    remembered = " + ".join(f"IFNULL(LENGTH({each}), 0)" for each in assignments)
    checked = f"IF({_SCAN} <=> {scan} AND {is_early}, TRUE, {remembered} < 0)"
    # The server takes a variable for a constant unless an assignment precedes it in the text.
    return f"IF(FALSE, {remembered}, {checked})"


def _operands(column: TableColumn, variable: str) -> tuple[str, str]:
    """Return a column's value and a variable with the bytes of one, in types that compare as the index."""
    name = identifier(column.name)
    if column.type in _WHOLE_NUMBERS:
        kind = "UNSIGNED" if "unsigned" in column.full_type else "SIGNED"
        return f"CAST({name} AS {kind})", f"CAST({variable} AS {kind})"
    if column.type in {"float", "double"}:
        return f"CAST({name} AS DOUBLE)", f"CAST({variable} AS DOUBLE)"
    if digits := re.match(r"decimal\(\d+,\d+\)", column.full_type):
        return name, f"CAST({variable} AS {digits[0]})"
    if column.collation:
        character_set = identifier(column.collation.partition("_")[0])
        return name, f"CONVERT({variable} USING {character_set}) COLLATE {identifier(column.collation)}"
    return name, variable
