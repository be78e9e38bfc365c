"""This module follows foreign keys upwards, to the columns whose updates cascade into a key (pure)."""

from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.names import find_name


class Key(NamedTuple):
    """An index of a table begins with these columns; `prefixes` has their lengths if it cuts any short."""

    table: TableName
    columns: tuple[str, ...]
    prefixes: tuple[int, ...] = ()


class ForeignKey(NamedTuple):
    """A foreign key may change the child's rows when the parent's are deleted, or updated."""

    parent: Key
    child: Key
    cascades_deletes: bool
    cascades_updates: bool


class Origin(NamedTuple):
    """An update of the columns `source` may cascade to the columns that have these places in a key."""

    source: Key
    places: tuple[int, ...]


class ForeignKeys:
    """This object has all foreign keys of a server."""

    def __init__(self, keys: Iterable[ForeignKey]) -> None:
        self._by_table: dict[TableName, list[ForeignKey]] = {}
        for key in keys:
            for table in {key.parent.table, key.child.table}:
                self._by_table.setdefault(table, []).append(key)

    def of(self, table: TableName) -> Sequence[ForeignKey]:
        """Return the foreign keys in which a table is the parent or the child."""
        return self._by_table.get(table, ())

    def above(self, table: TableName) -> list[ForeignKey]:
        """Return the foreign keys in which a table is the child."""
        return [each for each in self.of(table) if each.child.table == table]

    def origins(self, key: Key) -> list[Origin]:
        """Return all columns from which an update may reach a key, through any number of foreign keys."""
        found: list[Origin] = []
        pending = [Origin(key, tuple(range(len(key.columns))))]
        while pending:
            reached = pending.pop()
            for each in self.above(reached.source.table):
                if each.cascades_updates and (origin := _through(each, reached)) and origin not in found:
                    found.append(origin)
                    pending.append(origin)
        return found

    def ancestors(self, table: TableName) -> set[TableName]:
        """Return a table's parents, and the tables whose updates may cascade into those parents' keys."""
        parents = [each.parent for each in self.above(table)]
        sources = (origin.source for key in parents for origin in self.origins(key))
        return {key.table for key in (*parents, *sources)}


def _through(key: ForeignKey, reached: Origin) -> Origin | None:
    in_parent: Mapping[str, str] = dict(zip(key.child.columns, key.parent.columns, strict=True))
    sources = {
        place: in_parent[own]
        for place, name in zip(reached.places, reached.source.columns, strict=True)
        if (own := find_name(name, in_parent))
    }
    return Origin(Key(key.parent.table, tuple(sources.values())), tuple(sources)) if sources else None
