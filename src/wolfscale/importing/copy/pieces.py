"""This module divides tables into pieces, each of which one session reads (pure).

Cascades are not logged, so the cluster runs them itself. It can follow a table only together with the
table's parents. Parents therefore come first, and the tables of a cycle share a piece.
"""

from collections.abc import Collection, Iterable, Mapping

from wolfscale.mysql.changed_tables import TableName

MAX_TABLES = 100

Piece = list[TableName]
Links = Mapping[TableName, Collection[TableName]]


def reachable(tables: Iterable[TableName], links: Links) -> frozenset[TableName]:
    """Return some tables and all to which a chain of links leads from them."""
    found = set(waiting := list(tables))
    while waiting:
        new = set(links.get(waiting.pop(), ())) - found
        found |= new
        waiting += new
    return frozenset(found)


def pieces_of(sizes: Mapping[TableName, int], parents: Links, max_bytes: int) -> list[Piece]:
    """Return pieces in which no table comes before its parents, and otherwise the small ones come first.

    Tables share a piece only below `max_bytes`, so that DDL on a small one never costs a large one.
    """
    cycles: dict[frozenset[TableName], Piece] = {}
    for table in sorted(sizes, key=lambda each: (sizes[each], each)):
        cycles.setdefault(reachable([table], parents), []).append(table)
    pieces: list[Piece] = []
    for ancestry in sorted(cycles, key=len):
        joined = [*pieces[-1], *cycles[ancestry]] if pieces else []
        if 0 < len(joined) <= MAX_TABLES and sum(sizes[each] for each in joined) < max_bytes:
            pieces[-1] = joined
        else:
            pieces.append(cycles[ancestry])
    return pieces
