"""This module follows tables through the DDL of the log; a purged log shows none."""

from collections.abc import Callable, Iterable
from contextlib import suppress

from wolfscale.mysql.changed_tables import TableName
from wolfscale.replication.log.group_tables import GroupsDropped, GroupTables, visit_groups
from wolfscale.replication.log.interface import ReplicatedLog
from wolfscale.replication.log.positions import CommittedSequence


async def later_names(
    log: ReplicatedLog, names: Iterable[TableName], after: int, until: int
) -> dict[TableName, set[TableName]]:
    """Return, for each table that DDL between two positions names, all names that its rows may have now."""
    asked = list(names)
    found: dict[TableName, set[TableName]] = {}

    def visit(group: GroupTables) -> None:
        for name in asked:
            if group.tables and group.tables & found.get(name, {name}):
                found.setdefault(name, {name}).update(group.tables)

    await _visit_statements(log, after, until, visit)
    return found


async def is_created_after(log: ReplicatedLog, name: TableName, sequence: int) -> bool:
    """Return whether the log shows that each server has made a table for itself after a position."""
    is_new = False

    def visit(group: GroupTables) -> None:
        nonlocal is_new
        if group.created == name:
            is_new = True
        elif group.tables is None or (name in group.tables and len(group.tables) > 1):
            is_new = False

    await _visit_statements(log, sequence, CommittedSequence(log).value, visit)
    return is_new


async def _visit_statements(
    log: ReplicatedLog, after: int, until: int, visit: Callable[[GroupTables], None]
) -> None:
    with suppress(GroupsDropped):
        await visit_groups(log, after, until, lambda group: visit(group) if group.is_statement else None)
